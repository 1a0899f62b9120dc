//! Reads the files that a configuration names: stores, JAAS files, JWKS documents and tokens.
//!
//! A dynamic config can name any path, such as a log segment, a device or a pipe.

#![allow(clippy::disallowed_methods, reason = "a simulated node has no configuration files")]

use runtime::text;
use std::{
    fs::{self, File},
    io::{self, Read},
};

/// The size of the largest file. The trust store of an operating system has about 200 KiB.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Returns the contents of a file with keys, certificates or passwords. Blocks.
///
/// # Errors
/// The file is not a regular file, is larger than 8 MiB, or cannot be read.
pub fn read_file(path: &str) -> io::Result<Vec<u8>> {
    // Opening a pipe would wait for its writer.
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    if metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    // The files of `/proc` are regular and have the length zero, and reading some of them never ends.
    let mut contents = Vec::new();
    File::open(path)?.take(metadata.len()).read_to_end(&mut contents)?;
    Ok(contents)
}

/// Returns the text of a file that holds one secret, such as a password. Blocks.
///
/// # Errors
/// The same as [`read_file`], or it cannot be decoded.
pub fn read_secret(path: &str) -> io::Result<String> {
    let secret = text::decode(&read_file(path)?);
    if text::is_intact(&secret) { Ok(secret) } else { Err(io::Error::other(format!("it {}", text::NOT_UTF_8))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_regular_file_within_limit_is_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();
        fs::write(path, "contents").unwrap();
        assert_eq!(read_file(path).unwrap(), b"contents");
        file.as_file().set_len(FILE_BYTES_MAX + 1).unwrap();
        assert_eq!(read_file(path).unwrap_err().to_string(), "it is larger than 8 MiB");
        assert_eq!(read_file("/dev/zero").unwrap_err().to_string(), "it is not a regular file");
    }

    #[test]
    fn secret_loses_its_mark_and_never_becomes_another() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();
        fs::write(path, "\u{feff}grün").unwrap();
        assert_eq!(read_secret(path).unwrap(), "grün");
        fs::write(path, b"gr\xfcn").unwrap();
        assert!(read_secret(path).unwrap_err().to_string().ends_with(text::NOT_UTF_8));
    }
}
