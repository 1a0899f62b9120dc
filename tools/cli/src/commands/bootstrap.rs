//! The options that select the cluster of a command, and the forms in which its addresses may be written.

mod choice;

pub use choice::Intent;

use super::profile;
use crate::{
    client_config,
    help::CONNECTION_OPTIONS,
    logging::announce,
    output::CliError,
    properties,
    session::{AddressOrigin, ClusterTarget, Session},
};
use administration::schema_registry::RegistryClient;
use choice::{KAFKA_VARIABLE, NamedServers, OWN_VARIABLE, ProjectCluster, ServerSource, is_among};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use client::{ConnectionOptions, cluster::ClusterOptions};
use metadata::config::duration;
use std::{
    net::Ipv6Addr,
    path::{Path, PathBuf},
    time::Duration,
};
use supervisor::{ClusterDirectory, DATA_DIRECTORY, DEFAULT_BASE_PORT, DIRECTORY_VARIABLE, LocalCluster, PortHolder};

/// The development server listens here. An address without a host or a port gets the missing part.
const DEFAULT_HOST: &str = "localhost";
const DEFAULT_PORT: &str = "9092";

// Not a doc comment, which clap would show as the description of each command that has these options.
#[derive(clap::Args)]
#[allow(missing_docs, reason = "see above")]
pub struct BootstrapArgs {
    /// Bootstrap servers (default: --command-config, the local cluster in the directory GREGOR_CLUSTER_DIR,
    /// GREGOR_COMMAND_CONFIG, KAFKA_BOOTSTRAP_SERVERS, the current profile, the cluster in gregor-data/cluster here or
    /// above, localhost:9092)
    #[arg(long, short, env = OWN_VARIABLE, value_name = "HOST:PORT,..", global = true)]
    #[arg(visible_alias = "bootstrap-server", alias = "bootstrap-servers", help_heading = CONNECTION_OPTIONS)]
    pub(super) bootstrap: Option<String>,
    /// Connect with this profile of `gregor profile`, whatever the environment names
    #[arg(long, value_name = "NAME", global = true, help_heading = CONNECTION_OPTIONS)]
    profile: Option<String>,
    /// Properties file of a Kafka client, with security.protocol and the ssl.* and sasl.* keys
    /// (default: GREGOR_COMMAND_CONFIG, or the file of the current profile or the local cluster)
    #[arg(long, value_name = "FILE", global = true, help_heading = CONNECTION_OPTIONS)]
    pub(super) command_config: Option<PathBuf>,
    /// Keep trying for this long, such as 30s, instead of failing when the cluster is down or the topic is missing
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, global = true)]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    wait: Option<Duration>,
}

impl BootstrapArgs {
    /// Returns the options of a command line that has none of them.
    pub(super) fn from_environment() -> Self {
        let bootstrap = std::env::var(OWN_VARIABLE).ok().filter(|servers| !servers.is_empty());
        Self { bootstrap, profile: None, command_config: None, wait: None }
    }

    /// Returns whether an option or `GREGOR_BOOTSTRAP` names a cluster.
    pub fn names_cluster(&self) -> bool {
        self.bootstrap.is_some() || self.profile.is_some() || self.command_config.is_some()
    }

    /// Returns whether `--bootstrap` or `--profile` is on the command line.
    pub(super) fn has_cluster_option(&self) -> bool {
        self.profile.is_some() || self.has_bootstrap_option()
    }

    /// The parsed option does not distinguish the command line from `GREGOR_BOOTSTRAP`.
    fn has_bootstrap_option(&self) -> bool {
        let is_bootstrap = |argument: &[u8]| argument.starts_with(b"--bootstrap") || argument.starts_with(b"-b");
        self.bootstrap.is_some()
            && (self.bootstrap != std::env::var(OWN_VARIABLE).ok()
                || std::env::args_os().skip(1).any(|argument| is_bootstrap(argument.as_encoded_bytes())))
    }

    /// Connects to the cluster that [`Self::target`] selects.
    ///
    /// # Errors
    /// The options are invalid, or no bootstrap server responds.
    pub async fn connect(&self, intent: Intent) -> Result<Session, CliError> {
        Box::pin(Session::connect(self.target(intent)?)).await
    }

    /// Selects the cluster, and names it on standard error if the user may expect another. No connection is opened yet.
    ///
    /// The bootstrap servers come from `--profile`, `--bootstrap` or its variable, the file of `--command-config`, the
    /// directory in the environment, the rest of the environment, the current profile, the project's local cluster or
    /// the default, in that order. A file that the command line does not name applies only together with its servers,
    /// so that its password is never sent to another cluster.
    ///
    /// # Errors
    /// An address is invalid. The profiles or the client's properties cannot be read, or are invalid. It is unclear
    /// which cluster to change, or whether the profile's file or the environment's applies. The environment's file is
    /// for other servers, or its directory has no cluster. The local cluster that would be used belongs to another user.
    pub fn target(&self, intent: Intent) -> Result<ClusterTarget, CliError> {
        // A command that names its servers needs no local cluster, so this is not an error yet.
        let local = ClusterDirectory::find(None).and_then(|directory| {
            match names_folder() || LocalCluster::exists(&directory.path) {
                true => LocalCluster::open(&directory.existing()?).map(Some),
                false => Ok(None),
            }
        });
        let named = match self.named_servers()? {
            Some(named) => Some(named),
            None => self.current_profile()?,
        };
        let Some((named, file)) = named else { return self.unnamed_target(local?) };

        let local = local.ok().flatten();
        let project = project_cluster(local.as_ref());
        if let Some(notice) = named.admit(intent, project.as_ref())? {
            announce(tracing::Level::INFO, &notice);
        }
        if let Some(options) = named.options_to_repeat(self.command_config.as_deref(), project.as_ref()) {
            crate::advice::repeat_connection(options);
        }
        let local = local.filter(|local| named.servers.iter().any(|server| is_among(server, &local.bootstrap())));
        let options = client_options(named.servers, file.as_deref())?;
        Ok(ClusterTarget { options, client_file: file, origin: named.source.origin(), local, wait: self.wait })
    }

    /// Selects the local cluster, or else the default address.
    fn unnamed_target(&self, local: Option<LocalCluster>) -> Result<ClusterTarget, CliError> {
        let mut file = self.command_config.clone();
        let mut inherited = self.inherited_file();
        let default = default_address();
        let (servers, origin, local) = match local {
            Some(local) if names_folder() || local.is_running() || !is_among(&default, &local.bootstrap()) => {
                if is_for_other_servers(inherited.as_deref(), &local.bootstrap())? {
                    inherited = None;
                }
                file = file.or(inherited.take()).or(local.security().client_file());
                (local.bootstrap(), AddressOrigin::Directory, Some(local))
            }
            // The development server may have taken over the port of a stopped cluster.
            stopped => (vec![default], AddressOrigin::Default, stopped),
        };
        let file = file.or(inherited);
        let options = client_options(servers, file.as_deref())?;
        Ok(ClusterTarget { options, client_file: file, origin, local, wait: self.wait })
    }

    /// Selects a local cluster that the command names by its directory. Of the options, only `--wait` applies.
    ///
    /// # Errors
    /// The directory has no cluster, or its credentials cannot be read.
    pub fn local_target(&self, folder: &Path) -> Result<ClusterTarget, CliError> {
        let mut target = ClusterTarget { wait: self.wait, ..ClusterTarget::local(&LocalCluster::open(folder)?)? };
        // The proxy exempts the supervisor's client id from the injected faults.
        target.options.connection.client_id = ConnectionOptions::default().client_id;
        Ok(target)
    }

    /// Checks that the servers that the options or the environment name, if any, are those of a local cluster.
    ///
    /// # Errors
    /// An address is invalid, or is not a broker of the cluster in the directory.
    pub fn require_local(&self, folder: &Path) -> Result<(), CliError> {
        let Some((named, _)) = self.named_servers()? else { return Ok(()) };
        let own = if LocalCluster::exists(folder) { LocalCluster::open(folder)?.bootstrap() } else { Vec::new() };
        match named.servers.iter().find(|server| !is_among(server, &own)) {
            None => Ok(()),
            Some(other) => Err(CliError::usage(format!(
                "{other} is not a broker of the local cluster in {}, to which --dir and the faults apply{}",
                folder.display(),
                named.source.origin().remark()
            ))),
        }
    }

    /// Returns the servers that the command line, the client's properties or the environment name.
    fn named_servers(&self) -> Result<Option<ServersAndFile>, CliError> {
        if let Some(name) = &self.profile {
            if self.has_bootstrap_option() {
                return Err(CliError::usage(
                    "--profile and --bootstrap both select a cluster: specify only one of them",
                ));
            }
            return self.with_profile(profile::existing(name)?, ServerSource::ProfileOption(name.clone())).map(Some);
        }

        let inherited = self.inherited_file();
        let source =
            if self.has_bootstrap_option() { ServerSource::BootstrapOption } else { ServerSource::OwnVariable };
        let mut candidates = vec![
            (self.bootstrap.clone(), source),
            (servers_in(self.command_config.as_deref())?, ServerSource::FileOption),
        ];
        if !names_folder() {
            if let Some(file) = &inherited {
                candidates.push((servers_in(Some(file))?, ServerSource::InheritedFile(file.clone())));
            }
            candidates.push((std::env::var(KAFKA_VARIABLE).ok(), ServerSource::KafkaVariable));
        }
        let mut set = candidates.into_iter().filter_map(|(text, source)| Some((text?, source)));
        // An empty `-b "$SERVERS"` must not select another cluster.
        let first = set.find(|(text, source)| *source == ServerSource::BootstrapOption || !text.trim().is_empty());
        let Some((text, source)) = first else { return Ok(None) };

        let servers = parse_servers(&text, source.origin())?;
        if is_for_other_servers(inherited.as_deref(), &servers)? {
            return Err(CliError::usage(format!(
                "{} names a file for other servers than {}: unset the variable, or give --command-config",
                client_config::FILE_VARIABLE,
                servers.join(",")
            )));
        }
        Ok(Some((NamedServers { servers, source }, self.command_config.clone().or(inherited))))
    }

    /// Returns the servers of the current profile, unless the environment names a local cluster.
    fn current_profile(&self) -> Result<Option<ServersAndFile>, CliError> {
        if names_folder() {
            return Ok(None);
        }
        let Some((name, entry)) = profile::current()? else { return Ok(None) };
        if self.inherited_file().is_some() {
            return Err(CliError::new(format!(
                "{} names a file without bootstrap.servers, and a profile is current: unset the variable, or give \
                 --bootstrap or --command-config",
                client_config::FILE_VARIABLE
            )));
        }
        self.with_profile(entry, ServerSource::CurrentProfile(name)).map(Some)
    }

    fn with_profile(&self, entry: profile::ProfileEntry, source: ServerSource) -> Result<ServersAndFile, CliError> {
        let servers = parse_servers(&entry.bootstrap, source.origin())?;
        Ok((NamedServers { servers, source }, self.command_config.clone().or(entry.command_config)))
    }

    /// Returns the client's properties that the environment names, unless the command line names others.
    fn inherited_file(&self) -> Option<PathBuf> {
        let path = std::env::var_os(client_config::FILE_VARIABLE).filter(|path| !path.is_empty());
        path.map(PathBuf::from).filter(|_| self.command_config.is_none())
    }
}

/// Bootstrap servers, and the client's properties that go with them.
type ServersAndFile = (NamedServers, Option<PathBuf>);

fn default_address() -> String {
    format!("{DEFAULT_HOST}:{DEFAULT_PORT}")
}

/// Returns whether the environment names the directory of a local cluster.
fn names_folder() -> bool {
    std::env::var_os(DIRECTORY_VARIABLE).is_some_and(|path| !path.is_empty())
}

/// Returns the local cluster if it runs, or else the development server if it runs in the working directory or above.
fn project_cluster(local: Option<&LocalCluster>) -> Option<ProjectCluster> {
    if let Some(local) = local.filter(|local| local.is_running()) {
        return Some(ProjectCluster { servers: local.bootstrap(), folder: Some(local.folder().to_owned()) });
    }

    let current = std::env::current_dir().ok()?;
    // The search among the processes is slow, and outside a project it finds nothing.
    let project = current.ancestors().find(|project| project.join(DATA_DIRECTORY).is_dir())?;
    let PortHolder::DevelopmentServer { directory, .. } = PortHolder::find(DEFAULT_BASE_PORT)? else { return None };
    (directory == project).then(|| ProjectCluster { servers: vec![default_address()], folder: None })
}

/// Returns the advice for a user who has given the `--dir` of `gregor cluster` to a command that has
/// [`BootstrapArgs`] instead; `None` if `gregor` has refused its arguments for another reason.
pub(super) fn explain_dir_option(gregor: &clap::Command, error: &clap::Error) -> Option<CliError> {
    let is_dir = matches!(error.get(ContextKind::InvalidArg), Some(ContextValue::String(option)) if option == "--dir");
    if error.kind() != ErrorKind::UnknownArgument || !is_dir {
        return None;
    }
    let command = std::env::args_os().skip(1).find_map(|word| gregor.find_subcommand(word))?;
    let connects = command.get_arguments().any(|argument| argument.get_long() == Some("bootstrap"));
    connects.then(|| {
        CliError::usage(format!(
            "`gregor {}` has no --dir: name the cluster's directory with `export {DIRECTORY_VARIABLE}=DIR`",
            command.get_name()
        ))
    })
}

/// Returns the `bootstrap.servers` of a client's properties, unless they are missing or empty.
pub(super) fn servers_in(file: Option<&Path>) -> Result<Option<String>, CliError> {
    let properties = client_config::read(file, &[])?;
    let last = properties.into_iter().rfind(|(key, _)| key == "bootstrap.servers");
    Ok(last.map(|(_, servers)| servers).filter(|servers| !servers.trim().is_empty()))
}

/// Returns whether a client's properties have bootstrap servers, and none of them is among `servers`.
fn is_for_other_servers(file: Option<&Path>, servers: &[String]) -> Result<bool, CliError> {
    let Some(text) = servers_in(file)? else { return Ok(false) };
    let own = parse_addresses(&text).unwrap_or_default();
    Ok(!servers.iter().any(|server| is_among(server, &own)))
}

fn parse_servers(text: &str, origin: AddressOrigin) -> Result<Vec<String>, CliError> {
    parse_addresses(text).map_err(|reason| CliError::usage(format!("{reason}{}", origin.remark())))
}

pub(super) fn client_options(servers: Vec<String>, file: Option<&Path>) -> Result<ClusterOptions, CliError> {
    let properties = client_config::read(file, &[])?;
    let unused = properties.iter().filter(|(key, _)| !client_config::is_connection_key(key));
    let unused = unused.filter(|(key, value)| !RegistryClient::uses_property(key, value));
    for (key, _) in unused {
        client_config::warn_without_effect(key);
    }
    client_config::cluster_options(servers, &properties)
}

/// Converts a comma-separated list of addresses to the form `host:port`.
///
/// # Errors
/// The list is empty, or an address is invalid.
pub fn parse_addresses(text: &str) -> Result<Vec<String>, String> {
    let addresses: Vec<String> = properties::split_list(text).map(parse_address).collect::<Result<_, _>>()?;
    if addresses.is_empty() { Err("the list of bootstrap servers is empty".to_owned()) } else { Ok(addresses) }
}

/// As in Kafka's clients, a listener's name before the host has no effect: `security.protocol` selects TLS and SASL.
fn parse_address(text: &str) -> Result<String, String> {
    if text.contains('@') {
        return Err("a bootstrap address cannot contain a user: give credentials with --command-config".to_owned());
    }
    let invalid = |reason| Err(format!("invalid bootstrap address '{text}': {reason}"));
    let (scheme, address) = text.split_once("://").unwrap_or(("", text));
    if ["http", "https"].contains(&scheme) {
        return invalid("Kafka's protocol is not HTTP: write the HOST:PORT of a broker's listener");
    }
    let address = address.trim_end_matches('/');
    let is_ipv6 = |host: &str| host.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok();
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !is_ipv6(address) => (host, port),
        None if address.bytes().all(|byte| byte.is_ascii_digit()) => ("", address),
        Some(_) | None => (address, DEFAULT_PORT),
    };
    let Ok(port @ 1..) = port.parse::<u16>() else { return invalid("the port must be a number from 1 to 65535") };
    match host {
        "" => Ok(format!("{DEFAULT_HOST}:{port}")),
        _ if is_ipv6(host) => Ok(format!("[{}]:{port}", host.trim_matches(['[', ']']))),
        _ if host.chars().all(|symbol| symbol.is_alphanumeric() || "-._".contains(symbol)) => {
            Ok(format!("{host}:{port}"))
        }
        _ => invalid("write HOST:PORT, and separate addresses with commas"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_gets_default_host_and_port_and_loses_listener_name() {
        for (text, expected) in [
            (" a:1,, b:2 ", "a:1,b:2"),
            ("localhost", "localhost:9092"),
            ("PLAINTEXT://localhost:19092,SASL_SSL://kafka_1.example/", "localhost:19092,kafka_1.example:9092"),
            ("19092,:19092,PLAINTEXT://:1", "localhost:19092,localhost:19092,localhost:1"),
            ("10.0.0.1", "10.0.0.1:9092"),
            ("::1,[::1],[::1]:1", "[::1]:9092,[::1]:9092,[::1]:1"),
        ] {
            assert_eq!(parse_addresses(text).map(|addresses| addresses.join(",")).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn invalid_address_is_rejected_with_reason_and_without_password() {
        for (text, reason) in [
            (",", "is empty"),
            ("a:0", "the port must be"),
            ("a:", "the port must be"),
            ("a:99999", "the port must be"),
            ("a:1 b:2", "separate addresses with commas"),
            ("http://localhost:9092", "not HTTP"),
            ("kafka://alice:secret@a:1", "--command-config"),
        ] {
            let message = parse_addresses(text).unwrap_err();
            assert!(message.contains(reason) && !message.contains("secret"), "{text}: {message}");
        }
    }
}
