//! The actions on a local cluster: the faults of its nodes, their end, and the sample traffic.

use super::{Action, ActionForm, ActionKind, ActionOutcome};
use crate::{
    Console, LocalControl, LocalObservation,
    pages::{
        what_if::summary,
        widgets::{capitalized, sentence},
    },
    parameters::Parameters,
    shell,
    snapshot::{ClusterSnapshot, NodeCondition, NodeStatus},
    traffic,
    what_if::FailureImpact,
};
use administration::{
    changes::{ChangeEffect, ChangeFailure},
    health::NodeState,
};
use futures_util::future::BoxFuture;
use maud::html;
use runtime::time;
use scenario::fault::real::{NodeAction, NodeFault};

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

/// Returns the faults that the card of a node offers. A rolling restart of one node would only be a restart.
pub(crate) fn faults_of_one_node() -> impl Iterator<Item = NodeFault> {
    NodeFault::ALL.into_iter().filter(|fault| fault.action != NodeAction::RollingRestart)
}

fn local(cluster: &ClusterSnapshot) -> Result<&LocalObservation, String> {
    cluster.local.as_ref().ok_or_else(|| NOT_LOCAL.to_owned())
}

fn dir_option(cluster: &ClusterSnapshot) -> Result<String, String> {
    Ok(format!(" --dir {}", shell::quote(&local(cluster)?.directory)))
}

fn control(console: &Console) -> Result<&dyn LocalControl, String> {
    console.options.local.as_deref().ok_or_else(|| NOT_LOCAL.to_owned())
}

fn subject<'a>(cluster: &'a ClusterSnapshot, given: &Parameters) -> Result<(NodeFault, &'a NodeStatus), String> {
    let fault = NodeFault::parse(given.text("fault"))?;
    let node = given.number::<i32>("node")?.and_then(|id| cluster.nodes.get(&id));
    Ok((fault, node.ok_or("the cluster has no such node")?))
}

struct Fault {
    fault: NodeFault,
    node: NodeStatus,
    dir_option: String,
}

fn fault_form(_: &Console, cluster: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let (fault, node) = subject(cluster, given)?;
    let body = html! {
        p { (sentence(fault.summary)) }
        @if fault.moves_leaders() { (summary(&FailureImpact::of(cluster, &[node.id].into()))) }
    };
    let label = capitalized(fault.name());
    let form = ActionForm::new(format!("{label} {}?", node.name()), &label, body);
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

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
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
            let result = control.inject(self.fault, id).await;
            if is_new {
                let is_not_done = result.as_ref().is_err_and(|failure| failure.effect == ChangeEffect::NotDone);
                history.lock().end_injection(id, began_at, time::wall_now(), is_not_done);
            }
            result.map(|()| format!("{} was {}.", capitalized(&self.node.name()), self.fault.participle).into())
        })
    }
}

/// Holds the option that selects the cluster's directory.
struct Heal(String);

impl Action for Heal {
    fn command(&self, _: &Console) -> String {
        format!("gregor cluster heal{}", self.0)
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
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

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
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
