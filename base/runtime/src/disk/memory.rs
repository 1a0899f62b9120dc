//! Read-only files in memory, so that the code which reads and sends ranges of files also serves downloaded bytes.

use super::{File, Handle};
use bytes::Bytes;
use std::sync::Arc;

impl File {
    /// Returns a file with these contents. Writes, syncs and calls about its modification time fail with `Unsupported`.
    /// Each clone holds a reference, so the reference count tells the caller whether the memory is still in use.
    pub fn in_memory(contents: Arc<Bytes>) -> Self {
        Self::new(Handle::Memory(contents))
    }
}

pub(super) fn read_at(contents: &[u8], buffer: &mut [u8], position: u64) -> usize {
    let rest = contents.get(position as usize..).unwrap_or_default();
    let count = rest.len().min(buffer.len());
    buffer[..count].copy_from_slice(&rest[..count]);
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_file_reads_up_to_its_end_and_rejects_writes() {
        let file = File::in_memory(Arc::new(Bytes::from_static(b"abc")));
        let mut buffer = [0; 4];

        assert_eq!(file.read_at(&mut buffer, 1).unwrap(), 2);
        assert_eq!(&buffer[..2], b"bc");
        assert_eq!(file.read_at(&mut buffer, 9).unwrap(), 0);
        assert_eq!(file.append(b"d").unwrap_err().kind(), std::io::ErrorKind::Unsupported);
    }
}
