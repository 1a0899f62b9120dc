//! Pure. Whether a command may use the cluster that the settings select, and what it says about that cluster.
//!
//! A user who works in a project with a running local cluster may have forgotten a profile or a variable that names
//! another one. Neither cluster is then a safe guess for a change.

use crate::{client_config::FILE_VARIABLE, output::CliError};
use administration::{
    health::{AddressOrigin, is_same_address, loopback_port},
    shell::{option, quote_path},
};
use std::path::{Path, PathBuf};
use supervisor::DIRECTORY_VARIABLE;

pub(super) const OWN_VARIABLE: &str = "GREGOR_BOOTSTRAP";
/// The environment variable from which Kafka clients conventionally take their bootstrap servers.
pub(super) const KAFKA_VARIABLE: &str = "KAFKA_BOOTSTRAP_SERVERS";

/// What a command does with its cluster. No command gets a cluster without stating it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// It only reads, or prints a plan.
    Read,
    /// It may change something, which includes writing records and joining a group.
    Change,
    /// It only takes the connection settings, for a server that is beyond doubt: one that an option names, or its own.
    Settings,
}

impl Intent {
    /// Returns the intent of a command that only reads unless `changes` holds, such as one with `--execute`.
    pub(crate) fn change_if(changes: bool) -> Self {
        if changes { Self::Change } else { Self::Read }
    }
}

/// What names the bootstrap servers of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ServerSource {
    BootstrapOption,
    ProfileOption(String),
    /// The file of `--command-config`.
    FileOption,
    OwnVariable,
    /// The file of `GREGOR_COMMAND_CONFIG`.
    InheritedFile(PathBuf),
    KafkaVariable,
    CurrentProfile(String),
}

/// Bootstrap servers that an option or a setting names.
pub(super) struct NamedServers {
    pub(super) servers: Vec<String>,
    pub(super) source: ServerSource,
}

/// The running cluster of the project in which the user works.
pub(super) struct ProjectCluster {
    pub(super) servers: Vec<String>,
    /// `None` for the development server.
    pub(super) folder: Option<PathBuf>,
}

impl ServerSource {
    pub(super) fn origin(&self) -> AddressOrigin {
        match self {
            Self::BootstrapOption => AddressOrigin::CommandLine,
            Self::ProfileOption(_) => AddressOrigin::Setting("the profile"),
            Self::FileOption | Self::InheritedFile(_) => AddressOrigin::Setting("the client's properties file"),
            Self::OwnVariable => AddressOrigin::Setting(OWN_VARIABLE),
            Self::KafkaVariable => AddressOrigin::Setting(KAFKA_VARIABLE),
            Self::CurrentProfile(_) => AddressOrigin::Setting("the current profile"),
        }
    }

    fn name(&self) -> String {
        match self {
            Self::BootstrapOption => "--bootstrap".to_owned(),
            Self::ProfileOption(name) => format!("the profile {name}"),
            Self::FileOption => "the file of --command-config".to_owned(),
            Self::OwnVariable => OWN_VARIABLE.to_owned(),
            Self::InheritedFile(_) => format!("the file of {FILE_VARIABLE}"),
            Self::KafkaVariable => KAFKA_VARIABLE.to_owned(),
            Self::CurrentProfile(name) => format!("the current profile {name}"),
        }
    }
}

impl NamedServers {
    /// Returns what the command says on standard error before it uses these servers.
    ///
    /// # Errors
    /// The command changes something, and it is unclear which cluster the user means.
    pub(super) fn admit(&self, intent: Intent, project: Option<&ProjectCluster>) -> Result<Option<String>, CliError> {
        if project.is_some_and(|project| self.servers.iter().all(|server| is_among(server, &project.servers))) {
            return Ok(None);
        }

        let cluster = format!("the cluster at {}, which {} names", self.servers.join(","), self.source.name());
        match (intent, project.zip(self.ways_to_choose())) {
            (Intent::Settings, _) | (Intent::Read, None) => Ok(None),
            (Intent::Read, Some(_)) => Ok(Some(format!("reading {cluster}, and not the local one"))),
            (Intent::Change, None) if project.is_none() && self.is_given_as_local() => Ok(None),
            (Intent::Change, None) => Ok(Some(format!("changes go to {cluster}"))),
            (Intent::Change, Some((project, (confirmation, removal)))) => Err(CliError::usage(format!(
                "nothing was changed, because you may mean the running local cluster or {cluster}. For the local one, \
                 {}, or run `{removal}` for good. For the other one, add `{confirmation}`, or stop the local one",
                project.way_to_choose()
            ))),
        }
    }

    /// Returns the options of the command line without which a further command would reach another cluster.
    pub(super) fn options_to_repeat(&self, file: Option<&Path>, project: Option<&ProjectCluster>) -> Option<String> {
        let servers = match &self.source {
            ServerSource::ProfileOption(name) => Some(option("--profile", name)),
            ServerSource::BootstrapOption if project.is_some() || !self.is_given_as_local() => {
                Some(option("--bootstrap", &self.servers.join(",")))
            }
            ServerSource::FileOption => None,
            _ => return None,
        };
        let file = file.map(|file| option("--command-config", &file.to_string_lossy()));
        Some(Vec::from_iter(servers.into_iter().chain(file)).join(" "))
    }

    /// For a setting that the user may have forgotten, returns the option that confirms it and the command that removes
    /// it. The other sources always decide.
    fn ways_to_choose(&self) -> Option<(String, String)> {
        match &self.source {
            ServerSource::BootstrapOption
            | ServerSource::ProfileOption(_)
            | ServerSource::FileOption
            | ServerSource::OwnVariable => None,
            ServerSource::InheritedFile(file) => {
                Some((option("--command-config", &file.to_string_lossy()), format!("unset {FILE_VARIABLE}")))
            }
            ServerSource::KafkaVariable => {
                Some((option("--bootstrap", &self.servers.join(",")), format!("unset {KAFKA_VARIABLE}")))
            }
            ServerSource::CurrentProfile(name) => {
                Some((option("--profile", name), "gregor profile use --none".to_owned()))
            }
        }
    }

    /// Returns whether the user has written addresses of this host, as the test libraries do for their clusters.
    fn is_given_as_local(&self) -> bool {
        matches!(self.source, ServerSource::BootstrapOption | ServerSource::OwnVariable)
            && self.servers.iter().all(|server| loopback_port(server).is_some())
    }
}

impl ProjectCluster {
    fn way_to_choose(&self) -> String {
        match &self.folder {
            // Unlike its address, the directory also selects the cluster's credentials.
            Some(folder) => format!("put `{DIRECTORY_VARIABLE}={}` before the command", quote_path(folder)),
            None => format!("add `{}`", option("--bootstrap", &self.servers.join(","))),
        }
    }
}

pub(super) fn is_among(address: &str, servers: &[String]) -> bool {
    servers.iter().any(|server| is_same_address(server, address))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(source: ServerSource, servers: &str, intent: Intent, has_project: bool) -> Result<Option<String>, String> {
        let project = ProjectCluster { servers: vec!["localhost:9092".into()], folder: Some("/my shop".into()) };
        let named = NamedServers { servers: servers.split(',').map(Into::into).collect(), source };
        named.admit(intent, has_project.then_some(&project)).map_err(|refusal| refusal.message)
    }

    #[test]
    fn forgettable_setting_refuses_change_and_names_read_while_local_cluster_runs() {
        for (source, confirmation) in [
            (ServerSource::CurrentProfile("-a b".into()), "`--profile='-a b'`"),
            (ServerSource::KafkaVariable, "`--bootstrap kafka:1`"),
            (ServerSource::InheritedFile("prod".into()), "`--command-config prod`"),
        ] {
            let refusal = admit(source.clone(), "kafka:1", Intent::Change, true).unwrap_err();
            assert!(refusal.contains(confirmation) && refusal.contains("`GREGOR_CLUSTER_DIR='/my shop'`"), "{refusal}");
            let notice = admit(source.clone(), "kafka:1", Intent::Read, true).unwrap().unwrap();
            assert!(notice.starts_with("reading the cluster at kafka:1, which "), "{notice}");

            assert_eq!(admit(source.clone(), "kafka:1", Intent::Read, false), Ok(None));
            assert_eq!(admit(source.clone(), "127.0.0.1:9092", Intent::Change, true), Ok(None));
            admit(source, "localhost:9092,kafka:1", Intent::Change, true).unwrap_err();
        }
    }

    #[test]
    fn change_names_cluster_unless_it_is_local() {
        let change = |source, servers, has_project| admit(source, servers, Intent::Change, has_project).unwrap();
        let notice = change(ServerSource::CurrentProfile("prod".into()), "localhost:1", false);
        assert_eq!(notice.unwrap(), "changes go to the cluster at localhost:1, which the current profile prod names");
        for source in [ServerSource::BootstrapOption, ServerSource::OwnVariable] {
            assert!(change(source.clone(), "kafka:1", false).is_some());
            assert!(change(source.clone(), "localhost:1", true).is_some());
            assert_eq!(change(source, "localhost:1", false), None);
        }
    }
}
