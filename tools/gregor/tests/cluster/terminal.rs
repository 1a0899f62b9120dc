//! Follows a page of the documentation as a reader does.
//!
//! Every command of a `console` block runs, and must succeed unless its comment says that it fails. If the block shows
//! output, the command must print exactly that, apart from white space and with any text in the place of `...`.

use super::{fixture::without_waiting, gregor_path};
use std::{
    fs,
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};
use tempfile::NamedTempFile;

const FAILS: &str = "# fails";
const REPEATS: &str = "# repeat until you see this";
/// With a second between attempts, this is well above the longest wait, a session timeout of 45 s.
const ATTEMPTS_MAX: u32 = 120;

struct Step {
    command: String,
    /// Empty if the page shows no output.
    shown_output: String,
}

fn steps(page: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    for rest in page.split("```console").skip(1) {
        let (block, _) = rest.split_once("```").expect("the code block ends");
        for example in block.split("\n$ ").skip(1) {
            let (command, shown_output) = example.split_once('\n').unwrap_or((example, ""));
            steps.push(Step { command: command.to_owned(), shown_output: shown_output.to_owned() });
        }
    }
    steps
}

fn single_spaced(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ")
}

fn output_matches(shown: &str, output: &str) -> bool {
    let output = single_spaced(output);
    let parts: Vec<String> = shown.split("...").map(single_spaced).collect();
    let [first, middle @ .., last] = parts.as_slice() else {
        return output == single_spaced(shown);
    };

    let Some(mut rest) = output.strip_prefix(first.as_str()) else { return false };
    for part in middle {
        let Some((_, after)) = rest.split_once(part.as_str()) else { return false };
        rest = after;
    }
    rest.ends_with(last.as_str())
}

/// Runs commands in one process group, so that those in the background end with the test, even if it fails.
pub(super) struct Terminal<'a> {
    directory: &'a Path,
    base_port: u16,
    /// Kills its process group when its input closes.
    group_leader: Child,
}

impl<'a> Terminal<'a> {
    pub(super) fn open(directory: &'a Path, base_port: u16) -> Self {
        let mut shell = Command::new("sh");
        shell.args(["-c", "read line; kill -9 0"]).stdin(Stdio::piped()).process_group(0);
        Self { directory, base_port, group_leader: shell.spawn().expect("the shell starts") }
    }

    /// Returns the exit code, and both output streams in the order in which they were written.
    fn run(&self, command: &str) -> (Option<i32>, String) {
        let command = command.replace("cluster start", &format!("cluster start --base-port {}", self.base_port));
        let gregor = gregor_path();
        let programs = gregor.parent().expect("the binary has a parent directory");
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
        let group = i32::try_from(self.group_leader.id()).expect("a process id fits");

        // A command in the background would keep a pipe open.
        let screen = NamedTempFile::new().expect("the file is created");
        let stdout = screen.as_file().try_clone().expect("the descriptor is duplicated");
        let stderr = screen.as_file().try_clone().expect("the descriptor is duplicated");

        let mut shell = Command::new("sh");
        shell.arg("-c").arg(command).current_dir(self.directory).process_group(group);
        shell.env_clear().env("PATH", path).env("HOME", self.directory);
        shell.stdin(Stdio::null()).stdout(stdout).stderr(stderr);
        let status = shell.status().expect("the shell runs");

        let output = fs::read(screen.path()).expect("the output is readable");
        (status.code(), without_waiting(&output))
    }

    /// Runs the commands of a page, whose path is absolute or relative to `docs`.
    pub(super) fn follow_page(&self, page: &str) {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
        let text = fs::read_to_string(docs.join(page)).expect("the page is readable");
        let steps = steps(&text);
        assert!(!steps.is_empty(), "{page} has no commands");
        for step in &steps {
            self.follow(page, step);
        }
    }

    fn follow(&self, page: &str, step: &Step) {
        let Step { command, shown_output } = step;
        let expected_code = i32::from(command.ends_with(FAILS));
        let mut attempts_left = if command.ends_with(REPEATS) { ATTEMPTS_MAX } else { 1 };

        loop {
            let (code, output) = self.run(command);
            let is_as_shown = shown_output.is_empty() || output_matches(shown_output, &output);
            if code == Some(expected_code) && is_as_shown {
                return;
            }

            attempts_left -= 1;
            assert!(attempts_left > 0, "$ {command}\n{output}\nexit code {code:?}; {page} shows:\n{shown_output}");
            std::thread::sleep(Duration::from_secs(1));
        }
    }
}

impl Drop for Terminal<'_> {
    fn drop(&mut self) {
        drop(self.group_leader.stdin.take());
        let _ = self.group_leader.wait();
    }
}

#[test]
fn output_check_allows_other_text_only_at_ellipsis() {
    assert!(output_matches("alice\ncarol", "alice\n  carol\n"));
    assert!(output_matches("... bob ...", "alice\nbob\n"));
    assert!(!output_matches("alice\ncarol", "alice\nbob\ncarol\n"));
    assert!(!output_matches("... bob", "bob\ncarol\n"));
    assert!(!output_matches("... bob ... alice ...", "alice\nbob\n"));
}
