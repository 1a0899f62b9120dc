//! Checks a plan against the `min.insync.replicas` of its topics.

use crate::{
    logging::announce,
    output::{CliError, counted},
};
use administration::placement::PartitionMove;
use client::{Admin, ErrorCode, admin::ConfigResource};
use collections::SortedMap;

const KEY: &str = "min.insync.replicas";
/// The number of topics in one DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 500;

/// Refuses a plan that weakens what `acks=all` guarantees, or that interrupts such writes without permission. A dry
/// run only warns, so that it still shows its plan.
pub async fn check(
    admin: &Admin,
    moves: &[PartitionMove],
    may_interrupt: bool,
    is_dry_run: bool,
) -> Result<(), CliError> {
    let mut topics: SortedMap<ConfigResource, Vec<&PartitionMove>> = SortedMap::new();
    for change in moves {
        topics.entry(ConfigResource::Topic(change.tp.topic.to_string())).or_default().push(change);
    }
    for chunk in Vec::from_iter(topics.keys().cloned()).chunks(TOPICS_PER_REQUEST) {
        for described in admin.describe_configs(chunk).await? {
            let Some(moves) = topics.get(&described.resource) else { continue };
            let unknown = format!("cannot read {KEY} of topic {}", moves[0].tp.topic);
            let min_isr = match described.entries {
                Ok(entries) => entries.get(KEY).and_then(|entry| entry.value.as_ref()?.parse().ok()).ok_or(unknown),
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
                Err(error) => Err(format!("{unknown}: {error}")),
            };
            match min_isr.and_then(|min_isr| judge(moves, min_isr, may_interrupt)) {
                Err(refusal) if !is_dry_run => return Err(CliError::new(refusal)),
                Err(warning) | Ok(Some(warning)) => announce(tracing::Level::WARN, &warning),
                Ok(None) => {}
            }
        }
    }
    Ok(())
}

/// Returns why the moves of one topic must not start, or else a warning about them, if any.
fn judge(moves: &[&PartitionMove], min_isr: usize, may_interrupt: bool) -> Result<Option<String>, String> {
    let mut warning = None;
    for change in moves {
        let (topic, before, after) = (&change.tp.topic, change.from.len(), change.to.len());
        let setting = format!("topic {topic} has {KEY}={min_isr}");
        let lower = format!("first run `gregor config set {KEY}={} --topic {topic}`", before.min(after));
        if after < before.min(min_isr) {
            return Err(format!("{setting}, which {} cannot meet: {lower}", counted(after, "replica")));
        }
        if change.interrupts_writes(min_isr) && !may_interrupt {
            return Err(format!(
                "{setting} but {}, so writes with acks=all would fail until the new replicas are in sync: {lower}, or \
                 add --interrupt-writes",
                counted(before, "replica")
            ));
        }
        if after != before && after <= min_isr {
            warning = Some(format!("{setting}, so writes with acks=all will fail whenever one replica is down"));
        }
    }
    Ok(warning)
}
