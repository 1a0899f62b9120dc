//! The actions on a local cluster: the faults of its nodes, their end, and the sample traffic.

use super::{Action, ActionForm, ActionKind, ActionOutcome};
use crate::{
    Console, LocalControl, LocalObservation,
    pages::what_if::summary,
    parameters::Parameters,
    shell,
    snapshot::{ClusterSnapshot, NodeCondition, NodeStatus},
    traffic,
    what_if::FailureImpact,
};
use administration::health::NodeState;
use futures_util::future::BoxFuture;
use maud::html;
use runtime::time;
use scenario::fault::FaultKind;

const NOT_LOCAL: &str = "this needs a local cluster: start one with `gregor cluster start`";

pub(super) static KINDS: [ActionKind; 3] = [
    ActionKind { name: "fault", form: fault_form, parse: parse_fault },
    ActionKind {
        name: "heal",
        form: |_, _, _| Ok(ActionForm::new("Heal the cluster", "Heal", html! { p { "This ends every fault." } })),
        parse: |cluster, _| Ok(Box::new(Heal(dir_option(cluster)?))),
    },
    ActionKind {
        name: "traffic",
        form: |_, _, _| {
            Ok(ActionForm::new("Sample traffic", "Switch", html! { p { "This produces to " (traffic::TOPIC) "." } }))
        },
        parse: |cluster, given| local(cluster).map(|_| Box::new(Traffic(given.has("on"))) as Box<dyn Action>),
    },
];

/// A fault that the console offers.
struct FaultChoice {
    /// Its name is also that in the control API and in `gregor cluster`.
    kind: FaultKind,
    verb: &'static str,
    past: &'static str,
    explanation: &'static str,
}

static FAULTS: [FaultChoice; 4] = [
    FaultChoice {
        kind: FaultKind::Kill,
        verb: "Kill",
        past: "Killed",
        explanation: "The process gets SIGKILL, and stays down until you start it.",
    },
    FaultChoice {
        kind: FaultKind::Pause,
        verb: "Pause",
        past: "Paused",
        explanation: "The process freezes, as in a long garbage collection, until you heal the cluster.",
    },
    FaultChoice {
        kind: FaultKind::Restart,
        verb: "Restart",
        past: "Started",
        explanation: "The node hands its partitions over, shuts down cleanly, and starts again.",
    },
    FaultChoice {
        kind: FaultKind::Isolate,
        verb: "Isolate",
        past: "Isolated",
        explanation: "The node cannot reach the other nodes until you heal the cluster. Clients still reach it.",
    },
];

fn local(cluster: &ClusterSnapshot) -> Result<&LocalObservation, String> {
    cluster.local.as_ref().ok_or_else(|| NOT_LOCAL.to_owned())
}

fn dir_option(cluster: &ClusterSnapshot) -> Result<String, String> {
    Ok(format!(" --dir {}", shell::quote(&local(cluster)?.directory)))
}

fn control(console: &Console) -> Result<&dyn LocalControl, String> {
    console.options.local.as_deref().ok_or_else(|| NOT_LOCAL.to_owned())
}

fn subject<'a>(
    cluster: &'a ClusterSnapshot,
    given: &Parameters,
) -> Result<(&'static FaultChoice, &'a NodeStatus), String> {
    let fault = FAULTS.iter().find(|fault| fault.kind.name() == given.text("fault"));
    let node = given.number::<i32>("node")?.and_then(|id| cluster.nodes.get(&id));
    Ok((
        fault.ok_or("invalid fault: write kill, pause, restart or isolate")?,
        node.ok_or("the cluster has no such node")?,
    ))
}

struct Fault {
    fault: &'static FaultChoice,
    node: NodeStatus,
    dir_option: String,
}

fn fault_form(_: &Console, cluster: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let (fault, node) = subject(cluster, given)?;
    let body = html! { p { (fault.explanation) } (summary(&FailureImpact::of(cluster, &[node.id].into()))) };
    let form = ActionForm::new(format!("{} {}?", fault.verb, node.name()), fault.verb, body);
    Ok(ActionForm { is_watched: true, ..form.destructive() })
}

fn parse_fault(cluster: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    let dir_option = dir_option(cluster)?;
    let (fault, node) = subject(cluster, given)?;
    if given.has("if-down") && node.condition != NodeCondition::Faulty(NodeState::Down) {
        return Err(format!("{} has already been started", node.name()));
    }
    Ok(Box::new(Fault { fault, node: node.clone(), dir_option }))
}

impl Action for Fault {
    fn command(&self, _: &Console) -> String {
        format!("gregor cluster {} {}{}", self.fault.kind, self.node.id, self.dir_option)
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, String>> {
        Box::pin(async {
            let control = control(console)?;
            let history = &console.monitor.history;
            let id = self.node.id;
            let cluster = console.monitor.cluster();
            let began_at = time::wall_now();
            // To restart a node that is down only ends its fault.
            let is_new = self.node.condition != NodeCondition::Faulty(NodeState::Down);
            if is_new {
                history.lock().begin_injection(self.fault.kind, id, began_at, &cluster);
            }
            let result = control.inject(self.fault.kind, id).await;
            if is_new {
                history.lock().end_injection(id, began_at, time::wall_now(), result.is_err());
            }
            result.map(|()| format!("{} {}.", self.fault.past, self.node.name()).into())
        })
    }
}

/// Holds the option that selects the cluster's directory.
struct Heal(String);

impl Action for Heal {
    fn command(&self, _: &Console) -> String {
        format!("gregor cluster heal{}", self.0)
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, String>> {
        Box::pin(async {
            control(console)?.heal().await?;
            Ok("All nodes are running, and all replicas are in sync.".to_owned().into())
        })
    }
}

/// Holds whether the traffic starts.
struct Traffic(bool);

impl Action for Traffic {
    fn command(&self, console: &Console) -> String {
        let connection = console.options.command_arguments.iter().map(|word| format!(" {}", shell::quote(word)));
        let partitions = traffic::PARTITIONS;
        let rate = traffic::RATE;
        let connection = connection.collect::<String>();
        format!("gregor verify --for 10m --partitions {partitions} --rate {rate}{connection}")
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, String>> {
        Box::pin(async {
            if !self.0 {
                console.traffic.stop().await;
                return Ok("Stopped the sample traffic.".to_owned().into());
            }
            console.traffic.start(&console.monitor).await?;
            Ok(format!("Producing to {}. Now kill a broker, and watch its partitions move.", traffic::TOPIC).into())
        })
    }

    fn shows_in(&self, cluster: &ClusterSnapshot) -> bool {
        !self.0 || cluster.topic(traffic::TOPIC).is_ok()
    }
}
