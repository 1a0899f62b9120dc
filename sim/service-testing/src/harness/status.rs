//! Reports how far a run has got, for the process that waits for it.

use super::{Shared, State, now};
use crate::journal::ExchangeKind;
use protocol::wording::counted;
use runtime::time;
use scenario::Peer;
use serde::{Deserialize, Serialize};
use sim::external::PassedRound;
use std::{sync::Arc, time::Duration};

const ACTIVITY_INTERVAL: Duration = Duration::from_millis(500);
/// A service that has been quiet for this long has probably finished.
const FINISHED_AFTER: Duration = Duration::from_secs(2);

/// How far a run has got.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunStatus {
    /// In a few words, what the run waits for, or in a run without faults what the service has done so far.
    pub activity: String,
    /// The rounds before the current one.
    pub earlier_rounds: Vec<PassedRound>,
}

impl State {
    /// Changes the status, and reports it.
    pub(super) fn change_status(&mut self, change: impl FnOnce(&mut RunStatus)) {
        change(&mut self.status);
        if let Some(reports) = &self.status_reports {
            // The host may have closed.
            reports.send(self.status.clone()).ok();
        }
    }
}

/// Keeps the activity in the status current.
pub async fn follow_activity(shared: Arc<Shared>) {
    loop {
        shared.note_activity();
        time::sleep(ACTIVITY_INTERVAL).await;
    }
}

impl Shared {
    /// Reports what a run with faults waits for.
    pub(super) fn note_awaited(&self, what: &str) {
        let activity = format!("waiting for {what}");
        let mut state = self.state.lock();
        if !self.scenario.timeline.is_empty() && activity != state.status.activity {
            state.change_status(|status| status.activity = activity);
        }
    }

    /// Reports what keeps a round from ending. `quiet_needed` is how long the service must do nothing, if known.
    pub(super) fn note_wait_of_round(&self, quiet_needed: Option<Duration>) {
        let (is_in_outage, is_caught_up) = {
            let state = self.state.lock();
            (now() < state.journal.outage_ends_at, state.journal.is_caught_up(now()))
        };
        match quiet_needed.filter(|needed| *needed >= FINISHED_AFTER) {
            _ if is_in_outage => self.note_awaited("the outage to end"),
            _ if !is_caught_up => self.note_awaited("it to be ready and take its input"),
            Some(needed) => self.note_awaited(&format!("{} s of quiet (--settles-within)", needed.as_secs())),
            None => self.note_awaited("its outputs and commits"),
        }
    }

    fn note_activity(&self) {
        let mut state = self.state.lock();
        let activity = if state.is_set_up { self.describe_activity(&state) } else { "setting up".into() };
        if activity != state.status.activity {
            state.change_status(|status| status.activity = activity);
        }
    }

    fn describe_activity(&self, state: &State) -> String {
        let journal = &state.journal;
        let instances = || journal.instances.values();
        let mut parts = Vec::new();
        if self.service.input_url.is_some() && instances().all(|status| status.is_running && !status.lacks_listener) {
            parts.push("listening".to_owned());
        }
        if instances().any(|status| status.has_connected) {
            parts.push("connected to Kafka".into());
        }
        if let Some(group) = &state.traffic.first_group
            && instances().any(|status| status.joined_at.is_some())
        {
            parts.push(format!("joined '{group}'"));
        }
        if state.began_at.is_none() {
            parts.insert(0, "starting".into());
            return parts.join(", ");
        }

        if !journal.reads_file() {
            parts.push(format!("{} of {}", journal.deliveries.len(), counted(journal.ids.len(), "input")));
        }
        if !self.service.output.is_empty() || self.service.webhook {
            parts.push(counted(self.count_outputs(state), "output"));
        }
        if journal.is_caught_up(now()) && now() >= journal.active_at + FINISHED_AFTER {
            parts.push("waiting for more".into());
        }
        parts.join(", ")
    }

    /// Returns the number of outputs with an id that the brokers and the webhook have accepted.
    fn count_outputs(&self, state: &State) -> usize {
        let calls = state.journal.calls().map(|(_, call)| call);
        let mut count = calls.filter(|call| call.api.peer == Peer::Webhook && call.has_succeeded()).count();
        for (_, exchange) in state.journal.exchanges().filter(|(_, it)| matches!(it.kind, ExchangeKind::Write { .. })) {
            for part in exchange.parts.iter().filter(|part| exchange.has_accepted(part)) {
                if self.service.output.iter().any(|topic| **topic == *part.tp.topic) {
                    count += part.ids.len();
                }
            }
        }
        count
    }
}
