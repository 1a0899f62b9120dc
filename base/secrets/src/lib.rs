//! Keeps passwords and tokens out of terminals, logs and reports, which people upload and attach to bug reports.
//!
//! No feature masks its own messages. The code that reads an input lets this crate *remember* the secrets in it, and the
//! code that writes to a terminal or a file calls [`mask`]. The environment is always remembered.
//!
//! | A secret that | Is masked |
//! |---|---|
//! | Has an unmistakable form: `https://ann:SECRET@host`, `?token=SECRET`, `password="SECRET"` | Always |
//! | Is remembered, and could be an ordinary word or number, such as `admin` | Where it stands as a secret: `password=admin` |
//! | Is remembered, and could not | Everywhere |
//!
//! An ordinary word stays elsewhere, because it may be the name of a topic or a user. Its mask would break the programs
//! that read the output, and would give the password away.
//!
//! What a user's program prints is masked more eagerly, and as soon as it is captured, because a report wraps and
//! shortens it.

mod command;
mod masks;
mod spans;
mod syntax;
#[cfg(test)]
mod tests;

pub use command::{CommandSecret, hide_in_command, secrets_in_command};
pub use masks::Masks;
pub use spans::{REFERENCE_START, has_placeholder, is_secret_name, is_variable_name, password_spans, reference};
pub use syntax::Syntax;

use sha2::{Digest, Sha256};
use std::sync::{LazyLock, PoisonError, RwLock, RwLockReadGuard};

/// What stands in the place of a secret.
pub const HIDDEN: &str = "[hidden]";

/// The secrets that this process has read. The lock has no rank, because the log takes it under any other lock, and
/// nothing else is locked while it is held.
static REMEMBERED: LazyLock<RwLock<Masks>> = LazyLock::new(|| {
    let mut masks = Masks::default();
    for (name, value) in std::env::vars_os() {
        masks.add_inherited(&name.to_string_lossy(), &value.to_string_lossy());
    }
    RwLock::new(masks)
});

fn remembered() -> RwLockReadGuard<'static, Masks> {
    REMEMBERED.read().unwrap_or_else(PoisonError::into_inner)
}

/// Finds the secrets before it takes the lock, because the report of a panic needs that too.
fn remember(find: impl FnOnce(&mut Masks)) {
    let mut found = Masks::default();
    find(&mut found);
    REMEMBERED.write().unwrap_or_else(PoisonError::into_inner).extend(found);
}

/// Remembers the value of a property if it is a credential, and otherwise the passwords in it.
pub fn remember_setting(name: &str, value: &str) {
    remember(|masks| masks.add_setting(name, value));
}

/// Remembers the passwords in the text of a file, which need not be valid.
pub fn remember_file(text: &str) {
    remember(|masks| masks.add_file(text));
}

/// Remembers the passwords in a command line.
pub fn remember_command(words: &[String]) {
    remember(|masks| masks.add_command(words));
}

/// Remembers the value behind a [`reference()`], which takes its place in what a user's program prints.
pub fn remember_variable(name: &str, value: &str) {
    remember(|masks| masks.add_variable(name, value));
}

/// Masks the secrets in output that is about to be written. The text stays valid in its syntax.
pub fn mask(text: &str, syntax: Syntax) -> String {
    remembered().hide(text, syntax)
}

/// Masks what a user's program has printed for people to read.
pub fn mask_program_log(text: &str) -> String {
    remembered().hide_in_log(text)
}

/// Masks what a user's program has printed or sent, and what is then searched for ids.
pub fn mask_program_data(text: &str) -> String {
    remembered().hide_in_data(text)
}

/// Masks only the secrets that have an unmistakable form, so the result is the same in every process.
pub fn without_credentials(text: &str) -> String {
    Masks::default().hide(text, Syntax::Plain)
}

/// Returns four hex digits that show whether a text with secrets has changed. A longer hash would confirm a guess at
/// them, but this one fits every 65,536th text.
pub fn fingerprint(text: &str) -> String {
    let digest = Sha256::digest(text);
    format!("{:02x}{:02x}", digest[0], digest[1])
}
