//! Pure. The code that checks an invariant: a type with state, a function, or a list of forbidden anomalies.

use super::{Failure, Ledger, ObservedEvent, RunEnd, Verdict};
use crate::ledger::Entity;
use history::transactions::AnomalyKind;

/// The checks of one invariant in one run, with their state.
pub(super) trait Check {
    /// Checks an event before the ledger applies it, for events that overwrite the state that the check needs.
    fn precheck(&mut self, _ledger: &Ledger, _observed: &ObservedEvent<'_>) -> Verdict {
        Ok(())
    }

    /// Checks an event after the ledger has applied it.
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict;

    /// Checks the whole run, after all faults are healed and the final drain has finished.
    fn at_end(&mut self, _ledger: &mut Ledger, _end: &RunEnd) -> Verdict {
        Ok(())
    }
}

/// [`Check::check`] without state.
pub(super) type EventCheck = fn(&mut Ledger, &ObservedEvent<'_>) -> Verdict;
/// [`Check::at_end`] without state.
pub(super) type EndCheck = fn(&mut Ledger, &RunEnd) -> Verdict;

/// Where the checks of an invariant come from.
#[derive(Clone, Copy)]
pub(super) enum CheckSource {
    State(fn() -> Box<dyn Check>),
    Event(EventCheck),
    End(EndCheck),
    Anomalies(&'static [AnomalyKind]),
}

impl CheckSource {
    /// Returns the checks for a new run.
    pub(super) fn start(self) -> Box<dyn Check> {
        match self {
            Self::State(create) => create(),
            Self::Event(check) => Box::new(check),
            Self::End(check) => Box::new(OnlyAtEnd(check)),
            Self::Anomalies(kinds) => Box::new(ForbiddenAnomalies(kinds)),
        }
    }
}

impl Check for EventCheck {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self(ledger, observed)
    }
}

struct OnlyAtEnd(EndCheck);

impl Check for OnlyAtEnd {
    fn check(&mut self, _ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Verdict {
        Ok(())
    }

    fn at_end(&mut self, ledger: &mut Ledger, end: &RunEnd) -> Verdict {
        self.0(ledger, end)
    }
}

struct ForbiddenAnomalies(&'static [AnomalyKind]);

impl ForbiddenAnomalies {
    fn verdict(&self, ledger: &Ledger) -> Verdict {
        let history = &ledger.client_transactions;
        let Some(anomaly) =
            ledger.exemption_rules().unexcused_anomalies().find(|anomaly| self.0.contains(&anomaly.kind))
        else {
            return Ok(());
        };
        let transactions = anomaly.transactions.iter().map(|name| format!("; {}", history.describe(*name)));
        let entity = match (&anomaly.group, anomaly.transactions.first(), &anomaly.record) {
            (Some(group), ..) => Entity::group(group),
            (None, Some(name), _) => Entity::Producer(history.producer_of(*name)),
            (None, None, Some((partition, offset))) => Entity::offset(partition.by_id(), *offset),
            (None, None, None) => Entity::Cluster,
        };
        Err(Failure { entity, message: anomaly.message.clone() + &transactions.collect::<String>() })
    }
}

impl Check for ForbiddenAnomalies {
    fn check(&mut self, ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Verdict {
        self.verdict(ledger)
    }

    fn at_end(&mut self, ledger: &mut Ledger, _end: &RunEnd) -> Verdict {
        ledger.finish_client_transactions();
        self.verdict(ledger)
    }
}
