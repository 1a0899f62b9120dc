//! Pure. Ties the acceptance of an open question to the text that it is about.
//!
//! An `--accept` stays in the user's CI job. If it only named a file or a key, it would cover whatever someone writes there
//! later. So the value of such a question ends with a fingerprint of the text, as in `unread-file=topics.tf@3f2a`.

use super::{Context, InputFile, refusal::significant_lines};
use crate::model::{Gap, Origin};
use collections::SortedMap;

/// The gaps that are about all of a file, or of one of its YAML documents.
const OF_DOCUMENT: [&str; 3] = [super::UNREAD_FILE, "encoding", "env-file"];
/// The gaps whose value only names the entry that they are about. So does each gap without a value.
const OF_ENTRY: [&str; 3] = ["command", "extends", "on-cloud-platform"];
/// The gap without a value that is about what the files do not say.
const ZONES: &str = "zones";
const FINGERPRINT_DIGITS: usize = 4;

/// Returns a value that changes with a text, which may have secrets.
pub(crate) fn with_fingerprint(value: &str, text: &str) -> String {
    format!("{value}@{}", secrets::fingerprint(text))
}

/// Returns the part of a value that says which input a question is about. The two sides of a change have the same question
/// even if its text differs, because the comparison asks about each edit by itself.
pub(crate) fn without_fingerprint(value: &str) -> &str {
    let is_fingerprint =
        |end: &str| end.len() == FINGERPRINT_DIGITS && end.bytes().all(|byte| byte.is_ascii_hexdigit());
    value.rsplit_once('@').filter(|(_, end)| is_fingerprint(end)).map_or(value, |(start, _)| start)
}

/// Adds a fingerprint to each gap whose value does not show its input. Gaps with the same id and value are one question,
/// so they share one.
pub(super) fn add_to(gaps: &mut [Gap], files: &[InputFile], context: &Context<'_>) {
    let opened = context.opened.borrow();
    let mut texts: SortedMap<(String, String), String> = SortedMap::new();
    for Gap { id, value, origin, .. } in gaps.iter() {
        let Some(file) = files.iter().chain(opened.values()).find(|file| file.path == origin.file) else { continue };
        let text = if OF_DOCUMENT.contains(&id.as_str()) {
            document_at(file, origin)
        } else if OF_ENTRY.contains(&id.as_str()) || (value.is_empty() && id != ZONES) {
            let entry = entry_at(file, origin);
            // An alias or a variable takes its text from elsewhere.
            let sources = [file].into_iter().chain(opened.values()).filter(|_| entry.contains(['*', '$']));
            let texts = sources.map(|source| joined(&Vec::from_iter(significant_lines(source))));
            texts.fold(entry.clone(), |all, text| all + &text)
        } else {
            continue;
        };
        *texts.entry((id.clone(), value.clone())).or_default() += &text;
    }

    for gap in gaps {
        if let Some(text) = texts.get(&(gap.id.clone(), gap.value.clone())) {
            gap.value = with_fingerprint(&gap.value, text);
        }
    }
}

fn joined(lines: &[(usize, &str)]) -> String {
    lines.iter().flat_map(|(_, line)| [line, "\n"]).collect()
}

/// Returns the resource of Kubernetes at a place, or else the whole file.
fn document_at(file: &InputFile, origin: &Origin) -> String {
    let lines = Vec::from_iter(significant_lines(file));
    let is_meant = |document: &&[(usize, &str)]| {
        document.iter().any(|(number, _)| Some(*number) == origin.line)
            && document.iter().any(|(_, line)| line.starts_with("kind:"))
    };
    joined(lines.split(|(_, line)| *line == "---").find(is_meant).unwrap_or(&lines))
}

/// Returns the entry at a place with all that is below it, or the whole file if the place has no line.
fn entry_at(file: &InputFile, origin: &Origin) -> String {
    let lines = Vec::from_iter(significant_lines(file));
    let Some(mut start) = lines.iter().position(|(number, _)| Some(*number) == origin.line) else {
        return joined(&lines);
    };
    // The place of a list or a long text is the line after its key.
    if start > 0 && lines[start - 1].1.ends_with([':', '|', '>', '-']) {
        start -= 1;
    }

    let indentation = |line: &str| line.len() - line.trim_start_matches([' ', '\t', '-']).len();
    let is_below = |(_, line): &&(usize, &str)| indentation(line) > indentation(lines[start].1);
    joined(&lines[start..=start + lines[start + 1..].iter().take_while(is_below).count()])
}
