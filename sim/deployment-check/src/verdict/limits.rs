//! Pure. What a verdict does not promise, even if it is `ok`.

use crate::{
    model::Platform,
    plan::{CheckPlan, FIRST_WITH_ELR},
    standard::Failure,
};

/// Says in one line which kinds of incident a check covers, and which it does not.
pub(super) fn coverage(plan: &CheckPlan) -> String {
    if plan.layout.deployment.platform == Platform::Compose {
        return "Covers failures of single containers and volumes. Not checked: capacity, faulty hardware, credentials, ACLs. \
                The services of a Compose file share one machine: a loss of its power is the failure blackout, and can lose \
                acknowledged records."
            .into();
    }
    let (covered, site) = if plan.layout.zones().is_empty() {
        ("nodes and disks", "a zone or site")
    } else {
        ("nodes, disks and zones", "the site")
    };
    format!("Covers failures of {covered}. Not checked: capacity, faulty hardware, credentials, ACLs, loss of {site}.")
}

/// Describes the loss that no setting prevents before eligible leader replicas (KIP-966), and that no run reproduces.
/// It is no weakness, because then no deployment of such a version could pass.
pub(super) fn known_risk(plan: &CheckPlan) -> Option<String> {
    // A single replica is lost with its disk in any version, and is a weakness.
    let replicated = plan.subjects.iter().find(|subject| subject.partitions[0].state.replicas.len() > 1)?;
    let cluster = &replicated.base.cluster;
    if cluster.kafka_version() >= FIRST_WITH_ELR {
        return None;
    }

    let first_step = if cluster.has_zookeeper() { "Migrate to KRaft, upgrade" } else { "Upgrade" };
    Some(format!(
        "Known risk: if all followers lag and the leader then loses its disk, Kafka {} loses acknowledged records, \
         whatever the settings ({}). {first_step} to Kafka {FIRST_WITH_ELR} or later, and enable \
         eligible.leader.replicas.version.",
        cluster.kafka_version(),
        Failure::LagThenLostDisk.name()
    ))
}

#[cfg(test)]
mod tests {
    use crate::{
        plan::{CheckOptions, CheckPlan, tests::sound_deployment},
        verdict::CheckVerdict,
    };

    fn text(server: &str, version: &str) -> String {
        let options = CheckOptions { kafka: Some(version.parse().unwrap()), ..CheckOptions::default() };
        let plan = CheckPlan::new(&sound_deployment(server, &[]), &options).unwrap();
        CheckVerdict::of(&plan, &[], &[]).text(&[])
    }

    #[test]
    fn verdict_names_loss_that_only_an_upgrade_prevents() {
        let old = text("", "3.9");
        assert!(old.starts_with("ok, with 1 known risk:") && old.contains("4.1"), "{old}");
        let new = text("", "4.1");
        assert!(new.starts_with("ok:") && !new.contains("risk"), "{new}");
    }

    #[test]
    fn verdict_says_in_one_line_what_it_does_not_cover() {
        for (server, site) in [("", "the site."), ("broker.rack=", "a zone or site.")] {
            let text = text(server, "4.1");
            let line = text.lines().last().unwrap();
            assert!(line.starts_with("Covers") && line.contains("capacity") && line.ends_with(site), "{text}");
        }
    }
}
