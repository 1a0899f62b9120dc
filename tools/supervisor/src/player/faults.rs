//! The faults of a timeline on real processes: signals, and the proxy in front of the nodes. Each does what its
//! namesake in `sim/src/world/faults` does.

use super::{
    Player, PlayerSetup,
    clients::{StruckClient, successor},
    now,
};
use crate::proxy::{Link, LinkFault, Proxy, links};
use runtime::{
    task::{self, JoinHandle},
    time,
};
use rustix::process::Pid;
use scenario::{
    NodeSelector, PartitionView, PropertyMap, StepFault,
    external::StartedFault,
    fault::{
        FaultKind,
        real::{ClientFault, NodeAction, ProcessFault},
    },
    rolling_restart::{GAVE_UP, RollAction, RolledNode, RollingRestart},
    schedule::PlayedFault,
};
use std::{sync::Arc, time::Duration};

/// A fault in progress.
pub(super) struct BegunFault {
    pub kind: FaultKind,
    /// The nodes that it has struck. A fault of a client or a service has none.
    pub nodes: Vec<i32>,
    /// The shutdowns that it has requested.
    stops: Vec<JoinHandle<Result<(), String>>>,
    ending: Ending,
}

/// What is left to do at the end of a fault.
enum Ending {
    Start {
        kills_left: u32,
    },
    /// The paused processes. A node that has restarted since may be in another pause.
    Resume(Vec<Pid>),
    Roll {
        roll: RollingRestart,
        started_at: time::Instant,
        properties: PropertyMap,
    },
    Reconnect {
        proxy: Arc<Proxy>,
        links: Vec<Link>,
        fault: LinkFault,
        toggles_left: u32,
    },
    Service(StartedFault),
    Client(StruckClient),
}

fn list(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl Player {
    /// Injects a fault into as many of its nodes as possible, and says why not into one of them.
    pub(super) async fn inject(&mut self, step: usize, fault: &StepFault) -> Result<(), String> {
        let setup = &self.setup;
        let kind = fault.kind;
        let shape = self.setup.cluster.shape();
        let (action, repeats) = match (ProcessFault::of(kind), &fault.node) {
            (None, _) => return Err("it needs the simulator".into()),
            (Some(ProcessFault::Client(effect)), NodeSelector::Client(client)) => {
                return self.strike_client(step, fault, *client, effect);
            }
            (Some(ProcessFault::Client(_)), _) => return Err("it names no client".into()),
            (Some(ProcessFault::Nodes { action, repeats }), _) => (action, repeats),
        };
        let selected = fault.eligible(&shape, setup.resolve(&fault.node).await?)?;
        let mut nodes = selected.clone();
        let mut stops = Vec::new();
        let mut others = Vec::new();
        let millis = fault.amount.map(i64::unsigned_abs);
        let properties = self.schedule.steps()[step].properties.clone();
        let ending = match action {
            NodeAction::Kill => {
                nodes = setup.cluster.kill_all(&nodes).await.map_err(|error| error.message)?;
                self.played.killed.extend(&nodes);
                Ending::Start { kills_left: repeats }
            }
            NodeAction::Pause => {
                nodes.retain(|id| !setup.cluster.is_paused(*id));
                nodes = setup.cluster.pause_all(&nodes).await.map_err(|error| error.message)?;
                Ending::Resume(nodes.iter().filter_map(|id| setup.cluster.pid(*id)).collect())
            }
            NodeAction::Restart => {
                nodes.retain(|id| setup.cluster.pid(*id).is_some());
                nodes.iter().try_for_each(|id| setup.reconfigure(*id, &properties))?;
                stops.extend(nodes.iter().map(|id| setup.stop(*id)));
                Ending::Start { kills_left: 0 }
            }
            NodeAction::RollingRestart => {
                let roll = RollingRestart::new(nodes.clone(), millis.unwrap_or_default());
                Ending::Roll { roll, started_at: time::now(), properties }
            }
            NodeAction::Network(affected) => {
                if let Some(selector) = &fault.other {
                    others = setup.resolve(selector).await?;
                }
                let of_node = |id: &i32| match others.is_empty() {
                    true => links(&shape, affected, (*id, &nodes), None),
                    false => {
                        others.iter().flat_map(|other| links(&shape, affected, (*id, &nodes), Some(*other))).collect()
                    }
                };
                let of_nodes: Vec<Vec<Link>> = nodes.iter().map(of_node).collect();
                if of_nodes.iter().any(Vec::is_empty) {
                    return Err("no other node is on the other side".into());
                }
                let proxy = setup.proxy.clone().ok_or("it needs the proxy")?;
                let links = of_nodes.concat();
                let fault = millis.map_or(LinkFault::Block, |millis| LinkFault::Delay(Duration::from_millis(millis)));
                proxy.network.add(&links, fault);
                Ending::Reconnect { proxy, links, fault, toggles_left: 2 * repeats + 1 }
            }
        };
        let missed = selected.iter().find(|id| !nodes.contains(id));
        if !nodes.is_empty() {
            let and_others = if others.is_empty() { String::new() } else { format!(" and {}", list(&others)) };
            let description = format!("{kind} {}{and_others}", list(&nodes));
            self.activate(step, BegunFault { kind, nodes, stops, ending }, &description);
        }
        missed.map_or(Ok(()), |id| Err(format!("on node {id}, the node is not running")))
    }

    fn strike_client(
        &mut self,
        step: usize,
        fault: &StepFault,
        client: i32,
        effect: ClientFault,
    ) -> Result<(), String> {
        let clients = self.setup.clients.as_deref().ok_or("the scenario's clients do not run")?;
        let pauses_it =
            |other: &BegunFault| matches!(other.ending, Ending::Client(StruckClient::Paused(id)) if id == client);
        let is_paused = self.schedule.active().any(pauses_it);
        let struck = StruckClient::begin(clients, client, (fault, effect), is_paused)?;

        let scenario = self.schedule.scenario();
        let kind = fault.kind;
        let mut description = format!("{kind} of {}", scenario.client_name(client));
        if let Some(successor) = successor(fault) {
            description += &format!(", which {} replaces", scenario.client_name(successor));
        }
        let ending = Ending::Client(struck);
        self.activate(step, BegunFault { kind, nodes: Vec::new(), stops: Vec::new(), ending }, &description);
        Ok(())
    }

    /// Begins a fault of the user's service.
    pub(super) fn strike_service(&mut self, step: usize, kind: FaultKind) -> Result<(), String> {
        let started = self.setup.service.as_ref().ok_or("there is no service")?.begin_fault(step)?;
        let description = started.description.clone();
        let ending = Ending::Service(started);
        self.activate(step, BegunFault { kind, nodes: Vec::new(), stops: Vec::new(), ending }, &description);
        Ok(())
    }
}

impl PlayedFault for BegunFault {
    fn roll(&mut self) -> Option<&mut RollingRestart> {
        if let Ending::Roll { roll, .. } = &mut self.ending { Some(roll) } else { None }
    }
}

impl BegunFault {
    /// Takes the next step towards the end of the fault, and returns whether it has ended.
    pub(super) async fn end(&mut self, setup: &PlayerSetup) -> Result<bool, String> {
        let is_stopping = !self.stops.iter().all(JoinHandle::is_finished);
        for stop in if is_stopping { Vec::new() } else { std::mem::take(&mut self.stops) } {
            if let Err(reason) = stop.await.expect("a shutdown does not panic") {
                return setup.start(&self.nodes).await.and(Err(reason));
            }
        }
        match &mut self.ending {
            Ending::Start { .. } if is_stopping => return Ok(false),
            Ending::Start { kills_left: 0 } => drop(setup.start(&self.nodes).await?),
            Ending::Start { kills_left } => {
                *kills_left -= 1;
                setup.start(&self.nodes).await?;
                let killed = setup.cluster.kill_all(&self.nodes).await.map_err(|error| error.message)?;
                (setup.log)("KILL", &format!("node {}", list(&killed)));
                return Ok(false);
            }
            Ending::Resume(pids) => {
                let same =
                    self.nodes.iter().filter(|id| setup.cluster.pid(**id).is_some_and(|pid| pids.contains(&pid)));
                for id in same {
                    _ = setup.cluster.resume(*id);
                }
            }
            Ending::Service(started) => {
                if let Some(service) = &setup.service {
                    service.end_fault(started);
                }
            }
            Ending::Client(struck) => {
                return struck.end(setup.clients.as_deref().expect("the fault has struck a client"));
            }
            Ending::Reconnect { proxy, links, fault, toggles_left } => {
                *toggles_left -= 1;
                match toggles_left.is_multiple_of(2) {
                    true => proxy.network.remove(links, *fault),
                    false => proxy.network.add(links, *fault),
                }
                return Ok(*toggles_left == 0);
            }
            Ending::Roll { roll, started_at, properties } => {
                let Some(id) = roll.node() else { return Ok(roll.result().map(|()| true)?) };
                let node = match setup.cluster.pid(id) {
                    _ if is_stopping => RolledNode::Stopping,
                    None => RolledNode::Down,
                    Some(_) if roll.is_rejoining() && setup.has_rejoined(id, *started_at).await => RolledNode::Rejoined,
                    Some(_) => RolledNode::Running,
                };
                let action = roll.advance(now(), node);
                // Another fault may have stopped the node already, or may start it.
                if action == RollAction::Stop || node == RolledNode::Down {
                    setup.reconfigure(id, properties)?;
                }
                match action {
                    RollAction::Wait | RollAction::ReportStop => {}
                    RollAction::Stop => self.stops.push(setup.stop(id)),
                    RollAction::Start => *started_at = setup.start(&[id]).await.map(|_| time::now())?,
                    RollAction::GiveUp => return Err(GAVE_UP.into()),
                }
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl PlayerSetup {
    /// Starts the nodes that are down. Returns whether any was.
    ///
    /// # Errors
    /// Says why a node did not start.
    pub async fn start(&self, nodes: &[i32]) -> Result<bool, String> {
        let mut was_any_down = false;
        for id in nodes {
            if self.cluster.start(*id).await.map_err(|error| error.message)? {
                (self.log)("START", &format!("node {id}"));
                was_any_down = true;
            }
        }
        Ok(was_any_down)
    }

    /// Gives a node these properties from its next start on.
    pub(super) fn reconfigure(&self, id: i32, properties: &PropertyMap) -> Result<(), String> {
        if !properties.is_empty() && self.cluster.set_properties_of(id, properties).map_err(|error| error.message)? {
            let settings = Vec::from_iter(properties.iter().map(|(name, value)| format!("{name}={value}")));
            (self.log)("CONFIG", &format!("node {id}: {}", settings.join(" ")));
        }
        Ok(())
    }

    /// Shuts a node down cleanly. Like a service manager, it kills a node that takes too long, which is an error.
    fn stop(&self, id: i32) -> JoinHandle<Result<(), String>> {
        let cluster = self.cluster.clone();
        let log = self.log.clone();
        task::spawn("node-stop", async move {
            match cluster.stop(id).await {
                Ok(_) => {
                    log("STOPPED", &format!("node {id}"));
                    Ok(())
                }
                Err(error) => {
                    log("KILL", &error.message);
                    // A node that survives this fails the recovery.
                    cluster.kill_all(&[id]).await.ok();
                    Err(error.message)
                }
            }
        })
    }

    /// Returns whether a node serves again, and is in the ISR of each of its partitions that has a leader.
    async fn has_rejoined(&self, id: i32, started_at: time::Instant) -> bool {
        let node = self.cluster.node(id).expect("the selector matched the node");
        if !node.is_broker() {
            return self.cluster.controller_known_to(id).await.is_some();
        }
        let observed = self.monitor.observed();
        let lags =
            |view: &PartitionView| view.leader.is_some() && view.replicas.contains(&id) && !view.isr.contains(&id);
        let is_unfenced = observed.brokers_known_to(id, started_at).is_some_and(|brokers| brokers.contains(&id));
        is_unfenced && !observed.partitions().any(|(_, view)| lags(view))
    }
}
