//! The progress line of slow commands.

/// A line on standard error that shows the state of slow work: a label, the elapsed time and the latest message.
///
/// It appears after two seconds. On a terminal it then ticks, and is cleared on drop. A log gets a plain line at
/// growing intervals.
pub struct Progress {
    line: indicatif::ProgressBar,
    /// Dropping this ends the thread that draws the line.
    _running: std::sync::mpsc::Sender<()>,
}

impl Progress {
    const DELAY: std::time::Duration = std::time::Duration::from_secs(2);
    const TICK: std::time::Duration = std::time::Duration::from_millis(250);
    const LOG_INTERVAL_MAX: std::time::Duration = std::time::Duration::from_secs(30);

    /// Starts the clock.
    pub fn start(label: &str) -> Self {
        use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
        let style = ProgressStyle::with_template("{prefix} {wide_msg}").expect("the template is valid");
        let line = ProgressBar::hidden().with_style(style);
        let (running, stopped) = std::sync::mpsc::channel();
        let shown = line.clone();
        let label = label.to_owned();
        // The work may block its own thread, as a replay does.
        let draw = move || {
            let mut interval = Self::DELAY;
            while stopped.recv_timeout(interval) == Err(std::sync::mpsc::RecvTimeoutError::Timeout) {
                if interval == Self::DELAY {
                    shown.set_draw_target(ProgressDrawTarget::stderr());
                }
                let prefix = format!("[{} s] {label}:", shown.elapsed().as_secs());
                if shown.is_hidden() {
                    eprintln!("{}", format!("{prefix} {}", shown.message()).trim_end_matches([':', ' ']));
                    interval = (interval * 4).min(Self::LOG_INTERVAL_MAX);
                } else {
                    shown.set_prefix(prefix);
                    interval = Self::TICK;
                }
            }
        };
        // Without a thread, the work only lacks its progress line.
        runtime::task::spawn_detached_thread("progress", draw).ok();
        Self { line, _running: running }
    }

    /// Replaces the message.
    pub fn set(&self, message: impl Into<String>) {
        self.line.set_message(secrets::mask(&message.into(), secrets::Syntax::Plain));
    }

    /// Hides the line while `print` writes to the terminal.
    pub fn suspend(&self, print: impl FnOnce()) {
        self.line.suspend(print);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.line.finish_and_clear();
    }
}
