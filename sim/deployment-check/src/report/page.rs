//! Pure. The report of a check as one page, in three formats: text for a terminal, Markdown for a pull request, and
//! HTML that needs no other file.
//!
//! Names and values come from the files of a pull request, so each format escapes all text.

use super::terminal::DETAILS;
use crate::verdict::CheckStatus;
use analysis::report::{
    advice::AdviceItem,
    text::{escape_markdown, wrap},
};
use history::outcomes::OutcomeName;
use maud::{DOCTYPE, Html, html};

/// The first line of the Markdown, by which a CI job finds its earlier comment.
const MARKER: &str = "<!-- gregor sim check -->";
/// The most rows of a table, or items of a list, in the Markdown.
const MARKDOWN_ENTRIES_MAX: usize = 40;
/// GitHub rejects a comment of more than 65,536 characters.
const MARKDOWN_BYTES_MAX: usize = 60_000;

/// A verdict and its evidence.
pub struct Page {
    /// What was checked: the name of the cluster, or its files.
    pub(super) subject: String,
    /// The verdict in short, such as `FAIL` or `ok, with 1 known risk`.
    pub(super) status: String,
    /// What decides its colour.
    pub(super) tone: CheckStatus,
    /// The verdict in a sentence.
    pub(super) headline: String,
    /// The paragraphs on what the verdict does not promise.
    pub(super) limits: Vec<String>,
    /// The evidence, the most important first. A section without content is not shown.
    pub(super) sections: Vec<Section>,
}

/// A heading and what follows it.
pub(crate) struct Section {
    heading: String,
    blocks: Vec<Block>,
    is_folded: bool,
    /// Whether the terminal has got it before the runs.
    is_printed: bool,
}

/// A part of a section.
pub(crate) enum Block {
    /// Running text.
    Paragraph(String),
    /// Statements, each with its details.
    List(Vec<AdviceItem>),
    /// Rows that have a cell for each heading.
    Table { headings: Vec<&'static str>, rows: Vec<Vec<Cell>> },
    /// Labels, each with its lines.
    Facts(Vec<AdviceItem>),
    /// A line for a shell.
    Command(String),
}

/// The text of a table's cell, and how it is shown.
pub(crate) enum Cell {
    /// Words.
    Text(String),
    /// A key, a value or a place in a file.
    Code(String),
    /// A name, and an explanation for which a terminal has no room.
    Term { name: String, meaning: String },
    /// A measurement.
    Number(String),
    /// A measurement that shows as zero, or the dash of one that is missing.
    Zero(String),
    /// A measurement that fails the check.
    Alarm(String),
}

impl Page {
    /// Adds a section with a sentence for each note, unless there are none.
    pub(crate) fn add_notes(&mut self, heading: &str, notes: Vec<String>) {
        self.sections.push(Section::new(heading, vec![Block::sentences(notes)]));
    }

    /// Adds a section with a line for a shell.
    pub fn add_command(&mut self, heading: &str, command: String) {
        self.sections.push(Section::new(heading, vec![Block::Command(command)]));
    }

    fn shown_sections(&self) -> impl Iterator<Item = &Section> {
        self.sections.iter().filter(|section| !section.blocks.is_empty())
    }

    /// Formats the sections that a terminal has not got yet, and then the verdict, which it thus keeps in view. The
    /// folded ones are left out unless it `is_verbose`.
    pub(crate) fn text(&self, is_verbose: bool) -> String {
        let due = self.sections.iter().filter(|section| !section.is_printed && (is_verbose || !section.is_folded));
        let mut text: String = due.map(Section::text).collect();
        if !is_verbose {
            text += DETAILS;
        }
        text += &wrap(&format!("{}: {}", self.status, self.headline), "");
        for paragraph in &self.limits {
            text += &wrap(paragraph, "");
        }
        text
    }

    /// Formats the page so that it fits into a comment on GitHub. It says what it leaves out.
    pub fn markdown(&self) -> String {
        let headline = escape_markdown(&self.headline);
        let subject = code_span(&self.subject);
        let mut text = format!("{MARKER}\n## {}: {headline}\n\nChecked by gregor: {subject}\n", self.status);
        for paragraph in &self.limits {
            text += &format!("\n{}\n", markdown_prose(paragraph));
        }
        for section in self.shown_sections() {
            let mut body: String = section.blocks.iter().map(|block| format!("\n{}", block.markdown())).collect();
            if text.len() + body.len() > MARKDOWN_BYTES_MAX {
                body = "\nThis section is too long for a comment. The HTML report has it.\n".into();
            }
            if section.is_folded {
                let summary = html! { summary { (section.heading) } }.into_string();
                text += &format!("\n<details>{summary}\n{body}\n</details>\n");
            } else {
                text += &format!("\n### {}\n{body}", escape_markdown(&section.heading));
            }
        }
        text
    }

    /// Formats the whole page as a document without scripts.
    pub fn html(&self) -> String {
        let tone = match self.tone {
            CheckStatus::Ok => "ok",
            CheckStatus::Inconclusive => "inconclusive",
            CheckStatus::Fail | CheckStatus::Bug | CheckStatus::Error => "failed",
        };
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.status) ": " (self.subject) }
                    style { (Html::from_already_escaped(include_str!("page.css").to_owned())) }
                }
                body {
                    header { b { "gregor" } (self.subject) }
                    h1 class=(tone) { span { (self.status) } " " div { (self.headline) } }
                    @for paragraph in &self.limits { p { (html_prose(paragraph)) } }
                    @for section in self.shown_sections() {
                        details open[!section.is_folded] {
                            summary { (section.heading) }
                            @for block in &section.blocks { (block.html()) }
                        }
                    }
                }
            }
        };
        document.into_string()
    }
}

impl Section {
    /// Returns a section with those of the blocks that are not empty.
    pub fn new(heading: impl Into<String>, mut blocks: Vec<Block>) -> Self {
        blocks.retain(|block| !block.is_empty());
        Self { heading: heading.into(), blocks, is_folded: false, is_printed: false }
    }

    /// Shows only the heading until the reader opens the section.
    pub fn folded(self) -> Self {
        Self { is_folded: true, ..self }
    }

    /// Leaves the section out of the text of its page, because the terminal has it already.
    pub fn printed(self) -> Self {
        Self { is_printed: true, ..self }
    }

    /// Formats the section for a terminal, with an empty line after it. It is empty if the section has no content.
    pub fn text(&self) -> String {
        if self.blocks.is_empty() {
            return String::new();
        }
        format!("{}:\n{}\n", self.heading, Vec::from_iter(self.blocks.iter().map(Block::text)).join("\n"))
    }
}

impl Block {
    /// Returns a list whose items have no details.
    pub fn sentences(sentences: impl IntoIterator<Item = String>) -> Self {
        Self::List(sentences.into_iter().map(|heading| AdviceItem { heading, details: Vec::new() }).collect())
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Paragraph(text) | Self::Command(text) => text.is_empty(),
            Self::List(items) | Self::Facts(items) => items.is_empty(),
            Self::Table { rows, .. } => rows.is_empty(),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Paragraph(text) => wrap(text, "  "),
            Self::List(items) => items.iter().map(text_item).collect(),
            Self::Facts(items) => items.iter().map(text_fact).collect(),
            Self::Table { headings, rows } => text_table(headings, rows),
            Self::Command(command) => format!("  {command}\n"),
        }
    }

    fn markdown(&self) -> String {
        match self {
            Self::Paragraph(text) => markdown_prose(text) + "\n",
            Self::List(items) | Self::Facts(items) => first_entries(items.iter().map(markdown_item).collect()),
            Self::Table { headings, rows } => {
                let rule: String = rows[0].iter().map(|cell| if cell.is_number() { "--:|" } else { "---|" }).collect();
                let line =
                    |row: &Vec<Cell>| format!("| {} |\n", Vec::from_iter(row.iter().map(Cell::markdown)).join(" | "));
                format!("| {} |\n|{rule}\n{}", headings.join(" | "), first_entries(rows.iter().map(line).collect()))
            }
            Self::Command(command) => code_span(command) + "\n",
        }
    }

    fn html(&self) -> Html {
        match self {
            Self::Paragraph(text) => html! { p { (html_prose(text)) } },
            Self::List(items) => html! {
                ul {
                    @for item in items {
                        li {
                            (html_prose(&item.heading))
                            @for detail in &item.details { p { (html_prose(detail)) } }
                        }
                    }
                }
            },
            Self::Facts(items) => html! {
                dl {
                    @for item in items {
                        dt { (item.heading) }
                        @for line in &item.details { dd { (html_prose(line)) } }
                    }
                }
            },
            Self::Table { headings, rows } => html! {
                table {
                    tr {
                        @for (heading, cell) in headings.iter().zip(&rows[0]) {
                            th.number[cell.is_number()] { (heading) }
                        }
                    }
                    @for row in rows {
                        tr { @for cell in row { (cell.html()) } }
                    }
                }
            },
            Self::Command(command) => html! { pre { (command) } },
        }
    }
}

impl Cell {
    /// Returns the cell for the value of an outcome, which is `None` if the runs do not measure it.
    pub fn measured(name: OutcomeName, value: Option<u64>, is_alarm: bool) -> Self {
        let text = value.map_or("-".into(), |value| name.format(value));
        if is_alarm {
            Self::Alarm(text)
        } else if value.is_none() || text == name.format(0) {
            Self::Zero(text)
        } else {
            Self::Number(text)
        }
    }

    /// Returns the text without any markup.
    pub fn content(&self) -> &str {
        match self {
            Self::Text(text) | Self::Code(text) | Self::Number(text) | Self::Zero(text) | Self::Alarm(text) => text,
            Self::Term { name, .. } => name,
        }
    }

    fn is_number(&self) -> bool {
        matches!(self, Self::Number(_) | Self::Zero(_) | Self::Alarm(_))
    }

    fn markdown(&self) -> String {
        match self {
            Self::Text(text) | Self::Number(text) | Self::Zero(text) => escape_markdown(text),
            Self::Code(text) => code_span(text).replace('|', "\\|"),
            Self::Term { name, meaning } => format!("{} {}", code_span(name), escape_markdown(meaning)),
            Self::Alarm(text) => format!("**{}**", escape_markdown(text)),
        }
    }

    fn html(&self) -> Html {
        match self {
            Self::Text(text) => html! { td { (html_prose(text)) } },
            Self::Code(text) => html! { td { code { (text) } } },
            Self::Term { name, meaning } => html! { td { code.term { (name) } " " small { (meaning) } } },
            Self::Number(text) => html! { td.number { (text) } },
            Self::Zero(text) => html! { td.number.zero { (text) } },
            Self::Alarm(text) => html! { td.number { strong { (text) } } },
        }
    }
}

fn text_item(item: &AdviceItem) -> String {
    let details: String = item.details.iter().map(|detail| wrap(detail, "    ")).collect();
    format!("  - {}{details}", wrap(&item.heading, "    ").trim_start())
}

/// Puts a label before the first of its lines.
fn text_fact(fact: &AdviceItem) -> String {
    const INDENT: &str = "           ";
    let lines: String = fact.details.iter().map(|line| wrap(line, INDENT)).collect();
    format!("  {:<2$}{}", fact.heading, lines.trim_start(), INDENT.len() - 2)
}

fn markdown_item(item: &AdviceItem) -> String {
    let mut text = format!("- {}\n", markdown_prose(&item.heading));
    for detail in &item.details {
        text += &format!("  - {}\n", markdown_prose(detail));
    }
    text
}

/// Splits a word into the setting or the option with which it starts, which may be empty, and the rest.
fn split_code(word: &str) -> (&str, &str) {
    let is_code = word.contains('=') || word.starts_with("--");
    let length = if is_code { word.trim_end_matches([' ', '.', ',', ':', ';', ')']).len() } else { 0 };
    word.split_at(length)
}

fn markdown_prose(text: &str) -> String {
    text.split_inclusive(' ').map(split_code).map(|(code, rest)| code_span(code) + &escape_markdown(rest)).collect()
}

fn html_prose(text: &str) -> Html {
    html! {
        @for (setting, rest) in text.split_inclusive(' ').map(split_code) {
            @if !setting.is_empty() { code { (setting) } }
            (rest)
        }
    }
}

fn text_table(headings: &[&str], rows: &[Vec<Cell>]) -> String {
    let mut lines = vec![String::new(); 1 + rows.len()];
    for (column, heading) in headings.iter().enumerate() {
        let heading = heading.to_uppercase();
        let mut texts = vec![heading.as_str()];
        texts.extend(rows.iter().map(|row| row[column].content()));

        let width = texts.iter().map(|text| text.chars().count()).max().unwrap_or_default();
        let is_number = rows[0][column].is_number();
        for (line, text) in lines.iter_mut().zip(texts) {
            *line += &if is_number { format!("  {text:>width$}") } else { format!("  {text:width$}") };
        }
    }
    lines.iter().map(|line| format!("{}\n", line.trim_end())).collect()
}

fn first_entries(entries: Vec<String>) -> String {
    if entries.len() <= MARKDOWN_ENTRIES_MAX {
        return entries.concat();
    }
    let (shown, omitted) = entries.split_at(MARKDOWN_ENTRIES_MAX);
    format!("{}\nThe HTML report has {} more.\n", shown.concat(), omitted.len())
}

/// Returns text as code in Markdown, between more backticks than it contains.
fn code_span(text: &str) -> String {
    let text = text.replace(['\n', '\r'], " ");
    match text.matches('`').count() {
        _ if text.is_empty() => text,
        0 => format!("`{text}`"),
        count => format!("{0} {text} {0}", "`".repeat(count + 1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(blocks: Vec<Block>) -> Page {
        let sections = vec![Section::new("Full", blocks), Section::new("Empty", vec![Block::List(Vec::new())])];
        Page {
            subject: "shop".into(),
            status: "FAIL".into(),
            tone: CheckStatus::Fail,
            headline: "It is worse.".into(),
            limits: Vec::new(),
            sections,
        }
    }

    #[test]
    fn page_escapes_values_and_omits_empty_section() {
        let rows = vec![vec![Cell::Code("a|`\n<script>".into()), Cell::Alarm("<b>".into())]];
        let page = page(vec![Block::Table { headings: vec!["Key", "Lost"], rows }]);

        assert!(page.markdown().ends_with("|---|--:|\n| `` a\\|` <script> `` | **\\<b>** |\n"), "{}", page.markdown());
        assert!(!page.html().contains("<script>") && !page.html().contains("Empty"));
    }

    #[test]
    fn text_has_folded_section_only_if_verbose_and_printed_one_never() {
        let section = |heading: &str| Section::new(heading, vec![Block::Paragraph("Text.".into())]);
        let sections = vec![section("Early").printed(), section("Main"), section("Detail").folded()];
        let page = Page { sections, ..page(Vec::new()) };

        assert_eq!(page.text(false), format!("Main:\n  Text.\n\n{DETAILS}FAIL: It is worse.\n"));
        assert_eq!(page.text(true), "Main:\n  Text.\n\nDetail:\n  Text.\n\nFAIL: It is worse.\n");
        assert!(page.markdown().contains("Early") && page.markdown().contains("Detail"));
    }

    #[test]
    fn prose_shows_settings_and_options_as_code() {
        assert_eq!(markdown_prose("Set acks=all, or see --kafka."), "Set `acks=all`, or see `--kafka`.");
    }

    #[test]
    fn markdown_fits_into_comment_and_says_what_it_omits() {
        let many = page(vec![Block::sentences((0..50).map(|number| format!("topic-{number}")))]);
        assert!(many.markdown().contains("has 10 more") && many.html().contains("topic-49"));

        let long = page(vec![Block::Paragraph("word ".repeat(20_000))]).markdown();
        assert!(long.starts_with(MARKER) && long.contains("too long") && long.len() < MARKDOWN_BYTES_MAX);
    }
}
