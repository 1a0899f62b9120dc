//! Turns the bytes of a user's file into text. It is UTF-8, unless a byte order mark says that it is UTF-16.
//!
//! A byte that cannot be decoded becomes U+FFFD, because a comment or a log may hold anything. The caller checks the
//! values that it uses with [`is_intact`], so that two different passwords never become the same.

use encoding_rs::{Encoding, UTF_8};
use std::{fs, path::Path};

/// What is wrong with a text that is not [intact](is_intact), and the cure. It follows the name of the value.
pub const NOT_UTF_8: &str = "is not UTF-8: save the file as UTF-8";

/// The contents of a text file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TextFile {
    /// The text without its byte order mark. Each line ends in `\n`, whatever ends it in the file.
    pub text: String,
    /// The byte order mark, which matters where another program reads the file too.
    pub mark: Option<ByteOrderMark>,
}

/// The encoding that the first bytes of a file declare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByteOrderMark {
    /// UTF-8, as Notepad and Excel mark it.
    Utf8,
    /// UTF-16 in either byte order, as Windows PowerShell writes it.
    Utf16,
}

impl TextFile {
    /// Decodes the contents of a file or of a pipe.
    pub fn new(bytes: &[u8]) -> Self {
        let mark = |(encoding, _)| if encoding == UTF_8 { ByteOrderMark::Utf8 } else { ByteOrderMark::Utf16 };
        Self { text: decode(bytes).replace("\r\n", "\n").replace('\r', "\n"), mark: Encoding::for_bom(bytes).map(mark) }
    }

    /// Reads a file of the real machine. Blocks.
    ///
    /// # Errors
    /// Returns a message with the path if it is no regular file or cannot be read.
    pub fn read(path: &Path) -> Result<Self, String> {
        if !path.is_file() {
            return Err(format!("{} does not exist or is not a file", path.display()));
        }
        fs::read(path).map(|bytes| Self::new(&bytes)).map_err(|error| format!("{}: {error}", path.display()))
    }
}

/// Returns the text of these bytes with its line ends as they are, as a secret needs it.
pub fn decode(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

/// Returns whether all of a text could be decoded. UTF-16 without a mark leaves a zero beside each letter.
pub fn is_intact(text: &str) -> bool {
    !text.contains([char::REPLACEMENT_CHARACTER, '\0'])
}

/// Returns the text of a file, in which the caller checks the values that it uses.
///
/// # Errors
/// The same as [`TextFile::read`].
pub fn read(path: &Path) -> Result<String, String> {
    TextFile::read(path).map(|file| file.text)
}

/// Returns the text of a data file or a schema, all of which is used, except for the comments of a `.proto` file.
///
/// # Errors
/// Also if a line cannot be decoded. The message has its number, but not its text.
pub fn read_data(path: &Path) -> Result<String, String> {
    let text = read(path)?;
    let is_protobuf = path.extension().is_some_and(|extension| extension == "proto");
    // Outside its strings and comments, the parser of Protobuf refuses anything but ASCII.
    let is_usable = |line: &str| match is_protobuf {
        true => !line.contains('\0') && line.split('"').skip(1).step_by(2).all(is_intact),
        false => is_intact(line),
    };
    match text.lines().position(|line| !is_usable(line)) {
        Some(index) => Err(format!("{}:{}: this line {NOT_UTF_8}", path.display(), index + 1)),
        None => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_and_line_ends_give_text_of_clean_file() {
        let utf_16 = |unit: fn(u16) -> [u8; 2]| "\u{feff}a=ü\r\nb\r\n".encode_utf16().flat_map(unit).collect();
        for (bytes, mark) in [
            (Vec::from("a=ü\nb\n"), None),
            ("a=ü\rb\r".into(), None),
            ("\u{feff}a=ü\r\nb\n".into(), Some(ByteOrderMark::Utf8)),
            (utf_16(u16::to_le_bytes), Some(ByteOrderMark::Utf16)),
            (utf_16(u16::to_be_bytes), Some(ByteOrderMark::Utf16)),
        ] {
            assert_eq!(TextFile::new(&bytes), TextFile { text: "a=ü\nb\n".into(), mark });
        }
    }

    #[test]
    fn data_that_cannot_be_decoded_is_refused_with_its_line() {
        let folder = tempfile::tempdir().unwrap();
        let read = |name: &str, bytes: &[u8]| {
            fs::write(folder.path().join(name), bytes).unwrap();
            read_data(&folder.path().join(name)).map_err(|error| error.rsplit('/').next().unwrap().to_owned())
        };
        assert_eq!(read("a.csv", b"a\r\ngr\xfcn"), Err(format!("a.csv:2: this line {NOT_UTF_8}")));
        assert_eq!(read("a.csv", b"a\0,\0"), Err(format!("a.csv:1: this line {NOT_UTF_8}")));
        assert_eq!(read("a.proto", b"// gr\xfcn"), Ok("// gr\u{fffd}n".into()));
        assert_eq!(read("a.proto", b"option a = \"gr\xfcn\";"), Err(format!("a.proto:1: this line {NOT_UTF_8}")));
    }
}
