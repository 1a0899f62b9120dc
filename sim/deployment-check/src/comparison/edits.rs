//! Pure. Finds the edits of the input that a comparison of its settings does not see.

use super::changes::SettingChange;
use crate::{
    model::Origin,
    readers::{InputFile, shortened},
};
use collections::SortedMap;

/// A line that is neither empty nor a comment.
struct Line<'a> {
    text: &'a str,
    file: &'a InputFile,
    origin: Origin,
}

impl Line<'_> {
    fn key(&self) -> &str {
        self.text.split([':', '=']).next().unwrap_or_default().trim()
    }
}

fn lines(files: &[InputFile]) -> Vec<Line<'_>> {
    let mut lines = Vec::new();
    for file in files {
        let comment_marks: &[char] = if file.path.ends_with(".properties") { &['#', '!'] } else { &['#'] };
        for (index, text) in file.text.lines().map(str::trim).enumerate() {
            if !text.is_empty() && !text.starts_with(comment_marks) {
                lines.push(Line { text, file, origin: Origin::at(&file.path, index + 1) });
            }
        }
    }
    lines
}

/// Returns the last part of a file's path, which is the same in the baseline.
fn name(file: &InputFile) -> &str {
    file.path.rsplit('/').next().unwrap_or_default()
}

/// Returns the lines that `files` have more often than `others`.
fn surplus<'a>(files: &'a [InputFile], others: &[InputFile]) -> Vec<Line<'a>> {
    let mut surplus = Vec::new();
    let mut others = Vec::from_iter(others);
    for file in files {
        if let Some(index) = others.iter().position(|other| name(other) == name(file) && other.text == file.text) {
            others.remove(index);
        } else {
            surplus.extend(lines(std::slice::from_ref(file)));
        }
    }

    // A line such as `producer:` is in many files. It is matched in one of the same name first.
    let scopes: [fn(&InputFile) -> &str; 2] = [name, |_| ""];
    let mut unmatched = Vec::from_iter(others.into_iter().flat_map(|other| lines(std::slice::from_ref(other))));
    for scope in scopes {
        let mut partners: SortedMap<(&str, &str), Vec<Line<'_>>> = SortedMap::new();
        for line in unmatched {
            partners.entry((line.text, scope(line.file))).or_default().push(line);
        }
        surplus.retain(|line| partners.entry((line.text, scope(line.file))).or_default().pop().is_none());
        unmatched = partners.into_values().flatten().collect();
    }
    surplus
}

/// Returns whether a line is that of a change, or says the same. A property on which all nodes agree is listed once.
fn accounts_for(change: &SettingChange, line: &Line<'_>, all: &[Line<'_>]) -> bool {
    // A word such as `replicas` means something else in each resource.
    let is_property = change.key.contains('.');
    let has_value = change.after.as_ref().is_some_and(|value| line.text.contains(value.as_str()));
    let has_key = || all.iter().any(|listed| listed.origin == change.origin && listed.key() == line.key());
    change.origin == line.origin || (is_property && has_value && has_key())
}

/// Returns a sentence on the edits that none of the `changes` accounts for. It quotes no line, which may hold a secret.
pub(super) fn unseen_edits(old: &[InputFile], new: &[InputFile], changes: &[SettingChange]) -> Option<String> {
    let mut added = surplus(new, old);
    let removed = surplus(old, new);
    if changes.is_empty() && added.is_empty() && !removed.is_empty() {
        return Some("Lines were removed from the input, but no setting that gregor compares has changed.".into());
    }
    if !changes.is_empty() {
        // A new topic or node brings many lines that are no settings, so only a replaced value counts.
        added.retain(|line| removed.iter().any(|earlier| earlier.key() == line.key()));
        let all = lines(new);
        added.retain(|line| !changes.iter().any(|change| accounts_for(change, line, &all)));
    }

    let places = Vec::from_iter(added.iter().map(|line| line.origin.to_string()));
    let sentence = format!("The input has changed at {}, and the comparison may not see that.", shortened(&places));
    (!places.is_empty()).then_some(sentence)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{plan::tests::deployment_in, readers::FileRole};

    #[test]
    fn edit_is_named_unless_it_is_comment_or_listed_change() {
        let old = "num.partitions=1\nssl.key.password=a";
        let file = |text: &str| [InputFile { path: "input".into(), text: text.into(), role: FileRole::Named }];
        let edits = |new: &str| {
            let changes = SettingChange::between(&deployment_in(old), &deployment_in(new));
            unseen_edits(&file(old), &file(new), &changes)
        };
        assert_eq!(edits("# More\nnum.partitions=2\nssl.key.password=a"), None);
        assert!(edits("num.partitions=2\nssl.key.password=b").unwrap().contains("at input:2, and"));
    }

    #[test]
    fn same_edit_on_each_broker_is_one_listed_change() {
        let compose = |partitions: i32| {
            let service = |id: i32| {
                format!(
                    "  k{id}:\n    image: cp-kafka\n    environment:\n      KAFKA_BROKER_ID: {id}\n      \
                     KAFKA_ZOOKEEPER_CONNECT: z:2181\n      KAFKA_NUM_PARTITIONS: {partitions}\n"
                )
            };
            format!("services:\n{}", [1, 2, 3].map(service).concat())
        };
        let changes = SettingChange::between(&deployment_in(&compose(4)), &deployment_in(&compose(5)));
        let file = |text: String| [InputFile { path: "input".into(), text, role: FileRole::Named }];
        assert_eq!(changes.len(), 1);
        assert_eq!(unseen_edits(&file(compose(4)), &file(compose(5)), &changes), None);
    }

    #[test]
    fn added_line_is_named_in_its_own_file_although_another_has_it_too() {
        let file = |path: &str, text: &str| InputFile { path: path.into(), text: text.into(), role: FileRole::Named };
        let old = [file("old/a", "kafka:"), file("old/b", "kafka:\nproducer:")];
        let new = [file("new/a", "kafka:\nproducer:"), file("new/b", "kafka:\nproducer:")];
        assert!(unseen_edits(&old, &new, &[]).unwrap().contains("at new/a:2, and"));
    }
}
