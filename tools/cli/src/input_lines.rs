//! Reads the lines that a command turns into records, with a limit on their length.
//!
//! The lines stay bytes. Only a byte order mark at the start of the input is no part of a record.

use bytes::{Bytes, BytesMut};
use std::io::{self, BufRead};

/// A line may be so many times as long as a request, because a schema's encoding is shorter than its JSON.
const LINE_TO_REQUEST_RATIO: usize = 16;

/// Returns the lines of `input` without their `\n`. A line that cannot become a request of `request_bytes` is an error as
/// soon as that is certain.
pub(crate) fn lines<R: BufRead>(input: R, request_bytes: usize) -> InputLines<R> {
    InputLines { input, request_bytes, buffer: BytesMut::new(), line_bytes: None, number: 0, has_ended: false }
}

/// The iterator of [`lines`].
pub(crate) struct InputLines<R> {
    input: R,
    request_bytes: usize,
    /// What has been read and not yet returned.
    buffer: BytesMut,
    /// The length of its first line, if that is complete.
    line_bytes: Option<usize>,
    /// The number of the last line that was returned.
    number: u64,
    has_ended: bool,
}

impl<R: BufRead> InputLines<R> {
    /// Returns whether the next line can be had without waiting for input.
    pub(crate) fn has_buffered_line(&self) -> bool {
        self.line_bytes.is_some()
    }

    fn read_more(&mut self) -> io::Result<()> {
        let read = match self.input.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            read => read?,
        };
        let count = read.len();
        self.line_bytes = self.line_bytes.or_else(|| Some(self.buffer.len() + memchr::memchr(b'\n', read)?));
        self.buffer.extend_from_slice(read);
        self.input.consume(count);
        self.has_ended = count == 0;
        Ok(())
    }

    /// Refuses UTF-16, whose line breaks would be cut in half. Binary records may start with the bytes of its mark.
    fn check_line_break(&mut self, end: usize) -> io::Result<()> {
        let is_utf16 = if self.buffer.starts_with(b"\xff\xfe") && end.is_multiple_of(2) {
            while self.buffer.len() == end + 1 && !self.has_ended {
                self.read_more()?;
            }
            self.buffer[end..].starts_with(b"\n\0")
        } else {
            self.buffer.starts_with(b"\xfe\xff") && !end.is_multiple_of(2) && self.buffer[..=end].ends_with(b"\0\n")
        };
        if is_utf16 {
            return Err(io::Error::other(
                "the input is UTF-16: save it as UTF-8, or pipe it through iconv -f utf-16 -t utf-8",
            ));
        }
        Ok(())
    }

    fn next_line(&mut self) -> io::Result<Option<Bytes>> {
        let request_bytes = self.request_bytes;
        let bytes_max = request_bytes.saturating_mul(LINE_TO_REQUEST_RATIO);
        while self.line_bytes.is_none() && !self.has_ended && self.buffer.len() <= bytes_max {
            self.read_more()?;
        }
        self.number += 1;
        let end = self.line_bytes.unwrap_or(self.buffer.len());
        if end > bytes_max {
            let number = self.number;
            let message = format!("line {number} has over {bytes_max} bytes, and a record at most {request_bytes}");
            return Err(io::Error::other(message));
        }

        let has_break = self.line_bytes.is_some();
        if self.number == 1 && has_break {
            self.check_line_break(end)?;
        }
        let mut line = self.buffer.split_to(end + usize::from(has_break)).freeze();
        line.truncate(end);
        self.line_bytes = memchr::memchr(b'\n', &self.buffer);
        if self.number == 1
            && let Some(rest) = line.strip_prefix("\u{feff}".as_bytes())
        {
            line = line.slice_ref(rest);
        }
        Ok((has_break || !line.is_empty()).then_some(line))
    }
}

impl<R: BufRead> Iterator for InputLines<R> {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_line().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufReader, Read};

    /// Reads the input at once and byte by byte, which must give the same.
    fn read(input: &[u8]) -> Result<Vec<Bytes>, String> {
        let [whole, in_pieces] = [input.len().max(1), 1].map(|capacity| {
            let lines = lines(BufReader::with_capacity(capacity, input), 1);
            lines.collect::<io::Result<Vec<Bytes>>>().map_err(|error| error.to_string())
        });
        assert_eq!(whole, in_pieces);
        whole
    }

    #[test]
    fn line_is_refused_at_its_limit_even_if_it_never_ends() {
        let longest = "x".repeat(LINE_TO_REQUEST_RATIO);
        let text = format!("a\n\n{longest}\n");
        let mut lines = lines(BufReader::new(text.as_bytes().chain(io::repeat(b'x'))), 1);
        for expected in ["a", "", &longest] {
            assert_eq!(lines.next().unwrap().unwrap(), expected.as_bytes());
        }
        assert_eq!(lines.next().unwrap().unwrap_err().to_string(), "line 4 has over 16 bytes, and a record at most 1");
    }

    #[test]
    fn last_line_needs_no_line_break() {
        assert_eq!(read(b"a\nb").unwrap(), ["a", "b"]);
        assert_eq!(read(b"a\n").unwrap(), ["a"]);
    }

    #[test]
    fn only_byte_order_mark_at_the_start_is_removed() {
        assert_eq!(read("\u{feff}a\n\u{feff}b".as_bytes()).unwrap(), ["a", "\u{feff}b"]);
        assert!(read("\u{feff}".as_bytes()).unwrap().is_empty());
        assert_eq!(read(b"\xff\xfe\n\xe9\0\n").unwrap(), [&b"\xff\xfe"[..], b"\xe9\0"]);
    }

    #[test]
    fn utf16_is_refused_before_its_first_line() {
        for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
            let input = Vec::from_iter("\u{feff}a\r\nb\r\n".encode_utf16().flat_map(bytes_of));
            assert!(read(&input).unwrap_err().starts_with("the input is UTF-16"));
        }
    }
}
