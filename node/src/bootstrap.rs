//! The files that hold what `storage format` says about a new cluster, until the first controller becomes active: its
//! users (`--add-scram`, KIP-900), features and voters.

use crate::{NodeError, format_options::ClusterFormat};
use base64::{Engine, prelude::BASE64_STANDARD};
use collections::SortedMap;
use controller::IDENTITY_FILE;
use metadata::record::Record;
use protocol::security::{SCRAM_ITERATIONS, ScramMechanism};
use runtime::disk::Disk;
use security::sasl::scram;
use std::{io, path::Path};

/// The subdirectory of the metadata directory that holds the metadata log.
pub(super) const METADATA_LOG: &str = "__cluster_metadata-0";
/// The file in the metadata directory. Each line is one metadata record in Base64.
const FILE: &str = "bootstrap.users";
/// The file beside it that has the features and the voters, unless both are the defaults.
const FORMAT_FILE: &str = "bootstrap.properties";

/// Parses `SCRAM-SHA-256=[name=alice,password=secret]`, or the form with `salt`, `saltedpassword` and `iterations`
/// (`ScramParser`). An error never quotes the text.
pub(super) fn parse_user(text: &str) -> Result<Record, NodeError> {
    let invalid = NodeError::InvalidUser;
    let (mechanism, list) = text.split_once('=').ok_or_else(|| invalid("has no mechanism"))?;
    let mechanism = ScramMechanism::from_name(mechanism.trim()).ok_or_else(|| invalid("has an unknown mechanism"))?;
    let list = list
        .trim()
        .strip_prefix('[')
        .and_then(|list| list.strip_suffix(']'))
        .ok_or_else(|| invalid("has no brackets"))?;
    let pairs =
        list.split(',').map(|pair| pair.split_once('=').map(|(key, value)| (key.trim(), value.trim_matches('"'))));
    let mut values =
        pairs.collect::<Option<SortedMap<_, _>>>().ok_or_else(|| invalid("has an entry without a value"))?;
    let user = values.remove("name").filter(|name| !name.is_empty()).ok_or_else(|| invalid("has no name"))?;
    let iterations = values.remove("iterations").map_or(Some(*SCRAM_ITERATIONS.start()), |count| count.parse().ok());
    let iterations = iterations.filter(|count| SCRAM_ITERATIONS.contains(count));
    let iterations = iterations.ok_or_else(|| invalid("needs between 4096 and 16384 iterations"))?;
    let password = values.remove("password");
    let mut decode = |key| values.remove(key).map(|text| BASE64_STANDARD.decode(text)).transpose();
    let not_base64 = |_| invalid("has a salt or a salted password that is not Base64");
    let (salt, salted) =
        match (password, decode("salt").map_err(not_base64)?, decode("saltedpassword").map_err(not_base64)?) {
            (Some(password), salt, None) => {
                let salt = salt.unwrap_or_else(|| scram::random_text().into_bytes());
                let salted = scram::salted_password(mechanism, password, &salt, iterations);
                (salt, salted)
            }
            (None, Some(salt), Some(salted)) if salted.len() == scram::key_bytes(mechanism) => (salt, salted),
            _ => return Err(invalid("needs a password, or a salt and a salted password")),
        };
    if !values.is_empty() {
        return Err(invalid("has an unknown entry"));
    }
    let credential = Some(scram::credential(mechanism, &salted, &salt, iterations));
    Ok(Record::UserScramCredential { user: user.to_owned(), mechanism, credential })
}

/// Writes the users. The caller then writes `meta.properties`, which syncs the directory.
pub(super) async fn write(disk: &Disk, users: &[Record]) -> Result<(), NodeError> {
    let text: String = users.iter().map(|user| BASE64_STANDARD.encode(user.encode()) + "\n").collect();
    let written = disk.write_private(FILE, text.as_bytes()).await;
    written.map_err(|source| NodeError::Io { path: Path::new(&disk.root()).join(FILE), source })
}

/// Writes the features and the voters. A format that was interrupted may have left others.
pub(super) async fn write_format(disk: &Disk, format: &ClusterFormat) -> Result<(), NodeError> {
    if *format == ClusterFormat::default() && !disk.exists(FORMAT_FILE) {
        return Ok(());
    }
    let written = disk.write_atomically(FORMAT_FILE, format.encode().as_bytes()).await;
    written.map_err(|source| NodeError::Io { path: Path::new(&disk.root()).join(FORMAT_FILE), source })
}

/// Deletes the identity that a directory had before it lost its `meta.properties`. A metadata log brings back its quorum.
pub(super) fn forget_quorum(disk: &Disk) -> Result<(), NodeError> {
    let removed = if disk.exists(IDENTITY_FILE) { disk.remove_file(IDENTITY_FILE) } else { Ok(()) };
    removed.map_err(|source| NodeError::Io { path: Path::new(&disk.root()).join(IDENTITY_FILE), source })
}

/// Returns what [`write_format`] stored.
pub(super) fn read_format(disk: &Disk) -> Result<ClusterFormat, NodeError> {
    let format = ClusterFormat::decode(&read_text(disk, FORMAT_FILE)?);
    format.ok_or_else(|| NodeError::CorruptBootstrapFile(Path::new(&disk.root()).join(FORMAT_FILE)))
}

/// A missing file is empty.
fn read_text(disk: &Disk, file: &str) -> Result<String, NodeError> {
    match disk.read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(source) => Err(NodeError::Io { path: Path::new(&disk.root()).join(file), source }),
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
    }
}

/// Makes the metadata log private to its owner, because it holds SCRAM credentials and the cluster secret.
pub(super) fn protect_log(disk: &Disk) {
    if let Err(error) = disk.make_directory_private(METADATA_LOG) {
        tracing::warn!(directory = disk.root(), %error, "cannot restrict the permissions of the metadata log");
    }
}

/// Returns the users that [`write()`] stored, if any.
pub(super) fn read(disk: &Disk) -> Result<Vec<Record>, NodeError> {
    let path = Path::new(&disk.root()).join(FILE);
    let text = read_text(disk, FILE)?;
    let record = |line| Record::decode(&BASE64_STANDARD.decode(line).ok()?).ok();
    let users = text.lines().map(|line| record(line).filter(|it| matches!(it, Record::UserScramCredential { .. })));
    users.collect::<Option<_>>().ok_or(NodeError::CorruptBootstrapFile(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The salt and the salted password are those of Kafka's `ScramParserTest`.
    #[test]
    fn password_and_salted_password_give_same_credential() {
        let salt = r#"salt="MWx2NHBkbnc0ZndxN25vdGN4bTB5eTFrN3E=""#;
        let salted = r#"saltedpassword="mT0yyUUxnlJaC99HXgRTSYlbuqa4FSGtJCJfTMvjYCE=""#;
        let one = parse_user(&format!("SCRAM-SHA-256=[name=alice,{salt},password=alice,iterations=8192]"));
        let other = parse_user(&format!("SCRAM-SHA-256=[name=alice,{salt},{salted},iterations=8192]"));
        assert_eq!(one.unwrap(), other.unwrap());
    }

    #[test]
    fn invalid_user_is_rejected_without_quoting_password() {
        for list in
            ["password=hunter2", "name=a", "name=a,password=hunter2,iterations=1", "name=a,password=b,hunter2=c"]
        {
            let message = parse_user(&format!("SCRAM-SHA-512=[{list}]")).unwrap_err().to_string();
            assert!(message.starts_with("--add-scram") && !message.contains("hunter2"), "{message}");
        }
    }
}
