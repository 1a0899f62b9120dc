//! How a check, which takes minutes and prints nothing itself, shows its results and its progress.

/// Receives what a check has to show, as soon as it is known.
pub trait CheckObserver {
    /// Shows the next part of the report for a terminal, which ends with a newline or is empty.
    fn print(&self, text: &str);

    /// Shows remarks on the input, which are no part of that report.
    fn note(&self, notes: &[String]);

    /// Starts to show the progress of `total` runs, until the result is dropped.
    fn start_runs(&self, label: &str, total: usize) -> Box<dyn RunProgress>;

    /// Starts to show the progress of the runs that try changes, until the result is dropped. That function gets the
    /// finished and the planned runs of the current round.
    fn start_trials(&self) -> Box<dyn Fn(usize, usize)>;
}

/// The progress of a known number of runs.
pub trait RunProgress {
    /// Shows that so many runs have finished.
    fn update(&self, done: usize);

    /// Hides the progress while `print` shows something else.
    fn suspend(&self, print: &dyn Fn());
}
