//! Keeps the end of what an instance prints, in bounded memory.

use super::RANK;
use runtime::sync::Lock;
use std::{collections::VecDeque, io::Read};

const BYTES_MAX: usize = 256 << 10;

/// The standard output and standard error of all processes of one instance.
pub struct OutputTail(Lock<VecDeque<u8>>);

impl OutputTail {
    pub fn new() -> Self {
        Self(Lock::new(RANK, VecDeque::new()))
    }

    pub fn append(&self, bytes: &[u8]) {
        let mut tail = self.0.lock();
        tail.extend(bytes);
        let excess = tail.len().saturating_sub(BYTES_MAX);
        tail.drain(..excess);
    }

    /// Appends everything until all writers have closed the pipe.
    pub fn append_all(&self, mut pipe: impl Read) {
        let mut buffer = vec![0; 16 << 10];
        while let Ok(count @ 1..) = pipe.read(&mut buffer) {
            self.append(&buffer[..count]);
        }
    }

    /// Returns the text without what a JVM prints about the variable that the run sets.
    pub fn text(&self) -> String {
        let text = String::from_utf8_lossy(self.0.lock().make_contiguous()).into_owned();
        text.split_inclusive('\n').filter(|line| !line.starts_with("Picked up JAVA_TOOL_OPTIONS")).collect()
    }
}
