//! Reads the lines that a command turns into records, with a limit on their length.

use std::io::{self, BufRead, Read};

/// A line may be so many times as long as a request, because a schema's encoding is shorter than its JSON.
const LINE_TO_REQUEST_RATIO: usize = 16;

/// Returns the lines of `input` without their `\n`. A line that cannot become a request of `request_bytes` is an error as
/// soon as that is certain.
pub(crate) fn lines(mut input: impl BufRead, request_bytes: usize) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let bytes_max = request_bytes.saturating_mul(LINE_TO_REQUEST_RATIO);
    (1_u64..).map_while(move |number| {
        let mut line = Vec::new();
        match input.by_ref().take((bytes_max as u64).saturating_add(1)).read_until(b'\n', &mut line) {
            Ok(0) => None,
            Ok(_) if line.pop_if(|last| *last == b'\n').is_none() && line.len() > bytes_max => {
                let message = format!("line {number} has over {bytes_max} bytes, and a record at most {request_bytes}");
                Some(Err(io::Error::other(message)))
            }
            read => Some(read.map(|_| line)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_refused_at_its_limit_even_if_it_never_ends() {
        let longest = "x".repeat(LINE_TO_REQUEST_RATIO);
        let text = format!("a\n\n{longest}\n");
        let mut lines = lines(io::BufReader::new(text.as_bytes().chain(io::repeat(b'x'))), 1);
        for expected in ["a", "", &longest] {
            assert_eq!(lines.next().unwrap().unwrap(), expected.as_bytes());
        }
        assert_eq!(lines.next().unwrap().unwrap_err().to_string(), "line 4 has over 16 bytes, and a record at most 1");
    }

    #[test]
    fn last_line_needs_no_line_break() {
        assert_eq!(Vec::from_iter(lines(&b"a\nb"[..], 1).map(Result::unwrap)), [b"a", b"b"]);
    }
}
