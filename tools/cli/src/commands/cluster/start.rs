//! `gregor cluster start`, and the options that shape a cluster of `gregor test` too.

use super::{
    nodes::{self, SelectorArgs, waiting_for},
    status,
};
use crate::{
    commands::SecurityArgs,
    output::{CliError, OutputFormat, print_json_exactly},
    properties,
};
use administration::shell::quote_path;
use collections::SortedMap;
use scenario::ClusterSpec;
use std::path::PathBuf;
use supervisor::{
    ClusterDirectory, ClusterPlan, DEFAULT_BASE_PORT, DEFAULT_DIRECTORY, DIRECTORY_VARIABLE, DirectoryLock,
    DirectoryOrigin, LocalCluster, PortChoice, SecurityFlags, detached,
};

const BROKERS_DEFAULT: i32 = 3;
/// The ends of the keys whose value is a file. The name of a listener may come before them.
const FILE_KEYS: [&str; 3] = ["ssl.keystore.location", "ssl.truststore.location", security::JAAS_FILE];

// Not a doc comment, which clap would show as the description of each command that has these options.
#[derive(clap::Args)]
pub struct ShapeArgs {
    /// Number of brokers (default: 3)
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=9))]
    brokers: Option<i32>,
    /// Number of dedicated controllers (1, 3 or 5); without it, every node is both a broker and a controller
    #[arg(long, value_name = "COUNT", value_parser = quorum)]
    controllers: Option<i32>,
    /// Racks, which the nodes get in turn
    #[arg(long, value_name = "NAME,..", value_delimiter = ',', value_parser = rack)]
    racks: Vec<String>,
    /// A server.properties for all nodes, without its ids, listeners and directories
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a server property of all nodes; can be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    #[command(flatten)]
    security: SecurityArgs,
}

/// Parses the number of controllers. An even number tolerates no more failures than the odd number below it.
fn quorum(text: &str) -> Result<i32, String> {
    text.parse()
        .ok()
        .filter(|count| [1, 3, 5].contains(count))
        .ok_or_else(|| "the number of controllers must be 1, 3 or 5".to_owned())
}

/// A selector could not name a rack with a space.
fn rack(text: &str) -> Result<String, String> {
    let is_word = !text.is_empty() && !text.contains(char::is_whitespace);
    is_word.then(|| text.to_owned()).ok_or_else(|| "write names without spaces, such as a,b,c".to_owned())
}

/// Returns the value of a server property, with a relative path to a file made absolute. The cluster keeps the value,
/// and its nodes may run in another directory than this command.
fn with_absolute_path(key: &str, value: String) -> String {
    let is_file = FILE_KEYS.iter().any(|end| key.ends_with(end));
    let is_placeholder = value.starts_with("${");
    match std::path::absolute(&value) {
        Ok(path) if is_file && !is_placeholder => path.display().to_string(),
        _ => value,
    }
}

impl ShapeArgs {
    /// Returns the plan of a new cluster. Its topics have as many replicas as it allows, up to three. The options
    /// override the `defaults` of the server properties.
    ///
    /// # Errors
    /// A property is invalid.
    pub fn plan(&self, defaults: &[(&str, &str)], ports: PortChoice, has_proxy: bool) -> Result<ClusterPlan, CliError> {
        let brokers = self.brokers.unwrap_or(BROKERS_DEFAULT);
        let controllers = self.controllers.unwrap_or(brokers);
        let combined = self.controllers.is_none();
        let mut spec = ClusterSpec { brokers, controllers, combined, racks: self.racks.clone(), ..Default::default() };
        let replicas = brokers.min(3);
        let min_isr = if brokers > 2 { 2 } else { 1 };
        for (key, value) in [
            ("default.replication.factor", replicas),
            ("min.insync.replicas", min_isr),
            ("offsets.topic.replication.factor", replicas),
            ("transaction.state.log.replication.factor", replicas),
            ("transaction.state.log.min.isr", min_isr),
            ("share.coordinator.state.topic.replication.factor", replicas),
            ("share.coordinator.state.topic.min.isr", min_isr),
            ("group.initial.rebalance.delay.ms", 0),
            ("group.streams.initial.rebalance.delay.ms", 0),
        ] {
            spec.properties.set(key, value);
        }
        for (key, value) in defaults {
            spec.properties.set(key, value);
        }
        self.plan_of(spec, ports, has_proxy)
    }

    /// Returns the plan of the cluster that a scenario describes, with the properties and the security of the options.
    ///
    /// # Errors
    /// A property is invalid.
    pub fn plan_of(&self, mut spec: ClusterSpec, ports: PortChoice, has_proxy: bool) -> Result<ClusterPlan, CliError> {
        for (key, value) in self.properties()?.iter() {
            spec.properties.set(key, value);
        }
        Ok(ClusterPlan { spec, ports, security: self.security.flags(), has_proxy, external: None, kafka: None })
    }

    fn properties(&self) -> Result<SortedMap<String, String>, CliError> {
        let mut all = SortedMap::new();
        if let Some(path) = &self.config {
            // As on a server, a key that gregor does not know is only a warning in the log.
            let (managed, others): (Vec<_>, Vec<_>) = properties::read_for_local_cluster(path)?
                .into_iter()
                .partition(|(key, _)| supervisor::is_managed_key(key));
            if !managed.is_empty() {
                let keys: Vec<String> = managed.into_iter().map(|(key, _)| key).collect();
                eprintln!("note: a local cluster has its own values for {}", keys.join(", "));
            }
            let mut checked = metadata::config::Properties::new();
            for (key, value) in &others {
                let set = checked.set(key, value, metadata::config::PropertyOrigin::File);
                set.map_err(|error| CliError::usage(format!("{}: {error}", path.display())))?;
            }
            for (key, value) in others {
                let value = with_absolute_path(&key, value);
                all.insert(key, value);
            }
        }
        for pair in &self.overrides {
            let invalid = || CliError::usage(format!("invalid override '{pair}': expected KEY=VALUE"));
            let (key, value) = pair.split_once('=').ok_or_else(invalid)?;
            supervisor::check_property(key.trim(), value)?;
            all.insert(key.trim().to_owned(), with_absolute_path(key.trim(), value.trim().to_owned()));
        }
        Ok(all)
    }

    /// Checks that the options that were given describe an existing cluster.
    fn check_against(&self, cluster: &LocalCluster) -> Result<(), CliError> {
        let shape = cluster.shape();
        let security = self.security.flags();
        let racks = ClusterSpec { racks: self.racks.clone(), ..ClusterSpec::default() };
        let (has, option) = if self.brokers.is_some_and(|count| count != shape.brokers) {
            (format!("of {} brokers", shape.brokers), "-n")
        } else if self.controllers.is_some_and(|count| shape.combined || count != shape.controllers) {
            let dedicated = if shape.combined { 0 } else { shape.controllers };
            (format!("with {dedicated} dedicated controllers"), "--controllers")
        } else if !self.racks.is_empty() && cluster.nodes.iter().any(|it| it.rack.as_ref() != racks.rack_of(it.id)) {
            ("with other racks".to_owned(), "--racks")
        } else if security != SecurityFlags::default() && security != cluster.security().flags {
            ("with other --tls or --sasl options".to_owned(), "them")
        } else {
            return Ok(());
        };
        Err(CliError::new(format!(
            "{} contains a cluster {has}: omit {option} to start it, delete it and its data with `gregor cluster \
             purge{}`, or choose another --dir for a new one",
            cluster.folder().display(),
            cluster.dir_option()
        )))
    }
}

/// The arguments of `gregor cluster start`.
#[derive(clap::Args)]
#[command(
    after_help = "A cluster remembers its options, so `gregor cluster start` alone starts it again.\n\nExamples:\n  \
         gregor cluster start -n 3\n  gregor cluster start -n 6 --controllers 3 --racks a,b,c --faults\n  gregor cluster \
         start --free-ports --override num.partitions=6\n  gregor cluster start --tls --sasl scram"
)]
pub struct StartArgs {
    #[command(flatten)]
    shape: ShapeArgs,
    /// Client port of the first node; each further node adds 1000 (default: 9092)
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// Use any free ports
    #[arg(long, conflicts_with = "base_port")]
    free_ports: bool,
    /// Put a proxy in front of the nodes, for `isolate` and for the request faults of the control API
    #[arg(long)]
    faults: bool,
    /// Remove that proxy from an existing cluster
    #[arg(long, conflicts_with = "faults")]
    no_faults: bool,
    /// Stay in the foreground, and stop the nodes on Ctrl-C
    #[arg(long)]
    foreground: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl StartArgs {
    /// Starts the cluster in `directory`, and prints how to connect to it.
    pub async fn run(self, directory: &ClusterDirectory) -> Result<(), CliError> {
        directory.check_owner()?;
        let dir = directory.path.as_path();
        if directory.origin == DirectoryOrigin::Above {
            let advice = format!("for another one in this directory, write --dir {DEFAULT_DIRECTORY} --free-ports");
            eprintln!("note: using the cluster in {}; {advice}", dir.display());
        }

        let lock = waiting_for("another command on this cluster", DirectoryLock::acquire(dir)).await?;
        let is_new = !LocalCluster::exists(dir);
        if is_new {
            let ports = self.ports().unwrap_or(PortChoice::Base(DEFAULT_BASE_PORT));
            LocalCluster::create(dir, &self.shape.plan(&[], ports, self.faults)?).await?;
        } else {
            self.update(LocalCluster::open(dir)?)?;
        }
        let cluster = LocalCluster::open(dir)?;
        let signals = self.foreground.then(runtime::task::TerminationSignals::install).transpose()?;
        let supervisor = detached::ensure_running(&cluster).await?;
        if let Err(error) = waiting_for("the nodes to serve", cluster.start_all()).await {
            if is_new {
                // No data exists yet, and half a cluster would only hold the ports.
                cluster.kill_all(&cluster.ids()).await?;
                detached::stop(&cluster)?;
            }
            return Err(error.into());
        }
        drop(lock);
        match self.output {
            OutputFormat::Json => {
                let mut described = supervisor.describe().await?;
                described["console"] = cluster.console_address().into();
                described["schema_registry_url"] = cluster.registry_url().into();
                print_json_exactly(&described)?;
            }
            OutputFormat::Table => self.print_summary(&cluster).await?,
        }
        if let Some(signals) = signals {
            eprintln!("press Ctrl-C to stop the nodes");
            signals.received().await;
            nodes::stop(&nodes::open_locked(dir).await?.0, &SelectorArgs::default()).await?;
        }
        Ok(())
    }

    fn ports(&self) -> Option<PortChoice> {
        self.base_port.map(PortChoice::Base).or(self.free_ports.then_some(PortChoice::Free))
    }

    /// Applies the options to an existing cluster.
    fn update(&self, mut cluster: LocalCluster) -> Result<(), CliError> {
        self.shape.check_against(&cluster)?;
        let properties = self.shape.properties()?;
        let has_proxy = self.faults || (cluster.has_proxy() && !self.no_faults);
        let keeps_ports = match self.ports() {
            Some(PortChoice::Base(port)) => port == cluster.node(1)?.kafka_port,
            Some(PortChoice::Free) => cluster.ports() == PortChoice::Free && cluster.check_ports().is_ok(),
            None => true,
        };
        if !keeps_ports || has_proxy != cluster.has_proxy() {
            cluster.move_to(self.ports().unwrap_or(cluster.ports()), has_proxy)?;
        }
        cluster.check_ports()?;
        if !properties.is_empty() && !cluster.set_properties(&properties)?.is_empty() {
            eprintln!("note: running nodes get the new properties with `gregor cluster rolling-restart`");
        }
        if let Some(id) = cluster.ids().into_iter().find(|id| cluster.is_paused(*id)) {
            return Err(CliError::new(format!("node {id} is paused: resume it with `gregor cluster heal`")));
        }
        cluster.security().prepare(&cluster.bootstrap().join(","))?;
        if !cluster.close_to_other_users()? {
            let stop = format!("gregor cluster stop{}", cluster.dir_option());
            eprintln!("warning: the running controllers require no login: run `{stop}`, and start the cluster again");
        }
        Ok(())
    }

    async fn print_summary(&self, cluster: &LocalCluster) -> Result<(), CliError> {
        status::print_nodes(cluster, OutputFormat::Table).await?;
        println!("\nbootstrap servers  {}", cluster.bootstrap().join(","));
        let control = supervisor::without_password(&cluster.control_address().unwrap_or_default());
        match cluster.security().flags.sasl {
            Some(_) => println!("control API        {control} (`gregor cluster start -o json` has its password)"),
            None => println!("control API        {control}"),
        }
        if let Some(address) = cluster.console_address() {
            println_credential!("console            {address}");
        }
        if let Some(url) = cluster.registry_url() {
            println_credential!("schema registry    {}={url}", registry::URL_VARIABLE);
            if let Some(warning) = supervisor::schema_registry::port_warning(&url, cluster.registry_port()) {
                eprintln!("{warning}");
            }
        }
        print!("{}", cluster.security().instructions());
        if !cluster.is_default() {
            println!("for other commands: export {DIRECTORY_VARIABLE}={}", quote_path(cluster.folder()));
        }
        if !self.foreground {
            println!("next: gregor topic create orders -p 3 -r {}", cluster.brokers().count().min(3));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_relative_path_of_file_becomes_absolute() {
        let stored = |key, value: &str| with_absolute_path(key, value.to_owned());
        let expected = std::env::current_dir().expect("the directory exists").join("ca.pem");
        assert_eq!(stored("listener.name.ssl.ssl.truststore.location", "ca.pem"), expected.display().to_string());
        for value in ["/etc/ca.pem", "${env:CA}", ""] {
            assert_eq!(stored("ssl.truststore.location", value), value);
        }
        assert_eq!(stored("ssl.truststore.type", "PEM"), "PEM");
    }
}
