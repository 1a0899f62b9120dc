//! `gregor cluster kill` and its siblings: a subcommand for each [`NodeFault`]. This process sends the signals and
//! starts the nodes, so a restart runs the program and has the environment of its caller. The supervisor does the rest.

use super::nodes::{SelectorArgs, report, require_running, waiting_for};
use crate::output::{CliError, comma_list};
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand, error::ErrorKind};
use runtime::time;
use scenario::fault::real::{NodeAction, NodeFault};
use supervisor::{LocalCluster, detached};

/// A fault and the nodes that it strikes.
pub(super) struct FaultCommand {
    fault: NodeFault,
    nodes: SelectorArgs,
}

impl Subcommand for FaultCommand {
    fn augment_subcommands(parent: Command) -> Command {
        parent.subcommands(NodeFault::ALL.map(subcommand))
    }

    fn augment_subcommands_for_update(parent: Command) -> Command {
        Self::augment_subcommands(parent)
    }

    fn has_subcommand(name: &str) -> bool {
        NodeFault::parse(name).is_ok()
    }
}

fn subcommand(fault: NodeFault) -> Command {
    let condition = if fault.needs_proxy() { "; needs `start --faults`" } else { "" };
    let needs_selector = fault.action != NodeAction::RollingRestart;
    SelectorArgs::augment_args(Command::new(fault.name()))
        .about(format!("{}{condition}", fault.summary))
        .mut_arg("selector", |selector| selector.required(needs_selector))
}

impl FromArgMatches for FaultCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let (name, arguments) = matches.subcommand().ok_or_else(|| clap::Error::new(ErrorKind::MissingSubcommand))?;
        let fault =
            NodeFault::parse(name).map_err(|message| clap::Error::raw(ErrorKind::InvalidSubcommand, message))?;
        Ok(Self { fault, nodes: SelectorArgs::from_arg_matches(arguments)? })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl FaultCommand {
    /// Injects the fault, and prints what has become of each node.
    pub(super) async fn run(self, cluster: &LocalCluster) -> Result<(), CliError> {
        let fault = self.fault;
        if fault.needs_proxy() {
            cluster.require_proxy(fault.name())?;
        }
        let ids = self.nodes.resolve(cluster).await?;

        let until_heal = format!("is {} until `gregor cluster heal`", fault.participle);
        match fault.action {
            NodeAction::Kill => report(&ids, &cluster.kill_all(&ids).await?, &format!("was {}", fault.participle)),
            NodeAction::Pause => report(&ids, &cluster.pause_all(&ids).await?, &until_heal),
            NodeAction::Restart => restart_together(cluster, &ids).await?,
            NodeAction::RollingRestart => restart_in_turn(cluster, &ids).await?,
            NodeAction::Network(_) => {
                require_running(cluster)?;
                detached::ensure_running(cluster).await?.inject(fault, &ids).await?;
                report(&ids, &ids, &until_heal);
            }
        }
        Ok(())
    }
}

async fn restart_together(cluster: &LocalCluster, ids: &[i32]) -> Result<(), CliError> {
    detached::ensure_running(cluster).await?;
    waiting_for(&format!("node {} to shut down", comma_list(ids)), cluster.stop_all(ids)).await?;
    for id in ids {
        cluster.start(*id).await?;
    }
    let states = cluster.states().await;
    let what = format!("node {} to serve", comma_list(ids));
    let served = waiting_for(&what, cluster.wait_for_restarted(ids, &states)).await?;
    for id in ids {
        let state = if served.contains(id) { "" } else { ", and waits for a majority of the controllers" };
        println!("node {id} is running{state}");
    }
    Ok(())
}

/// After each node it waits for an active controller and a full ISR on every partition, so that no partition loses more
/// than one replica at a time.
async fn restart_in_turn(cluster: &LocalCluster, ids: &[i32]) -> Result<(), CliError> {
    let order = cluster.rolling_order(ids, &cluster.states().await)?;
    let supervisor = detached::ensure_running(cluster).await?;
    let started_at = time::now();
    waiting_for("all replicas to be in sync", supervisor.wait_until_in_sync()).await?;
    for (index, id) in order.iter().enumerate() {
        restart_together(cluster, &[*id]).await?;
        waiting_for("all replicas to be in sync", supervisor.wait_until_in_sync()).await?;
        let seconds = started_at.elapsed().as_secs_f64();
        eprintln!("t+{seconds:.1}s  {} of {} nodes restarted, all replicas in sync", index + 1, order.len());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<NodeFault, ErrorKind> {
        let command = FaultCommand::augment_subcommands(Command::new("cluster").no_binary_name(true));
        let matches = command.try_get_matches_from(words).map_err(|error| error.kind())?;
        Ok(FaultCommand::from_arg_matches(&matches).unwrap().fault)
    }

    #[test]
    fn each_fault_is_subcommand_and_only_rolling_restart_needs_no_selector() {
        for fault in NodeFault::ALL {
            assert_eq!(parse(&[fault.name(), "leader", "of", "orders-0"]), Ok(fault));
            let alone =
                if fault.name() == "rolling-restart" { Ok(fault) } else { Err(ErrorKind::MissingRequiredArgument) };
            assert_eq!(parse(&[fault.name()]), alone);
        }
    }
}
