//! Pure. Finds a sample of a page in the output of its command.
//!
//! A sample has whole lines of the output, in their order. A line `...` stands for any number of others.

const ELLIPSIS: &str = "...";

/// Returns a line without what changes from one version to the next: its numbers, the plurals that follow from
/// them, and the widths of its columns.
fn wording(line: &str) -> Vec<&str> {
    let has_digit = |word: &str| word.contains(|symbol: char| symbol.is_ascii_digit());
    line.split_whitespace()
        .map(|word| if has_digit(word) { "0" } else { word.trim_end_matches(['s', ',', ':']) })
        .collect()
}

/// Returns the sample with the lines that `output` has in the place of its own, or `None` if their wording differs. A sample
/// that is right stays as it is.
pub fn renewed(sample: &str, output: &str) -> Option<String> {
    let sample: Vec<&str> = sample.lines().collect();
    let output: Vec<&str> = output.lines().map(str::trim_end).collect();
    let lines = find(&sample, &output).or_else(|| find_by_wording(&sample, &output))?;
    Some(lines.iter().map(|line| format!("{line}\n")).collect())
}

fn find<'a>(sample: &[&'a str], output: &[&'a str]) -> Option<Vec<&'a str>> {
    find_with(sample, output, &|shown, printed| shown == printed)
}

fn find_by_wording<'a>(sample: &[&'a str], output: &[&'a str]) -> Option<Vec<&'a str>> {
    find_with(sample, output, &|shown, printed| wording(shown) == wording(printed))
}

/// Returns the line of `output` for each line of `sample`, with the ellipses between them.
fn find_with<'a>(sample: &[&'a str], output: &[&'a str], is_same: &dyn Fn(&str, &str) -> bool) -> Option<Vec<&'a str>> {
    let Some((shown, rest)) = sample.split_first() else { return output.is_empty().then(Vec::new) };
    let (line, mut following) = if *shown == ELLIPSIS {
        (ELLIPSIS, (0..=output.len()).find_map(|skipped| find_with(rest, &output[skipped..], is_same))?)
    } else {
        let printed = output.first().filter(|printed| is_same(shown, printed))?;
        (*printed, find_with(rest, &output[1..], is_same)?)
    };
    following.insert(0, line);
    Some(following)
}

#[test]
fn sample_that_is_right_stays_even_if_an_earlier_line_has_its_wording() {
    let sample = "...\nleader 2\n...\n";
    assert_eq!(renewed(sample, "leader 1\nleader 2\nend\n").unwrap(), sample);
}

#[test]
fn sample_gets_the_numbers_and_the_columns_of_the_output() {
    let sample = "SEED LOST\n...\noutage 9.6 s -> 5.7 s\n";
    let output = "SEED  LOST\n1     0\noutage 10.7 s -> 8.7 s\n";
    assert_eq!(renewed(sample, output).unwrap(), "SEED  LOST\n...\noutage 10.7 s -> 8.7 s\n");
}

#[test]
fn sample_is_not_found_if_its_words_differ_or_it_omits_lines_without_an_ellipsis() {
    assert_eq!(renewed("1 ok\n", "1 FAIL\n"), None);
    assert_eq!(renewed("a\nc\n", "a\nb\nc\n"), None);
    assert_eq!(renewed("a\n", "a\nb\n"), None);
    assert_eq!(renewed("...\nb\n...\na\n", "a\nb\n"), None);
}
