//! Pure. The settings whose value no file shows: those behind a [`Gap`], and those of a profile or a library that may
//! or may not apply.
//!
//! A change that leaves more to such a value must not pass, since no run has it. Nor must a value fail that has only
//! moved there, as into a variable.

use super::pairing::ClientPair;
use crate::{
    model::{ClientRole, Deployment, Gap, HiddenSetting, Settings, Topic},
    plan::{Layout, may_use_librdkafka},
    readers::without_fingerprint,
};
use scenario::open_question::{OpenQuestion, Waiver};

/// Java's producer has this guarantee by default, and librdkafka only if the key is set.
const IDEMPOTENCE: &str = "enable.idempotence";

/// Returns the questions about the new input that may hide a part of the change, even if the baseline has them too.
pub(super) fn edited_questions(old: &Layout, new: &Layout) -> Vec<OpenQuestion> {
    let mut questions = Vec::from_iter(changed_gaps(&old.deployment, &new.deployment).into_iter().map(Gap::question));
    questions.extend(new.stand_ins.gaps_hiding_more_than(&old.stand_ins).iter().map(Gap::question));

    for pair in ClientPair::between(&old.deployment, &new.deployment) {
        let was_set =
            pair.old.config.get(IDEMPOTENCE).is_some_and(|setting| setting.value.eq_ignore_ascii_case("true"));
        if was_set && !pair.new.config.contains_key(IDEMPOTENCE) && may_use_librdkafka(pair.new) {
            questions.push(OpenQuestion::unnamed_library(&pair.new.origin.file));
        }
    }
    questions
}

/// Returns a question for each profile with a group of its own that only one side has. No file says if it is active.
pub(super) fn groups_of_lone_profiles(old: &Deployment, new: &Deployment) -> Vec<OpenQuestion> {
    let mut questions = Vec::new();
    for pair in ClientPair::between(old, new) {
        let has_default = pair.old.name.profiles().is_empty() || pair.new.name.profiles().is_empty();
        let Some((before, after)) = pair.old.group_id().zip(pair.new.group_id()) else { continue };
        if pair.new.role == ClientRole::Consumer && !pair.has_same_profile() && has_default && before != after {
            let name = pair.name();
            let cause = format!("if {name} is running, its group {before} becomes {after}, which has no offsets");
            let remedy = "copy the offsets first, or name the profiles that run with --active-profiles";
            let question = OpenQuestion::new("profile-group", cause.as_str(), remedy);
            questions.push(question.with_value(after).at(&pair.new.origin.file, pair.new.origin.line));
        }
    }
    questions
}

/// Returns the gaps that are new, or that hide more settings than in the baseline.
pub(super) fn changed_gaps<'a>(old: &Deployment, new: &'a Deployment) -> Vec<&'a Gap> {
    let is_unchanged = |gap: &Gap, earlier: &Gap| {
        earlier.id == gap.id
            && without_fingerprint(&earlier.value) == without_fingerprint(&gap.value)
            // The settings themselves may differ, because a client is named after its file.
            && gap.hides.len() <= earlier.hides.len()
    };
    new.gaps.iter().filter(|gap| !old.gaps.iter().any(|earlier| is_unchanged(gap, earlier))).collect()
}

/// Returns the `new` deployment with the settings and topics of the `old` one that may have moved into a gap, unless
/// there are none. That gap keeps the change from passing. An `accepted` one hides nothing.
pub(crate) fn with_earlier_values(old: &Deployment, new: &Deployment, accepted: &[Waiver]) -> Option<Deployment> {
    let mut gaps = changed_gaps(old, new);
    gaps.retain(|gap| !accepted.iter().any(|waiver| waiver.covers(&gap.question())));

    let pairs = ClientPair::between(old, new);
    let mut completed = new.clone();
    for hidden in gaps.into_iter().flat_map(|gap| &gap.hides) {
        match hidden {
            // To keep them all would also keep the ids, the roles and the addresses of the nodes.
            HiddenSetting::ServerProperties => {}
            HiddenSetting::ServerProperty(key) => keep_server_property(old, &mut completed, key),
            HiddenSetting::Topics => keep_topics(old, &mut completed),
            HiddenSetting::TopicReplicas(name) => {
                if let Some((before, after)) = topic_on_both_sides(old, &mut completed, name) {
                    after.replicas = after.replicas.take().or(before.replicas.clone());
                }
            }
            HiddenSetting::TopicConfig { topic, key } => {
                let Some((before, after)) = topic_on_both_sides(old, &mut completed, topic) else { continue };
                for own in before.config.keys().filter(|own| key.is_none() || key.as_ref() == Some(*own)) {
                    keep(&before.config, &mut after.config, own);
                }
            }
            HiddenSetting::ClientProperty { client: name, key } => {
                for (stated, client) in new.clients.iter().zip(&mut completed.clients) {
                    if let Some(pair) = pairs.iter().find(|pair| pair.new == stated && stated.name == *name) {
                        keep(&pair.old.config, &mut client.config, key);
                    }
                }
            }
        }
    }

    if completed == *new {
        return None;
    }
    completed.assumptions.push("What could not be read is as in the baseline.".into());
    Some(completed)
}

/// Copies a setting, unless the `new` table has its key.
fn keep(old: &Settings, new: &mut Settings, key: &str) {
    if let Some(setting) = old.get(key) {
        new.entry(key.into()).or_insert_with(|| setting.clone());
    }
}

fn keep_server_property(old: &Deployment, new: &mut Deployment, key: &str) {
    if new.config.contains_key(key) {
        return;
    }
    keep(&old.config, &mut new.config, key);
    for node in &mut new.nodes {
        if let Some(earlier) = old.nodes.iter().find(|earlier| earlier.id == node.id) {
            keep(&earlier.config, &mut node.config, key);
        }
    }
}

fn keep_topics(old: &Deployment, new: &mut Deployment) {
    for earlier in &old.topics {
        if new.topics.iter().all(|topic| topic.name != earlier.name) {
            new.topics.push(earlier.clone());
        }
    }
}

fn topic_on_both_sides<'a>(
    old: &'a Deployment,
    new: &'a mut Deployment,
    name: &str,
) -> Option<(&'a Topic, &'a mut Topic)> {
    let before = old.topics.iter().find(|topic| topic.name == name)?;
    let after = new.topics.iter_mut().find(|topic| topic.name == name)?;
    Some((before, after))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        comparison::regressions,
        plan::tests::{deployment_in, plan, sound_deployment},
        readers::{FileRole, InputFile, ReadOptions, read},
    };

    fn deployment(named: &[(&str, &str)]) -> Deployment {
        let file = |&(path, text): &(&str, &str)| InputFile {
            path: path.into(),
            text: text.into(),
            role: FileRole::Named,
            mark: None,
        };
        read(&Vec::from_iter(named.iter().map(file)), &ReadOptions::default(), &|_| None).unwrap().deployment
    }

    fn edited(old: &Deployment, new: &Deployment) -> String {
        let questions = edited_questions(&plan(old).layout, &plan(new).layout);
        Vec::from_iter(questions.into_iter().map(|question| question.id)).join(" ")
    }

    #[test]
    fn profile_that_comes_or_goes_with_its_own_group_is_open_question() {
        let base = ("application.properties", "spring.kafka.consumer.group-id=a");
        let with = |text: &'static str| deployment(&[base, ("application-prod.properties", text)]);
        let count = |old: &Deployment, new: &Deployment| groups_of_lone_profiles(old, new).len();
        let renaming = with("spring.kafka.consumer.group-id=b");
        assert_eq!(count(&deployment(&[base]), &renaming), 1);
        assert_eq!(count(&renaming, &deployment(&[base])), 1);
        assert_eq!(count(&deployment(&[base]), &with("spring.kafka.bootstrap-servers=k:1")), 0);
    }

    #[test]
    fn variable_of_baseline_is_edited_when_it_decides_for_another_client() {
        let with = |text: &str| deployment(&[("a", "retries=9\nacks=${ACKS}"), ("b", text)]);
        assert_eq!(edited(&with("acks=all"), &with("acks=all\nlinger.ms=9")), "");
        assert_eq!(edited(&with("acks=all"), &with("retries=9\nacks=${ACKS}")), "acks");
    }

    #[test]
    fn unnamed_library_decides_when_idempotence_is_left_to_its_default() {
        let old = deployment_in("acks=all\nenable.idempotence=true");
        assert_eq!(edited(&old, &deployment_in("acks=all")), "library");
        assert_eq!(edited(&old, &deployment_in("acks=all\nkey.serializer=a.B")), "");
    }

    #[test]
    fn value_that_moves_into_variable_is_no_regression_until_that_is_accepted() {
        let of_server = |value: &str| sound_deployment(&format!("log.retention.hours={value}"), &[]);
        let of_topic =
            |value: &str| sound_deployment("", &[("a", format!("config: {{ retention.ms: '{value}' }}").as_str())]);
        let of_client = |value: &str| deployment_in(&format!("group.id=a\nisolation.level={value}"));
        for (old, new) in [
            (of_server("720"), of_server("${X}")),
            (of_topic("-1"), of_topic("${X}")),
            (of_client("read_committed"), of_client("${X}")),
        ] {
            assert_eq!(regressions::between(&plan(&old), &plan(&new)).len(), 1);
            let completed = with_earlier_values(&old, &new, &[]).unwrap();
            assert_eq!(regressions::between(&plan(&old), &plan(&completed)), []);

            let waiver = Waiver { id: new.gaps[0].id.clone(), value: "X".into(), reason: "for tests".into() };
            assert_eq!(with_earlier_values(&old, &new, &[waiver]), None);
        }
    }
}
