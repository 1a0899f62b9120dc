//! The one place where text reaches standard output and standard error, and is escaped and masked.
//!
//! These macros take the place of the standard library's in the crates of the commands, so no caller can forget it.
//!
//! | To print | Use | Line breaks in a value | Other control characters |
//! |---|---|---|---|
//! | A sentence | `println!`, `eprintln!` | Escaped | Escaped |
//! | A block that is laid out already, such as a table | `print!`, `eprint!` | Kept | Escaped |
//! | Data, such as records | `DataOutput` | Kept | Escaped on a terminal, and kept in a pipe or a file |
//!
//! `format_lines!` lays out a block from sentences.
//!
//! All but data loses its [`secrets`]. A line whose purpose is to hand the user a credential needs `println_credential!`.

pub use administration::escaping;

use crate::output::{CliError, stdout_error};
use secrets::Syntax;
use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};

/// Like `format!`, but escapes the control characters and the line breaks of the values.
#[macro_export]
macro_rules! format_lines {
    ($template:literal $($values:tt)*) => {
        $crate::terminal::escaping::lines($template, ::std::format_args!($template $($values)*))
    };
}

/// Prints a sentence to standard output. No value can steer the terminal or add a line.
#[macro_export]
macro_rules! println {
    () => { $crate::terminal::write_or_exit("\n") };
    ($($arguments:tt)+) => { $crate::terminal::write_or_exit(&::std::format!("{}\n", $crate::format_lines!($($arguments)+))) };
}

/// Like `println!`, for a line with a credential that gregor has made for the user.
macro_rules! println_credential {
    ($($arguments:tt)+) => { $crate::terminal::write_exactly(&::std::format!("{}\n", $crate::format_lines!($($arguments)+))) };
}

/// Prints a sentence to standard error. No value can steer the terminal or add a line.
#[macro_export]
macro_rules! eprintln {
    () => { ::std::eprintln!() };
    ($($arguments:tt)+) => { ::std::eprintln!("{}", $crate::terminal::masked(&$crate::advice::with_connection($crate::format_lines!($($arguments)+)))) };
}

/// Prints a block of lines to standard output. No value can steer the terminal.
#[macro_export]
macro_rules! print {
    ($($arguments:tt)+) => { $crate::terminal::write_or_exit(&$crate::terminal::escaping::block(&::std::format!($($arguments)+))) };
}

/// Prints a block of lines to standard error. No value can steer the terminal.
#[macro_export]
macro_rules! eprint {
    ($($arguments:tt)+) => { ::std::eprint!("{}", $crate::terminal::masked(&$crate::terminal::escaping::block(&::std::format!($($arguments)+)))) };
}

/// Returns a text without its secrets.
pub fn masked(text: &str) -> String {
    secrets::mask(text, Syntax::Plain)
}

/// Writes text that is escaped already to standard output, without its secrets.
pub fn write_or_exit(text: &str) {
    write_exactly(&masked(text));
}

/// Writes lines of JSON to standard output, without their secrets.
pub fn write_json(lines: &str) {
    write_exactly(&secrets::mask(&escaping::json(lines), Syntax::Json));
}

/// Writes text that is escaped already to standard output. If that fails, the process exits: silently if the reader has
/// closed the pipe, as in `gregor sim list | head -1`, and otherwise with one line.
pub fn write_exactly(text: &str) {
    let Err(error) = io::stdout().lock().write_all(text.as_bytes()) else { return };
    let CliError { message, code } = stdout_error(error);
    if !message.is_empty() {
        writeln!(io::stderr(), "{}cannot write to standard output: {message}", protocol::wording::ERROR_PREFIX).ok();
    }
    std::process::exit(code.into())
}

/// Buffered standard output for data, which another program must get byte for byte.
pub(crate) struct DataOutput<W: Write = StdoutLock<'static>> {
    out: BufWriter<W>,
    is_terminal: bool,
}

impl DataOutput {
    pub(crate) fn lock() -> Self {
        let stdout = io::stdout().lock();
        Self { is_terminal: stdout.is_terminal(), out: BufWriter::new(stdout) }
    }

    /// Prints a text and flushes it.
    pub(crate) fn print(text: &str) -> Result<(), CliError> {
        let mut out = Self::lock();
        out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(stdout_error)
    }
}

impl<W: Write> Write for DataOutput<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.out.write(bytes);
        }
        for chunk in bytes.utf8_chunks() {
            write!(self.out, "{}{}", escaping::block(chunk.valid()), chunk.invalid().escape_ascii())?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_escaped_only_on_terminal() {
        let record = b"\xc3\xa9\x1b[2J\x9b\n";
        let written = |is_terminal| {
            let mut output = DataOutput { out: BufWriter::new(Vec::new()), is_terminal };
            output.write_all(record).unwrap();
            output.out.into_inner().unwrap()
        };
        assert_eq!(written(false), record);
        assert_eq!(written(true), "é\\u{1b}[2J\\x9b\n".as_bytes());
    }
}
