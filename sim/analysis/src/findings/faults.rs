//! Pure. Finds the fault behind a decision: one that has hit the host which the decision names, in a way that can
//! produce its reason. A fault elsewhere is no cause, however close in time.

use super::{
    Explainer, NOTABLE_OUTAGE, REACTION_TIME,
    chain::{Chain, Wait},
};
use protocol::{
    api::{self, ApiKey},
    wording::seconds,
};
use scenario::fault::{DiskEffect, FaultKind, ProcessEffect};
use sim::{
    event::{FIRST_CLIENT, Impairment},
    recording::causes::FaultSpan,
    time::SimTime,
};
use std::{cmp::Reverse, ops::Range};

/// A host, and the traffic with others that a decision or a client depended on.
#[derive(Clone, Copy)]
pub(super) struct Route<'a> {
    pub host: i32,
    pub peers: &'a [i32],
    pub apis: &'a [ApiKey],
}

impl Route<'_> {
    /// Returns whether a fault impairs the host or that traffic. The process and the disks of a peer do not count.
    pub fn is_hit_by(self, fault: &FaultSpan) -> bool {
        let joins = |one: i32, other: i32| {
            (one == self.host && self.peers.contains(&other)) || (other == self.host && self.peers.contains(&one))
        };
        match &fault.impairs {
            Impairment::Nodes(nodes) if fault.kind == FaultKind::ControlDelay => {
                nodes.contains(&self.host) && self.apis.contains(&api::BROKER_HEARTBEAT)
            }
            Impairment::Nodes(nodes) => nodes.contains(&self.host) && (hits_process(fault) || hits_disk(fault)),
            Impairment::Link(one, other) | Impairment::Delay(one, other, _) => joins(*one, *other),
            Impairment::Cut(_, links) => links.iter().any(|(from, to)| joins(*from, *to)),
            Impairment::Connecting(node, hosts) => hosts.iter().any(|host| joins(*node, *host)),
            Impairment::Messages(sender, key) => {
                let serves_clients = self.peers.iter().any(|peer| *peer >= FIRST_CLIENT);
                let is_sender = if serves_clients { self.peers.contains(sender) } else { *sender == self.host };
                is_sender && self.apis.contains(key)
            }
        }
    }
}

fn hits_process(fault: &FaultSpan) -> bool {
    !matches!(fault.kind.effects().process, ProcessEffect::None | ProcessEffect::RemovedFromQuorum)
}

pub(super) fn hits_disk(fault: &FaultSpan) -> bool {
    fault.kind.effects().disk != DiskEffect::None
}

pub(super) fn ends_process(fault: &FaultSpan) -> bool {
    let process = fault.kind.effects().process;
    process.is_crash() || process == ProcessEffect::Restarted
}

/// Returns whether a fault ends or pauses a process.
pub(super) fn stops_process(fault: &FaultSpan) -> bool {
    ends_process(fault) || fault.kind.effects().process == ProcessEffect::Paused
}

/// Returns whether a fault stops all that it hits, where others only delay it.
pub(super) fn is_total(fault: &FaultSpan) -> bool {
    stops_process(fault) || fault.kind.effects().network.blocks_links()
}

/// Returns when the target of a fault works again.
pub(super) fn end_of(fault: &FaultSpan) -> SimTime {
    if fault.kind.effects().process == ProcessEffect::Lost { SimTime::NEVER } else { fault.to }
}

impl Explainer<'_> {
    /// Returns the faults that were in progress at some time of a period.
    pub(super) fn faults_in(&self, period: Range<SimTime>) -> impl Iterator<Item = &FaultSpan> {
        self.causes.faults.values().filter(move |fault| fault.from <= period.end && end_of(fault) >= period.start)
    }

    /// Returns the fault that explains why a route was silent in a period: the most severe one that lasted longest.
    pub(super) fn fault_on(&self, route: Route<'_>, silence: Range<SimTime>) -> Option<&FaultSpan> {
        let end = silence.end;
        let hits = self.faults_in(silence).filter(|fault| route.is_hit_by(fault));
        hits.max_by_key(|fault| (is_total(fault), end_of(fault).min(end), Reverse(fault.from)))
    }

    /// Returns the last fault of a sort that a host had in a period.
    pub(super) fn fault_of(
        &self,
        host: i32,
        is_of_sort: fn(&FaultSpan) -> bool,
        period: Range<SimTime>,
    ) -> Option<&FaultSpan> {
        self.faults_in(period).filter(|fault| fault.nodes.contains(&host) && is_of_sort(fault)).last()
    }

    /// Adds the start of a fault to a chain.
    pub(super) fn add_fault(&self, chain: &mut Chain, fault: &FaultSpan) {
        chain.event(fault.from, &fault.what);
    }

    /// Adds the end of a fault to a chain, if it has one.
    pub(super) fn add_recovery(&self, chain: &mut Chain, fault: &FaultSpan) {
        match (&fault.ending, &fault.nodes[..]) {
            _ if end_of(fault) == SimTime::NEVER => {}
            (Some(ending), _) => chain.event(fault.to, ending),
            (None, [node]) if *node < FIRST_CLIENT && ends_process(fault) => {
                chain.event(fault.to, format!("{} starts", self.names.name(*node)));
            }
            (None, _) => {}
        }
    }

    /// Returns a wait that lasts until a fault ends.
    pub(super) fn until_recovery(&self, from: SimTime, fault: &FaultSpan, mut chain: Chain) -> Wait {
        self.add_recovery(&mut chain, fault);
        let mut wait = Wait::new(from, end_of(fault), chain);
        // TCP doubles its pauses, so a connection can stay silent for as long again as it was cut.
        if fault.kind.effects().network.blocks_links() && wait.to < SimTime::NEVER {
            wait.reaction = REACTION_TIME.max(wait.to - wait.from);
        }
        if matches!(fault.impairs, Impairment::Messages(..) | Impairment::Delay(..)) && wait.to < SimTime::NEVER {
            let steps = self.scenario.timeline.iter().filter(|step| step.fault == Some(fault.kind));
            if let Some(delay) = steps.filter_map(|step| step.delay).map(|delay| delay.0).max()
                && delay >= NOTABLE_OUTAGE
            {
                wait.reaction += delay;
                wait.chain.remark(wait.to, format!("what is held by then arrives up to {} later", seconds(delay)));
            }
        }
        wait
    }
}
