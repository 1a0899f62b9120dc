//! Says which local cluster or development server has a port that is in use, and how to stop it.
//!
//! No file lists the clusters of a host, and the systems have no common way to find the process of a socket. But the
//! command line of a node names its cluster's directory, which has the ports. A wrong answer would make the user stop
//! the wrong thing, so a port that a process only prefers, such as that of the development server's console, has no
//! holder. Neither has a port of another user, whose command lines and files cannot be trusted.

use crate::{
    DATA_DIRECTORY, LocalCluster, SupervisorError,
    identity::{self, ClusterRole},
    ports::{self, DEVELOPMENT_PORTS},
};
use administration::shell::quote_path;
use std::{
    ffi::OsString,
    fmt, io,
    path::{Path, PathBuf},
};
use sysinfo::{Process, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, UpdateKind};

/// The programs that run the development server.
const PROGRAMS: [&str; 2] = ["gregor", "gregor-sim"];

/// A server of this user that listens on a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortHolder {
    /// The cluster of `gregor cluster start` in this directory.
    Cluster(PathBuf),
    /// The cluster of `gregor test` or `gregor cluster run` in this directory.
    TestRun(PathBuf),
    /// `gregor` without a command.
    DevelopmentServer {
        /// Its working directory.
        directory: PathBuf,
        /// Its process id.
        pid: u32,
        /// Whether Ctrl-Z has suspended it.
        is_suspended: bool,
    },
}

impl PortHolder {
    /// Returns the holder of a port; `None` if the port is free, or another program has it. Reads all processes.
    pub fn find(port: u16) -> Option<Self> {
        Self::find_all(port).into_iter().next()
    }

    /// Like [`Self::find`], but never the cluster in `folder`, whose node may be about to fail on that port.
    pub(crate) fn find_other(port: u16, folder: &Path) -> Option<Self> {
        let is_own = |holder: &Self| matches!(holder, Self::Cluster(path) | Self::TestRun(path) if path == folder);
        Self::find_all(port).into_iter().find(|holder| !is_own(holder))
    }

    fn find_all(port: u16) -> Vec<Self> {
        let details = ProcessRefreshKind::nothing();
        let details = details.with_cmd(UpdateKind::Always).with_cwd(UpdateKind::Always).with_user(UpdateKind::Always);
        let system = crate::processes_with(ProcessesToUpdate::All, details);

        let candidates = system.processes().values().filter(|process| is_candidate(process));
        candidates.filter_map(|process| Self::of(process, port)).collect()
    }

    /// Returns what the process is a part of, if it has the port.
    fn of(process: &Process, port: u16) -> Option<Self> {
        if DEVELOPMENT_PORTS.contains(&port) && is_development_server(process.cmd()) {
            let directory = process.cwd().filter(|directory| directory.join(DATA_DIRECTORY).is_dir())?;
            return Some(Self::DevelopmentServer {
                directory: directory.to_owned(),
                pid: process.pid().as_u32(),
                is_suspended: process.status() == ProcessStatus::Stop,
            });
        }

        let (folder, role) = identity::cluster_of(process.cmd()).filter(|(folder, _)| folder.is_absolute())?;
        let cluster = LocalCluster::read(folder).filter(|cluster| ports_of(cluster, role).contains(&port))?;
        Some(if cluster.is_temporary { Self::TestRun(folder.to_owned()) } else { Self::Cluster(folder.to_owned()) })
    }

    /// Returns one line which says that this has the port, and how to stop it from any directory.
    pub fn describe(&self, port: u16) -> String {
        format!("port {port} is in use by {self}: {}", self.remedy())
    }

    fn remedy(&self) -> String {
        match self {
            Self::Cluster(folder) => format!("stop that with `gregor cluster stop --dir {}`", quote_path(folder)),
            Self::TestRun(_) => "end that run".to_owned(),
            Self::DevelopmentServer { pid, is_suspended: false, .. } => format!("stop that with `kill {pid}`"),
            Self::DevelopmentServer { pid, .. } => format!("stop that with `kill {pid}; kill -CONT {pid}`"),
        }
    }
}

impl fmt::Display for PortHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(folder) => write!(f, "the cluster in {}", folder.display()),
            Self::TestRun(folder) => write!(f, "the cluster of a test run in {}", folder.display()),
            Self::DevelopmentServer { directory, .. } => write!(f, "the development server in {}", directory.display()),
        }
    }
}

/// Returns the error for a failure to listen on `address`, which is `host:port`. If the port is in use, it names the
/// holder. `advice` says how to use another port.
pub fn cannot_listen(address: &str, error: &io::Error, advice: &str) -> String {
    match port_in(address).filter(|_| error.kind() == io::ErrorKind::AddrInUse) {
        Some(port) => {
            let problem = in_use(&format!("port {port}"), PortHolder::find(port), advice);
            format!("cannot listen on {address}: {problem}")
        }
        None => format!("cannot listen on {address}: {error}: {advice}"),
    }
}

/// Returns the error for a `subject` that is in use, such as `port 9092 of node 1`.
pub(crate) fn in_use(subject: &str, holder: Option<PortHolder>, advice: &str) -> String {
    match holder {
        Some(holder) => format!("{subject} is in use by {holder}: {}, or {advice}", holder.remedy()),
        None => format!("{subject} is in use: {advice}"),
    }
}

/// Checks that the development server can listen.
///
/// # Errors
/// Names the first of its ports that is in use.
pub fn check_development_ports() -> Result<(), SupervisorError> {
    let advice = "start a cluster on other ports with `gregor cluster start --free-ports`";
    for port in DEVELOPMENT_PORTS {
        let unavailable = |error: io::Error| cannot_listen(&format!("localhost:{port}"), &error, advice);
        ports::check(port).map_err(unavailable).map_err(SupervisorError::conflict)?;
    }
    Ok(())
}

/// Returns whether it is another process of this user, whose paths and ports mean what they mean here.
fn is_candidate(process: &Process) -> bool {
    let user = rustix::process::geteuid().as_raw();
    process.pid().as_u32() != std::process::id()
        && process.effective_user_id().is_some_and(|owner| **owner == user)
        && identity::shares_pid_namespace(process)
        && identity::shares_namespace(process, "net")
}

/// Returns whether a command line is gregor's, and has only options and their values.
fn is_development_server(command: &[OsString]) -> bool {
    let program = command.first().and_then(|program| Path::new(program).file_name()?.to_str());
    let has_subcommand = command.windows(2).any(|pair| {
        let previous = pair[0].to_string_lossy();
        let is_value = previous.starts_with("--") && !previous.contains('=');
        !is_value && !pair[1].to_string_lossy().starts_with("--")
    });
    program.is_some_and(|program| PROGRAMS.contains(&program)) && !has_subcommand
}

/// Returns the ports that are in use while the cluster has a process with this role.
fn ports_of(cluster: &LocalCluster, role: ClusterRole) -> Vec<u16> {
    let ClusterRole::Node(id) = role else {
        let urls = [cluster.control_address(), cluster.console_address(), cluster.registry_url()];
        return urls.iter().flatten().filter_map(|url| port_in(url)).collect();
    };
    let Ok(node) = cluster.node(id) else { return Vec::new() };

    let mut ports: Vec<u16> = node.listening_ports().collect();
    // The proxy runs in the supervisor, and closes the ports of a node that is down.
    if cluster.has_proxy() && cluster.control_address().is_some() {
        ports.extend(node.advertised_ports().chain(node.external_port));
    }
    ports
}

/// Returns the port of an address or of a URL.
fn port_in(address: &str) -> Option<u16> {
    let (_, port_and_path) = address.rsplit_once(':')?;
    port_and_path.split('/').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn development_server_is_gregor_without_subcommand() {
        for (command, expected) in [
            ("gregor", true),
            ("/usr/bin/gregor --tls --sasl scram", true),
            ("target/debug/gregor-sim --log=info --tls", true),
            ("gregor console", false),
            ("gregor --log info console", false),
            ("gregor --log=info console", false),
            ("gregor server --config server.properties", false),
            ("kafka-topics.sh --list", false),
            ("", false),
        ] {
            let words: Vec<OsString> = command.split_whitespace().map(Into::into).collect();
            assert_eq!(is_development_server(&words), expected, "{command}");
        }
    }

    #[test]
    fn port_is_read_from_address_and_from_url_with_password() {
        let addresses = [":9092", "[::1]:9092", "http://gregor:12@127.0.0.1:9092/login"];
        assert_eq!(addresses.map(port_in), [Some(9092); 3]);
    }

    #[test]
    fn command_that_stops_holder_can_be_pasted() {
        let cluster = PortHolder::Cluster("/my shop/a".into());
        assert_eq!(cluster.remedy(), "stop that with `gregor cluster stop --dir '/my shop/a'`");

        let server = PortHolder::DevelopmentServer { directory: "/shop".into(), pid: 7, is_suspended: false };
        let expected = "port 9092 is in use by the development server in /shop: stop that with `kill 7`";
        assert_eq!(server.describe(9092), expected);
    }
}
