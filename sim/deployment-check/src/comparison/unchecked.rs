//! Pure. Names the changed files and resources that concern Kafka and that no reader takes, such as a `KafkaUser`.
//!
//! Most such changes pass. Those that visibly concern a client, a topic or a node are open questions.

use super::pairing::ClientPair;
use crate::{
    model::{ClientRole, Deployment, Origin, UncheckedInput},
    readers::shortened,
};
use collections::{SortedMap, SortedSet};
use scenario::open_question::OpenQuestion;

/// Returns a clause for the verdict, if the change adds, edits or removes such an input.
pub(super) fn changes(old: &Deployment, new: &Deployment) -> Option<String> {
    let added = only_in(new, old);
    let mut removed = only_in(old, new);
    // An edited input is on both sides, and its path in the new one names it.
    removed.retain(|before| {
        !added.iter().any(|after| after.file_name() == before.file_name() && after.kind == before.kind)
    });

    let names: SortedSet<String> = added.into_iter().chain(removed).map(describe).collect();
    let names = Vec::from_iter(names);
    (!names.is_empty()).then(|| format!("changed, but not checked: {}", shortened(&names)))
}

/// Returns the open questions that only the change raises, and neither of its sides.
pub(super) fn questions(old: &Deployment, new: &Deployment) -> Vec<OpenQuestion> {
    [changed_variables(old, new), unlisted_files(old, new), groups_of_lone_profiles(old, new)].concat()
}

/// Returns an open question for each variable of a client that is added, edited or removed. It quotes no value.
fn changed_variables(old: &Deployment, new: &Deployment) -> Vec<OpenQuestion> {
    let mut balances: SortedMap<(&str, &str), i32> = SortedMap::new();
    let mut files: SortedMap<&str, &String> = SortedMap::new();
    for (inputs, step) in [(only_in(old, new), -1), (only_in(new, old), 1)] {
        for input in inputs.into_iter().filter(|input| !input.file.ends_with(".sh")) {
            for (name, value) in input.client_variables() {
                *balances.entry((name, value)).or_default() += step;
                files.insert(name, &input.file);
            }
        }
    }

    let mut questions = Vec::new();
    for (name, file) in files {
        if balances.iter().any(|((other, _), balance)| *other == name && *balance != 0) {
            let cause = format!("this change adds, edits or removes the variable {name}, which gregor does not read");
            let remedy = "set it in the application's own files";
            let question = OpenQuestion::new("client-variable", cause.as_str(), remedy);
            questions.push(question.with_value(name).at(file, None));
        }
    }
    questions
}

/// Returns a question for each file of a topic or a node that is still read, although a kustomization has dropped it.
fn unlisted_files(old: &Deployment, new: &Deployment) -> Vec<OpenQuestion> {
    let mut origins: Vec<(&Origin, &Origin)> = Vec::new();
    for topic in &new.topics {
        let earlier = old.topics.iter().find(|earlier| earlier.name == topic.name);
        origins.extend(earlier.map(|earlier| (&earlier.origin, &topic.origin)));
    }
    for node in &new.nodes {
        let earlier = old.nodes.iter().find(|earlier| earlier.id == node.id);
        origins.extend(earlier.map(|earlier| (&earlier.origin, &node.origin)));
    }
    origins.retain(|(before, after)| listings(new, after) < listings(old, before));
    // To delete a whole overlay takes nothing from the others.
    let is_edited = only_in(new, old).iter().any(|input| input.is_kustomization());
    if !is_edited && kustomizations(new).count() < kustomizations(old).count() {
        origins.retain(|(_, after)| listings(new, after) == 0);
    }

    let mut questions = Vec::new();
    for file in SortedSet::from_iter(origins.into_iter().map(|(_, after)| &after.file)) {
        let cause = "a kustomization no longer lists this file, so what it declares may be deleted";
        let remedy = "delete the file too, or compare the outputs of `kustomize build`";
        questions.push(OpenQuestion::new("unlisted-file", cause, remedy).with_value(file).at(file, None));
    }
    questions
}

fn kustomizations(deployment: &Deployment) -> impl Iterator<Item = &UncheckedInput> {
    deployment.unchecked.iter().filter(|input| input.is_kustomization())
}

/// Counts the kustomizations that list a file, or a directory above it.
fn listings(deployment: &Deployment, origin: &Origin) -> usize {
    let file = resolved("", &origin.file);
    let lists = |input: &&UncheckedInput| {
        let directory = input.file.trim_end_matches(input.file_name());
        let own = resolved(directory, "");
        input.words().map(|word| resolved(directory, word)).any(|entry| entry != own && file.starts_with(&entry))
    };
    kustomizations(deployment).filter(lists).count()
}

/// Returns the names in the path to which an entry leads from a directory.
fn resolved<'a>(directory: &'a str, entry: &'a str) -> Vec<&'a str> {
    let mut names: Vec<&str> = Vec::new();
    // Git names a file of a revision `main:kafka.yaml`.
    for name in directory.split(['/', ':']).chain(entry.split(['/', ':'])) {
        if name == ".." && names.last().is_some_and(|last| *last != "..") {
            names.pop();
        } else if !matches!(name, "" | ".") {
            names.push(name);
        }
    }
    names
}

/// Returns a question for each profile with a group of its own that only one side has. No file says if it is active.
fn groups_of_lone_profiles(old: &Deployment, new: &Deployment) -> Vec<OpenQuestion> {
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

/// Returns the inputs that `other` does not have. Their paths do not count, because a baseline is elsewhere.
fn only_in<'a>(side: &'a Deployment, other: &Deployment) -> Vec<&'a UncheckedInput> {
    let known: SortedSet<&String> = other.unchecked.iter().map(|input| &input.content).collect();
    side.unchecked.iter().filter(|input| !known.contains(&input.content)).collect()
}

fn describe(input: &UncheckedInput) -> String {
    match &input.kind {
        Some(kind) => format!("{kind} in {}", input.file),
        None => input.file.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::tests::STRIMZI,
        readers::{FileRole, InputFile, ReadOptions, Reading, read},
    };

    const USER: &str = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaUser\nspec: { acls: [Read, Write] }\n";

    fn reading(directory: &str, files: &[(&str, &str)]) -> Reading {
        let file = |&(name, text): &(&str, &str)| InputFile {
            path: format!("{directory}/{name}"),
            text: text.into(),
            role: FileRole::Found,
        };
        read(&Vec::from_iter(files.iter().map(file)), &ReadOptions::default(), &|_| None).unwrap()
    }

    fn named(old: &[(&str, &str)], new: &[(&str, &str)]) -> String {
        let clause = changes(&reading("old", old).deployment, &reading("new", new).deployment).unwrap_or_default();
        clause.trim_start_matches("changed, but not checked: ").into()
    }

    #[test]
    fn file_is_named_if_it_is_edited_added_or_removed() {
        let cluster = ("kafka.yaml", STRIMZI);
        let old = [cluster, ("users.yaml", USER)];
        assert_eq!(
            named(&old, &[cluster, ("users.yaml", &USER.replace(", Write", ""))]),
            "KafkaUser in new/users.yaml"
        );
        assert_eq!(named(&old, &[cluster]), "KafkaUser in old/users.yaml");
        assert_eq!(named(&[cluster], &[cluster, ("acls.sh", "kafka-acls --remove")]), "new/acls.sh");
        assert_eq!(named(&old, &[cluster, ("moved.yaml", &format!("# The users\n{USER}"))]), "");
    }

    #[test]
    fn resource_is_named_although_rest_of_its_file_is_read() {
        let old = format!("{STRIMZI}---\n{USER}");
        let named = |from: &str, to: &str| named(&[("k.yaml", &old)], &[("k.yaml", &old.replace(from, to))]);
        assert_eq!(named(", Write", ""), "KafkaUser in new/k.yaml");
        assert_eq!(named("threads: 16", "threads: 32"), "");
    }

    #[test]
    fn acl_that_plan_deletes_is_named() {
        let plan = r#"{"resource_changes":[
            {"type":"kafka_topic","change":{"before":{"name":"a"},"after":{"name":"a"}}},
            {"type":"kafka_acl","change":{"before":{"acl_operation":"Write"},"after":null}}]}"#;
        let Reading { deployment, before, .. } = reading("a", &[("plan.json", plan)]);
        assert!(changes(&before.unwrap(), &deployment).unwrap().ends_with("kafka_acl in a/plan.json"));
    }

    fn raised_ids(old: &[(&str, &str)], new: &[(&str, &str)]) -> String {
        let questions = questions(&reading("old", old).deployment, &reading("new", new).deployment);
        Vec::from_iter(questions.into_iter().map(|question| question.id)).join(" ")
    }

    #[test]
    fn variable_of_client_is_open_question_but_image_and_address_are_not() {
        let old = "apiVersion: apps/v1\nkind: Deployment\nimage: shop:1\nenv:\n- { name: KAFKA_BOOTSTRAP, value: k1 }\n\
                   - name: SPRING_KAFKA_PRODUCER_ACKS\n  value: all\n";
        for (from, to, ids) in [
            ("shop:1", "shop:2", ""),
            ("k1", "k2", ""),
            ("value: all", "value: '0'", "client-variable"),
            ("KAFKA_BOOTSTRAP", "KAFKA_GROUP_ID", "client-variable"),
            ("SPRING_KAFKA_PRODUCER_ACKS", "OTHER", "client-variable"),
        ] {
            let new = old.replace(from, to);
            let cluster = ("kafka.yaml", STRIMZI);
            assert_eq!(raised_ids(&[cluster, ("app.yaml", old)], &[cluster, ("app.yaml", &new)]), ids, "{to}");

            let [old, new] = [old, new.as_str()].map(|text| format!("{STRIMZI}---\n{text}"));
            assert_eq!(raised_ids(&[("all.yaml", &old)], &[("all.yaml", &new)]), ids, "{to}");
        }
    }

    #[test]
    fn file_that_kustomization_drops_is_open_question() {
        let with = |text: &'static str| [("base/k.yaml", STRIMZI), ("kustomization.yaml", text)];
        let old = with("resources: [base/k.yaml, app.yaml]");
        assert_eq!(raised_ids(&old, &with("resources: [app.yaml]")), "unlisted-file");
        assert_eq!(raised_ids(&old, &with("resources:\n- ./base")), "");
    }

    #[test]
    fn overlay_may_be_deleted_but_not_drop_file_of_its_base() {
        let base = ("base/k.yaml", STRIMZI);
        let staging = ("overlays/staging/kustomization.yaml", "resources: [../../base]");
        let with = |text: &'static str| [base, staging, ("overlays/prod/kustomization.yaml", text)];
        let old = with("resources: [../../base/k.yaml, app.yaml]");
        assert_eq!(raised_ids(&old, &with("resources: [app.yaml]")), "unlisted-file");
        assert_eq!(raised_ids(&old, &with("resources: [../../base/]")), "");
        assert_eq!(raised_ids(&old, &[base, old[2]]), "");
    }

    #[test]
    fn profile_that_comes_or_goes_with_its_own_group_is_open_question() {
        let base = ("application.properties", "spring.kafka.consumer.group-id=a");
        let with = |text: &'static str| [base, ("application-prod.properties", text)];
        let renaming = with("spring.kafka.consumer.group-id=b");
        assert_eq!(raised_ids(&[base], &renaming), "profile-group");
        assert_eq!(raised_ids(&renaming, &[base]), "profile-group");
        assert_eq!(raised_ids(&[base], &with("spring.kafka.bootstrap-servers=k:1")), "");
    }
}
