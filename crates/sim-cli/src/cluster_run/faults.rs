//! The faults that can be injected into real processes: by signals, and by the proxy in front of the nodes. Each does
//! what its namesake in `sim/src/world/faults` does.

use super::{TICK, timeline::TimelinePlayer};
use cli::output::comma_list;
use runtime::{task, time};
use sim::scenario::{PartitionView, TimelineStep, fault::TargetKind};
use std::time::Duration;
use supervisor::proxy::{Link, LinkFault, links};

/// The names of the faults in scenario files.
pub const SUPPORTED_FAULTS: [&str; 17] = [
    "kill",
    "power-loss",
    "crash-loop",
    "pause",
    "restart",
    "rolling-restart",
    "isolate",
    "partition",
    "one-way-cut",
    "bridge",
    "flapping-link",
    "client-cut",
    "heartbeat-cut",
    "data-cut",
    "control-delay",
    "slow-link",
    "clog",
];

/// The number of kills in a crash loop after the first one.
const EXTRA_KILLS: usize = 3;
/// The number of times that a flapping link goes down again after it first comes up.
const EXTRA_FLAPS: usize = 7;
/// How long a flapping link stays up or down.
const FLAP_INTERVAL: Duration = Duration::from_millis(50);
/// How long a rolling restart waits for a node that has started to rejoin its ISRs.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(60);

impl TimelinePlayer {
    /// Injects a step's fault, and returns when it has ended.
    ///
    /// # Errors
    /// Says why the fault did not happen, or did not happen on every selected node.
    pub(super) async fn inject(&self, step: &TimelineStep) -> Result<(), String> {
        let spec = step.fault_spec().expect("the scenario was validated");
        let mut nodes = self.resolve(step.node.as_deref().unwrap_or("all")).await?;
        nodes.retain(|id| spec.target != TargetKind::Broker || *id <= self.scenario.cluster.brokers);
        if nodes.is_empty() {
            return Err("the selected node is not a broker".into());
        }
        let delay = step.amount().map(|millis| Duration::from_millis(millis.unsigned_abs()));
        let affected = match spec.name {
            "kill" | "power-loss" | "crash-loop" => self.kill(step, spec.name, &nodes).await?,
            "pause" => self.pause(step, &nodes).await,
            "restart" => self.restart(step, &nodes).await?,
            "rolling-restart" => return self.restart_in_turn(&nodes, delay.unwrap_or_default()).await,
            name => return self.disturb(step, name, &nodes, delay.map_or(LinkFault::Block, LinkFault::Delay)).await,
        };
        nodes.iter().find(|id| !affected.contains(id)).map_or(Ok(()), |id| Err(format!("node {id} was not running")))
    }

    /// Waits until a fault that starts now must end: by its `duration`, its `until` or the end of the timeline.
    pub(super) async fn hold(&self, step: &TimelineStep) {
        let ends_at = step.duration.map_or(self.ends_at(), |duration| self.ends_at().min(time::now() + duration.0));
        runtime::select! {
            () = time::sleep_until(ends_at) => {}
            () = self.holds(step.until.as_deref().unwrap_or_default()), if step.until.is_some() => {}
            () = self.ended(), if step.duration.is_none() => {}
        }
    }

    /// Returns the nodes that were running.
    async fn kill(&self, step: &TimelineStep, name: &str, nodes: &[i32]) -> Result<Vec<i32>, String> {
        let killed = self.nodes.kill(nodes).await?;
        if killed.is_empty() {
            return Ok(killed);
        }
        self.record_fault(name, &killed, if name == "power-loss" { " (injected as a kill)" } else { "" });
        self.hold(step).await;
        for _ in 0..if name == "crash-loop" { EXTRA_KILLS } else { 0 } {
            self.start_all(&killed).await?;
            self.log.print("KILL", &format!("node {}", comma_list(&self.nodes.kill(&killed).await?)));
        }
        self.start_all(&killed).await?;
        Ok(killed)
    }

    async fn start_all(&self, nodes: &[i32]) -> Result<(), String> {
        for id in nodes {
            self.start(*id).await?;
        }
        Ok(())
    }

    /// Returns the nodes that were running.
    async fn pause(&self, step: &TimelineStep, nodes: &[i32]) -> Vec<i32> {
        let paused = self.nodes.pause(nodes).await;
        if !paused.is_empty() {
            self.record_fault("pause", &paused, "");
            self.hold(step).await;
            self.nodes.resume(&paused).await;
            self.log.print("END", &format!("pause {}", comma_list(&paused)));
        }
        paused
    }

    /// Returns the nodes that were running.
    async fn restart(&self, step: &TimelineStep, nodes: &[i32]) -> Result<Vec<i32>, String> {
        let running: Vec<i32> = nodes.iter().copied().filter(|id| self.nodes.cluster.pid(*id).is_some()).collect();
        if !running.is_empty() {
            self.record_fault("restart", &running, "");
            let stops: Vec<_> = running.iter().map(|id| self.stop(*id)).collect();
            self.hold(step).await;
            for stop in stops {
                stop.await.expect("a shutdown does not panic");
            }
            self.start_all(&running).await?;
        }
        Ok(running)
    }

    /// Shuts a node down cleanly. Like a service manager, it kills a node that takes too long.
    fn stop(&self, id: i32) -> task::JoinHandle<()> {
        let (nodes, log) = (self.nodes.clone(), self.log);
        task::spawn("node-stop", async move {
            match nodes.cluster.stop(id).await {
                Ok(_) => log.print("STOPPED", &format!("node {id}")),
                Err(error) => {
                    log.print("KILL", &error.message);
                    // A node that survives this fails the recovery.
                    nodes.kill(&[id]).await.ok();
                }
            }
        })
    }

    async fn restart_in_turn(&self, nodes: &[i32], downtime: Duration) -> Result<(), String> {
        self.record_fault("rolling-restart", nodes, "");
        for id in nodes.iter().copied() {
            // Another fault may keep the node down.
            while self.nodes.cluster.pid(id).is_none() {
                if time::now() > self.ends_at() + REJOIN_TIMEOUT {
                    return Err(format!("node {id} was not running"));
                }
                time::sleep(TICK).await;
            }
            self.stop(id).await.expect("a shutdown does not panic");
            time::sleep(downtime).await;
            self.start(id).await?;
            let started_at = time::now();
            while !self.has_rejoined(id, started_at).await {
                if started_at.elapsed() > REJOIN_TIMEOUT {
                    return Err(format!("node {id} did not rejoin its ISRs within {} s", REJOIN_TIMEOUT.as_secs()));
                }
                time::sleep(TICK).await;
            }
        }
        self.log.print("END", "rolling-restart");
        Ok(())
    }

    /// Returns whether a node serves again, and is in the ISR of each of its partitions that has a leader.
    async fn has_rejoined(&self, id: i32, started_at: time::Instant) -> bool {
        let node = self.nodes.cluster.node(id).expect("the selector matched the node");
        if !node.is_broker() {
            return node.known_controller().await.is_some();
        }
        let observed = self.monitor.observed();
        let lags =
            |view: &PartitionView| view.leader.is_some() && view.replicas.contains(&id) && !view.isr.contains(&id);
        let is_unfenced = observed.brokers_known_to(id, started_at).is_some_and(|brokers| brokers.contains(&id));
        is_unfenced && !observed.partitions().any(|(_, view)| lags(view))
    }

    /// Injects a network fault.
    async fn disturb(&self, step: &TimelineStep, name: &str, nodes: &[i32], fault: LinkFault) -> Result<(), String> {
        let others = match &step.other {
            Some(selector) => self.resolve(selector).await?,
            None => Vec::new(),
        };
        let cluster = &self.scenario.cluster;
        let of_node = |id: &i32| match others.is_empty() {
            true => links(cluster, name, (*id, nodes), None),
            false => {
                let others = others.iter().filter(|other| *other != id);
                others.flat_map(|other| links(cluster, name, (*id, nodes), Some(*other))).collect()
            }
        };
        let of_nodes: Vec<Vec<Link>> = nodes.iter().map(of_node).collect();
        if of_nodes.iter().any(Vec::is_empty) {
            return Err("no other node was on the other side".into());
        }
        let (links, network) = (of_nodes.concat(), &self.nodes.supervisor.proxy().map_err(|it| it.message)?.network);
        network.add(&links, fault);
        let and_others = if others.is_empty() { String::new() } else { format!(" and {}", comma_list(&others)) };
        self.record_fault(name, nodes, &and_others);
        self.hold(step).await;
        network.remove(&links, fault);
        for _ in 0..if name == "flapping-link" { EXTRA_FLAPS } else { 0 } {
            time::sleep(FLAP_INTERVAL).await;
            network.add(&links, fault);
            time::sleep(FLAP_INTERVAL).await;
            network.remove(&links, fault);
        }
        self.log.print("END", &format!("{name} {}", comma_list(nodes)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn supported_faults_exist_in_scenario_files() {
        for name in SUPPORTED_FAULTS {
            assert!(sim::scenario::fault::find(name).is_some(), "{name}");
        }
    }
}
