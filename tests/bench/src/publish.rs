//! `publish`: copies reports and their charts into the documentation, so that no figure is typed by hand.

use anyhow::{Context, Result};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The options of `publish`.
#[derive(clap::Args)]
pub struct PublishArgs {
    /// The reports to copy
    #[arg(required = true, value_parser = ["compare", "partitions", "growth", "soak"])]
    reports: Vec<String>,
    /// The directory to which they were written
    #[arg(long, value_name = "DIR", default_value = "target/bench/results")]
    from: PathBuf,
    /// The page; the charts go to the directory that has its name
    #[arg(long, value_name = "FILE", default_value = "docs/performance.md")]
    page: PathBuf,
}

impl PublishArgs {
    /// Replaces each report's part of the page, and its chart.
    pub fn run(&self) -> Result<()> {
        for name in &self.reports {
            let report = read(&self.from.join(name).with_extension("md"))?;
            let chart = read(&self.from.join(name).with_extension("svg"))?;
            let page = with_report(&read(&self.page)?, name, &report)?;
            write(&self.page.with_extension("").join(name).with_extension("svg"), &chart)?;
            write(&self.page, &page)?;
        }
        Ok(())
    }
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Returns whether a paragraph of a report is a heading, a list or a table, or has a finding in bold. The others explain
/// the method, which the page and the README of the benchmarks do in their own words.
fn is_result(paragraph: &str) -> bool {
    paragraph.starts_with(['#', '-', '|']) || paragraph.contains("**")
}

/// Returns the page with the results of a report between its two markers, and with their headings one level lower.
fn with_report(page: &str, name: &str, report: &str) -> Result<String> {
    let begin = format!("<!-- begin {name} -->");
    let end = format!("<!-- end {name} -->");
    let (before, rest) = page.split_once(&begin).with_context(|| format!("the page needs the line {begin}"))?;
    let (_, after) = rest.split_once(&end).with_context(|| format!("the page needs the line {end}"))?;
    let (_title, body) = report.split_once('\n').context("the report is empty")?;
    let results: Vec<&str> = body.trim().split("\n\n").filter(|paragraph| is_result(paragraph)).collect();
    let body = format!("\n{}\n", results.join("\n\n")).replace("\n#", "\n##");
    Ok(format!("{before}{begin}\n{body}\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_replaces_only_its_part_of_page() {
        let page = with_report("a\n<!-- begin x -->\nold\n<!-- end x -->\nb", "x", "# Title\n\n## Rate\n").unwrap();
        assert_eq!(page, "a\n<!-- begin x -->\n\n### Rate\n\n<!-- end x -->\nb");
    }

    #[test]
    fn page_gets_results_and_warnings_but_no_method() {
        let report = "# Title\n\n- Command\n\nHow it is measured.\n\n| a |\n| 1 |\n\nWarm. **Cold.**\n";
        let page = with_report("<!-- begin x --><!-- end x -->", "x", report).unwrap();
        assert_eq!(page, "<!-- begin x -->\n\n- Command\n\n| a |\n| 1 |\n\nWarm. **Cold.**\n\n<!-- end x -->");
    }
}
