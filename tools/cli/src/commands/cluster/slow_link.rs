//! `gregor cluster slow-link`: the fault `slow-link` of scenarios, on the local cluster.

use super::nodes::{SelectorArgs, require_running};
use crate::output::CliError;
use std::time::Duration;
use supervisor::{LocalCluster, detached};

/// Delay the traffic from one node to another, until `heal`; needs `start --faults`
///
/// The opposite direction and the clients are unaffected. It replaces an earlier delay of the same link.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor cluster slow-link 1 --other 2 --delay 500ms\n  gregor cluster slow-link leader of \
         orders-0 --other all"
)]
#[command(mut_arg("selector", |selector| selector.required(true)))]
pub(super) struct SlowLinkArgs {
    #[command(flatten)]
    nodes: SelectorArgs,
    /// The nodes that receive, as ids or a selector in quotes (default: the node with the next id)
    #[arg(long, value_name = "NODES")]
    other: Option<String>,
    /// How much later the traffic arrives
    #[arg(long, value_name = "DURATION", default_value = "200ms", value_parser = metadata::config::duration::parse)]
    delay: Duration,
}

impl SlowLinkArgs {
    /// Slows the links down, and prints all that are slow.
    pub(super) async fn run(self, cluster: &LocalCluster) -> Result<(), CliError> {
        cluster.require_proxy("slow-link")?;
        require_running(cluster)?;
        let ids = self.nodes.resolve(cluster).await?;
        let others = match self.other {
            Some(other) => self.nodes.with_selector(other).resolve(cluster).await?,
            None => Vec::new(),
        };

        let supervisor = detached::ensure_running(cluster).await?;
        supervisor.slow_down(&ids, &others, self.delay).await?;
        for link in supervisor.slow_links().await? {
            println!("{link} until `gregor cluster heal`");
        }
        Ok(())
    }
}
