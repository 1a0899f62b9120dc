//! A log directory that has timed out and answers again: the node shuts down and exits, and its supervisor starts it.
//!
//! The process never reopens the directory. Its logs are in an unknown state after the abandoned calls, and log recovery
//! at the next start already handles that. The directory gets no clean shutdown file, because all its calls fail, so the
//! controller takes that start for one after a crash (KIP-966).
//!
//! - The broker stays while any of its directories hangs, because the start would wait for that one.
//! - It stays for good once any directory has had an I/O error. The start would reopen that one too, and whether its disk
//!   can be trusted is for an operator to decide.
//! - [`wait`] decides on the moment.
//!
//! None of this applies to the last log directory, or to the metadata directory of a controller. Their timeout ends the
//! process at once, and the next start waits for the disk.

mod wait;

use super::ReplicaManager;
use runtime::{mutant, reachable, time};
use std::future::pending;
use std::io;
use std::sync::atomic::Ordering;
use wait::{PROBE_INTERVAL, RestartStep, RestartWait};

/// A log directory that has had an I/O error.
struct BrokenDirectory {
    path: String,
    /// The error, unless it was logged when it occurred.
    error: Option<io::Error>,
}

impl ReplicaManager {
    /// Waits until the log directories that have timed out answer again, and it is this broker's turn to restart.
    /// Returns their paths. Never completes after an I/O error.
    #[mutant("restart-while-disk-hangs", answers => true, in wait.on_probe(answers, &self.context.image.get()))]
    #[mutant(
        "resumed-directory-stays-offline",
        wait.on_probe(answers, &self.context.image.get()) => RestartStep::Silent
    )]
    pub async fn directories_resumed(&self) -> Vec<String> {
        self.any_directory_timed_out().await;

        let mut wait = RestartWait::new(self.context.local, self.io_timeout());
        let mut last_step = RestartStep::Silent;
        loop {
            time::sleep(PROBE_INTERVAL).await;
            let answers = match self.probe_directories().await {
                Ok(answers) => answers,
                Err(BrokenDirectory { path, error }) => {
                    tracing::error!(
                        directory = %path, error = error.map(|error| error.to_string()),
                        "log directory has had an I/O error: check the disk, and restart the node"
                    );
                    return pending().await;
                }
            };

            let step = wait.on_probe(answers, &self.context.image.get());
            if step != last_step {
                log_step(step, &self.timed_out_directories().join(","));
            }
            if step == RestartStep::Restart {
                reachable!("a log directory answers again after its timeout");
                return self.timed_out_directories();
            }
            last_step = step;
        }
    }

    async fn any_directory_timed_out(&self) {
        loop {
            let failed = self.failed.notified();
            if !self.timed_out_directories().is_empty() {
                return;
            }
            failed.await;
        }
    }

    fn timed_out_directories(&self) -> Vec<String> {
        let disks = self.directories.iter().map(|directory| &directory.disk);
        disks.filter(|disk| disk.has_timed_out()).map(|disk| disk.root()).collect()
    }

    /// Returns whether a start could use every log directory now.
    async fn probe_directories(&self) -> Result<bool, BrokenDirectory> {
        if let Some(disk) = self.unusable.first() {
            return Err(BrokenDirectory { path: disk.root(), error: None });
        }

        let mut all_answer = true;
        for directory in &self.directories {
            let disk = &directory.disk;
            if directory.has_io_error.load(Ordering::Acquire) {
                return Err(BrokenDirectory { path: disk.root(), error: None });
            }
            let answers = if disk.has_timed_out() { disk.answers_again().await } else { Ok(!disk.is_stalled()) };
            all_answer &= answers.map_err(|error| BrokenDirectory { path: disk.root(), error: Some(error) })?;
        }
        Ok(all_answer)
    }
}

fn log_step(step: RestartStep, directory: &str) {
    match step {
        RestartStep::Silent => tracing::warn!(%directory, "restart is put off: a log directory hangs again"),
        RestartStep::Answering => tracing::warn!(%directory, "log directory answers again: the node will restart"),
        RestartStep::AwaitBroker(broker_id) => {
            tracing::info!(%broker_id, "restart waits for another broker to bring its replicas back");
        }
        RestartStep::Restart => tracing::warn!(%directory, "node shuts down to restart with its log directory"),
    }
}
