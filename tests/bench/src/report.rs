//! Writes the results of a command as Markdown, as JSON and as a chart.

use crate::{
    chart::Chart,
    target::{SetupArgs, Target},
    usage,
};
use anyhow::{Context, Result};
use serde::Serialize;
use serde_json::json;
use std::{env, fs};

/// The results of a command.
pub struct Report<T> {
    /// The name of the files.
    pub name: &'static str,
    /// Paragraphs and tables of Markdown.
    pub blocks: Vec<String>,
    pub chart: Chart,
    /// Everything that was measured.
    pub results: T,
}

impl<T: Serialize> Report<T> {
    /// Writes the three files with a description of the run, and prints the Markdown.
    pub fn write(&self, setup: &SetupArgs, targets: &[Target]) -> Result<()> {
        println!("{}", self.save(setup, targets)?);
        eprintln!("wrote {}.md, .json and .svg", setup.output.join(self.name).display());
        Ok(())
    }

    /// Like [`Self::write`], but returns the Markdown instead of printing it.
    pub fn save(&self, setup: &SetupArgs, targets: &[Target]) -> Result<String> {
        let machine = usage::machine()?;
        let mut facts = vec![format!("- Machine: {machine}, shared by the clients and all nodes")];
        facts.extend(targets.iter().map(|target| format!("- `{}`: {}", target.name, target.version)));
        let versions: serde_json::Map<_, _> =
            targets.iter().map(|target| (target.name.clone(), target.version.clone().into())).collect();

        let arguments: Vec<String> = env::args().skip(1).collect();
        let facts = format!("- Command: `gregor-bench {}`\n{}", arguments.join(" "), facts.join("\n"));
        let markdown = format!("# {}\n\n{facts}\n\n{}\n", self.chart.title, self.blocks.join("\n\n"));
        let json = json!({ "machine": machine, "targets": versions, "arguments": arguments, "results": self.results });

        for (extension, text) in [("md", &markdown), ("json", &format!("{json:#}\n")), ("svg", &self.chart.to_svg())] {
            let path = setup.output.join(self.name).with_extension(extension);
            fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(markdown)
    }
}

/// Returns a Markdown table that is aligned on a terminal too. The columns after the first `labels` hold numbers.
pub fn table(headings: &[&str], labels: usize, rows: &[Vec<String>]) -> String {
    let headings: Vec<String> = headings.iter().map(|heading| heading.to_string()).collect();
    let width = |column: usize| rows.iter().chain([&headings]).map(|row| row[column].chars().count()).max();
    let widths: Vec<usize> = (0..headings.len()).filter_map(width).collect();
    let rule = |(column, width): (usize, &usize)| "-".repeat(width - 1) + if column < labels { "-" } else { ":" };
    let rule: Vec<String> = widths.iter().enumerate().map(rule).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(widths.iter().copied()).enumerate().map(|(column, (cell, width))| {
            if column < labels { format!("{cell:<width$}") } else { format!("{cell:>width$}") }
        });
        format!("| {} |", cells.collect::<Vec<_>>().join(" | "))
    };
    [&headings, &rule].into_iter().chain(rows).map(line).collect::<Vec<_>>().join("\n")
}
