//! A page of the documentation, whose samples are compared with the program, and the shell in which its commands run.

use super::comparison;
use crate::program;
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

/// The root of the repository.
pub const ROOT: &str = "../..";
const FENCE: &str = "```";

/// A shell in an empty directory. It keeps its working directory from one command to the next.
pub struct Shell {
    home: TempDir,
    directory: PathBuf,
}

impl Shell {
    pub fn open() -> Self {
        let home = tempfile::tempdir().expect("the directory is created");
        // Some commands write beside their working directory.
        let directory = home.path().join("project");
        fs::create_dir(&directory).expect("the directory is created");
        Self { home, directory }
    }

    /// Writes a file, whose path starts at the working directory.
    pub fn write(&self, path: &str, text: &str) {
        let path = self.directory.join(path);
        fs::create_dir_all(path.parent().expect("a file has a directory")).expect("the directory is created");
        fs::write(path, text).expect("the file is writable");
    }

    /// Returns whether a command succeeds, and its standard output. A failed run is no error of the command.
    pub fn run(&mut self, command: &str) -> (bool, String) {
        let script = format!("gregor() {{ \"$0\" \"$@\"; }}\n{command}\ncode=$?\npwd > \"$HOME/pwd\"\nexit $code");
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(script).arg(program()).current_dir(&self.directory);
        shell.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default()).env("HOME", self.home.path());
        let out = shell.output().expect("the shell runs");
        assert!(matches!(out.status.code(), Some(0 | 1)), "$ {command}\n{out:?}");

        let directory = fs::read_to_string(self.home.path().join("pwd")).expect("the shell has written its directory");
        self.directory = directory.trim_end().into();
        (out.status.success(), String::from_utf8_lossy(&out.stdout).into_owned())
    }
}

/// A code block of a page.
struct Block {
    /// The text of the page between the previous block and the contents of this one.
    before: String,
    heading: String,
    language: String,
    text: String,
    is_compared: bool,
}

impl Block {
    fn shows_output(&self) -> bool {
        match self.language.as_str() {
            "text" => true,
            "console" => self.text.lines().any(|line| !line.starts_with("$ ")),
            _ => false,
        }
    }
}

/// A page with its code blocks. A comparison renews a block, and [`Page::finish`] fails if that has changed the page.
pub struct Page {
    path: PathBuf,
    original: String,
    blocks: Vec<Block>,
    /// The text after the last block.
    end: String,
}

impl Page {
    /// Reads a page, whose path starts at the root of the repository.
    pub fn read(path: &str) -> Self {
        let path = Path::new(ROOT).join(path);
        let original = fs::read_to_string(&path).expect("the page is readable");

        let mut blocks = Vec::new();
        let mut prose = String::new();
        let mut heading = "";
        let mut lines = original.split_inclusive('\n');
        while let Some(line) = lines.next() {
            prose += line;
            if line.starts_with('#') {
                heading = line.trim_start_matches('#').trim();
            }
            let Some(language) = line.trim_end().strip_prefix(FENCE) else { continue };

            let text = lines.by_ref().take_while(|line| !line.starts_with(FENCE)).collect();
            let before = std::mem::replace(&mut prose, format!("{FENCE}\n"));
            blocks.push(Block { before, heading: heading.into(), language: language.into(), text, is_compared: false });
        }
        Self { path, original, blocks, end: prose }
    }

    /// Returns the first block in this language below a heading.
    fn block(&mut self, heading: &str, language: &str) -> &mut Block {
        let found = self.blocks.iter_mut().find(|block| block.heading == heading && block.language == language);
        found.unwrap_or_else(|| panic!("there is no block of {language} below '{heading}'"))
    }

    /// Returns the text of the first block in this language below a heading.
    pub fn code(&mut self, heading: &str, language: &str) -> String {
        self.block(heading, language).text.clone()
    }

    /// Joins the parts of a scenario that are below these headings.
    pub fn toml(&mut self, headings: &[&str]) -> String {
        let parts: Vec<String> = headings.iter().map(|heading| self.code(heading, "toml")).collect();
        parts.join("\n")
    }

    /// Runs the commands below a heading. One without a sample must succeed.
    pub fn follow(&mut self, heading: &str, shell: &mut Shell) {
        let block = self.block(heading, "console");
        let mut renewed = String::new();
        let mut lines = block.text.split_inclusive('\n').peekable();
        while let Some(line) = lines.next() {
            let command = line.strip_prefix("$ ").expect("a sample follows a command");
            let sample: String = std::iter::from_fn(|| lines.next_if(|line| !line.starts_with("$ "))).collect();
            let (is_success, output) = shell.run(command);

            renewed += line;
            if sample.is_empty() {
                assert!(is_success, "{line}{output}");
            } else {
                renewed += &renew(command, &sample, &output);
            }
        }
        block.text = renewed;
        block.is_compared = true;
    }

    /// Runs a command that the page does not show, for the sample below a heading.
    pub fn compare(&mut self, heading: &str, command: &str, shell: &mut Shell) {
        let (_, output) = shell.run(command);
        let block = self.block(heading, "text");
        block.text = renew(command, &block.text, &output);
        block.is_compared = true;
    }

    /// Fails if a sample was not compared, unless it is below one of the headings `in_real_time`. Fails if a sample has
    /// changed, or saves the page for `make bless`.
    pub fn finish(self, in_real_time: &[&str]) {
        let page = self.path.display();
        for block in self.blocks.iter().filter(|block| block.shows_output() && !block.is_compared) {
            let heading = block.heading.as_str();
            assert!(in_real_time.contains(&heading), "{page}: no test compares the sample below '{heading}'");
        }

        let blocks: String = self.blocks.iter().flat_map(|block| [block.before.as_str(), &block.text]).collect();
        let renewed = blocks + &self.end;
        if env::var_os("GREGOR_BLESS").is_some() {
            fs::write(&self.path, &renewed).expect("the page is writable");
            return;
        }

        let changed = self.original.lines().zip(renewed.lines()).filter(|(shown, printed)| shown != printed);
        let changes: String = changed.map(|(shown, printed)| format!("- {shown}\n+ {printed}\n")).collect();
        assert!(changes.is_empty(), "{page} differs from the program: review this, then run `make bless`\n{changes}");
    }
}

fn renew(command: &str, sample: &str, output: &str) -> String {
    let renewed = comparison::renewed(sample, output);
    renewed.unwrap_or_else(|| panic!("$ {command}\n{output}\nhas other words than this sample: edit it\n{sample}"))
}
