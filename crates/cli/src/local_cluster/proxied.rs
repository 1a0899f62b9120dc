//! The local cluster of a scenario. Its nodes listen behind a proxy, and have no properties but the scenario's.

use super::{ClusterSize, LocalCluster, LocalNode, ProcessRoles};
use crate::{local_security::SecurityFlags, output::CliError, properties};
use sim::scenario::ClusterSpec;
use std::path::Path;

/// The distance from a node's advertised ports to its listening ports.
const PROXY_PORT_OFFSET: u16 = 100;

impl LocalCluster {
    /// Creates the cluster of a scenario in an empty directory. The nodes get the properties that `is_known` accepts.
    ///
    /// # Errors
    /// The directory cannot be written, or a port is out of range.
    pub async fn create_behind_proxy(
        folder: &Path,
        spec: &ClusterSpec,
        base_port: u16,
        is_known: impl Fn(&str) -> bool,
    ) -> Result<Self, CliError> {
        let size = ClusterSize { brokers: spec.brokers, controllers: (!spec.combined).then_some(spec.controllers) };
        let mut cluster = Self::new(folder, size, base_port, SecurityFlags::default())?;
        for node in &mut cluster.nodes {
            node.behind = PROXY_PORT_OFFSET;
            if !spec.initial_voters().contains(&node.id) {
                (node.roles, node.controller_port) = (ProcessRoles::Broker, 0);
            }
        }
        let properties_of = |node: &LocalNode| {
            let count = if node.is_broker() { spec.log_directories } else { 1 };
            let directory = |number| cluster.node_folder(node.id).join(format!("data-{number}")).display().to_string();
            let mut pairs = vec![
                ("log.dirs".to_owned(), (1..=count).map(directory).collect::<Vec<_>>().join(",")),
                ("gregor.http.listener".to_owned(), format!("127.0.0.1:{}", node.http_port)),
            ];
            pairs.extend(spec.properties_of(node.id));
            pairs.retain(|(name, _)| is_known(name));
            node.network_properties(&cluster) + &properties::format(&pairs)
        };
        cluster.write_files(properties_of).await?;
        Ok(cluster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::{disk::Disk, task::block_on_real};

    #[test]
    fn node_has_only_its_role_and_properties_of_scenario() {
        let folder = tempfile::tempdir().unwrap();
        let spec = ClusterSpec { brokers: 4, racks: vec!["a".into(), "b".into()], ..ClusterSpec::default() };
        let is_known = |name: &str| !name.starts_with("gregor.");
        let cluster = block_on_real(LocalCluster::create_behind_proxy(folder.path(), &spec, 9092, is_known)).unwrap();
        let [first, last] = [1, 4].map(|id| {
            String::from_utf8(Disk::real(cluster.node_folder(id)).unwrap().read("server.properties").unwrap()).unwrap()
        });
        let advertised = "REPLICATION://127.0.0.1:9091,CONTROLLER://127.0.0.1:9093\n";
        let listening = "REPLICATION://127.0.0.1:9191,CONTROLLER://127.0.0.1:9193\n";
        assert!(first.contains(advertised) && first.contains(listening), "{first}");
        assert!(last.contains("process.roles=broker\n") && last.contains("broker.rack=b\n"), "{last}");
        assert!(!last.contains("4@") && !last.contains("min.insync") && !last.contains("gregor.http"), "{last}");
    }
}
