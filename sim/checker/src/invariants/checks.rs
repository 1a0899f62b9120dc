//! Pure. The code that checks an invariant: a type with state, a function, or a list of forbidden anomalies.

use super::{Failure, Ledger, ObservedEvent, RunEnd, Verdict, excuses};
use crate::ledger::{Entity, Guarantee};
use history::transactions::{Anomaly, AnomalyKind};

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
            Self::Anomalies(kinds) => Box::new(ForbiddenAnomalies { kinds, judged: 0 }),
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

/// The guarantees without which the history of transactions may have any anomaly.
pub(super) const ANOMALY_NEEDS: &[Guarantee] =
    &[Guarantee::Records, Guarantee::WholePartition, Guarantee::GroupState, Guarantee::TransactionState];

struct ForbiddenAnomalies {
    kinds: &'static [AnomalyKind],
    /// The number of the history's anomalies that are judged. A later loss excuses none of them.
    judged: usize,
}

impl ForbiddenAnomalies {
    fn verdict(&mut self, ledger: &Ledger) -> Verdict {
        let history = &ledger.client_transactions;
        let new = &history.anomalies()[self.judged..];
        self.judged += new.len();

        for anomaly in new.iter().filter(|anomaly| self.kinds.contains(&anomaly.kind)) {
            let mut entities = entities_of(ledger, anomaly);
            if !entities.iter().any(|entity| excuses::is_excused(ledger, ANOMALY_NEEDS, entity)) {
                let transactions = anomaly.transactions.iter().map(|name| format!("; {}", history.describe(*name)));
                let message = anomaly.message.clone() + &transactions.collect::<String>();
                return Err(Failure { entity: entities.swap_remove(0), message });
            }
            ledger.exemptions.excuse_harm(anomaly.kind.outcomes());
        }
        Ok(())
    }
}

/// Returns all that an anomaly is about, with the most telling entity first.
fn entities_of(ledger: &Ledger, anomaly: &Anomaly) -> Vec<Entity> {
    let history = &ledger.client_transactions;
    let mut entities = Vec::from_iter(anomaly.group.as_deref().map(Entity::group));
    entities.extend(anomaly.transactions.iter().map(|name| Entity::Producer(history.producer_of(*name))));

    if let Some((partition, offset)) = &anomaly.record {
        // A group whose position was lost may process any input again.
        let tp = ledger.metadata.resolve_topic_id(partition).by_id();
        entities.push(if anomaly.group.is_some() { Entity::Partition(tp) } else { Entity::offset(tp, *offset) });
    }

    // Any transaction of a pipeline's group may be the torn one, and any at all if the anomaly names none.
    let is_of_pipeline = matches!(anomaly.kind, AnomalyKind::ProcessedTwice | AnomalyKind::NotProcessed);
    if let Some(group) = anomaly.group.as_ref().filter(|_| is_of_pipeline) {
        entities.extend(history.producers_in(group).into_iter().map(Entity::Producer));
    } else if anomaly.transactions.is_empty() {
        entities.push(Entity::Cluster);
    }
    entities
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
