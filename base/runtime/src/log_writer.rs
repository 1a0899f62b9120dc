//! Asynchronous application logging. A dedicated thread writes the lines, so a closed or full pipe, or a full disk,
//! drops lines and does not block the server.
//!
//! `tracing-appender` is not used because it bounds its queue in lines rather than bytes, and does not count failed
//! writes.

use std::{
    io::{self, Write},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// The capacity of the queue in bytes.
const QUEUED_BYTES_MAX: usize = 1 << 20;

/// A bounded queue of log lines. Its writer thread runs until the process exits.
#[derive(Default)]
pub struct LogWriter {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    lines: u64,
    is_writing: bool,
    dropped: u64,
}

impl LogWriter {
    /// Starts the thread that writes to `output`.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub fn start(output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let writer = Arc::new(Self::default());
        let shared = writer.clone();
        std::thread::Builder::new().name("log-writer".into()).spawn(move || shared.run(output))?;
        Ok(writer)
    }

    /// Queues a line, which includes its newline, or drops it if the queue is full. Never waits for the output.
    pub fn push(&self, line: &[u8]) {
        let mut queue = self.lock();
        if queue.bytes.len() + line.len() > QUEUED_BYTES_MAX {
            queue.dropped += 1;
            return;
        }
        queue.bytes.extend_from_slice(line);
        queue.lines += 1;
        self.changed.notify_all();
    }

    /// Returns the number of lines lost to a full queue or a failed write.
    pub fn dropped(&self) -> u64 {
        self.lock().dropped
    }

    /// Blocks until all queued lines are written or `timeout` elapses.
    pub fn flush(&self, timeout: Duration) {
        drop(self.changed.wait_timeout_while(self.lock(), timeout, |queue| queue.is_writing || queue.lines > 0));
    }

    fn run(&self, mut output: impl Write) {
        loop {
            let waited = self.changed.wait_while(self.lock(), |queue| queue.lines == 0);
            let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
            let bytes = std::mem::take(&mut queue.bytes);
            let lines = std::mem::take(&mut queue.lines);
            queue.is_writing = true;
            drop(queue);
            let written = output.write_all(&bytes);
            let mut queue = self.lock();
            queue.dropped += if written.is_ok() { 0 } else { lines };
            queue.is_writing = false;
            self.changed.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
