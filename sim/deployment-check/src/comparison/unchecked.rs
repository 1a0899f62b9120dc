//! Pure. Names the changed files and resources that concern Kafka and that no reader takes, such as a `KafkaUser`.

use crate::{
    model::{Deployment, UncheckedInput},
    readers::shortened,
};
use collections::SortedSet;

/// Returns a clause for the verdict, if the change adds, edits or removes such an input.
pub(super) fn changes(old: &Deployment, new: &Deployment) -> Option<String> {
    let added = only_in(new, old);
    let mut removed = only_in(old, new);
    // An edited input is on both sides, and its path in the new one names it.
    removed
        .retain(|before| !added.iter().any(|after| file_name(after) == file_name(before) && after.kind == before.kind));

    let names: SortedSet<String> = added.into_iter().chain(removed).map(describe).collect();
    let names = Vec::from_iter(names);
    (!names.is_empty()).then(|| format!("changed, but not checked: {}", shortened(&names)))
}

/// Returns the inputs that `other` does not have. Their paths do not count, because a baseline is elsewhere.
fn only_in<'a>(side: &'a Deployment, other: &Deployment) -> Vec<&'a UncheckedInput> {
    let known: SortedSet<&String> = other.unchecked.iter().map(|input| &input.content).collect();
    side.unchecked.iter().filter(|input| !known.contains(&input.content)).collect()
}

fn file_name(input: &UncheckedInput) -> &str {
    // Git names a file of a revision `main:users.yaml`.
    input.file.rsplit(['/', ':']).next().unwrap_or_default()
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
}
