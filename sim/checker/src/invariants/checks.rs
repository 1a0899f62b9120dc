//! Pure. The code that checks an invariant: a type with state, a function, or a list of forbidden anomalies.

use super::{Ledger, ObservedEvent, RunEnd};
use history::transactions::AnomalyKind;

/// The checks of one invariant in one run, with their state.
///
/// # Errors
/// Each check returns a violation message that names the two conflicting facts.
pub(super) trait Check {
    /// Checks an event before the ledger applies it, for events that overwrite the state that the check needs.
    fn precheck(&mut self, _ledger: &Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Checks an event after the ledger has applied it.
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String>;

    /// Checks the whole run, after all faults are healed and the final drain has finished.
    fn at_end(&mut self, _ledger: &mut Ledger, _end: &RunEnd) -> Result<(), String> {
        Ok(())
    }
}

/// [`Check::check`] without state.
pub(super) type EventCheck = fn(&mut Ledger, &ObservedEvent<'_>) -> Result<(), String>;
/// [`Check::at_end`] without state.
pub(super) type EndCheck = fn(&mut Ledger, &RunEnd) -> Result<(), String>;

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
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        self(ledger, observed)
    }
}

struct OnlyAtEnd(EndCheck);

impl Check for OnlyAtEnd {
    fn check(&mut self, _ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        Ok(())
    }

    fn at_end(&mut self, ledger: &mut Ledger, end: &RunEnd) -> Result<(), String> {
        self.0(ledger, end)
    }
}

struct ForbiddenAnomalies(&'static [AnomalyKind]);

impl ForbiddenAnomalies {
    fn verdict(&self, ledger: &Ledger) -> Result<(), String> {
        let history = &ledger.client_transactions;
        let Some(anomaly) =
            ledger.exemption_rules().unexcused_anomalies().find(|anomaly| self.0.contains(&anomaly.kind))
        else {
            return Ok(());
        };
        let transactions = anomaly.transactions.iter().map(|name| format!("; {}", history.describe(*name)));
        Err(anomaly.message.clone() + &transactions.collect::<String>())
    }
}

impl Check for ForbiddenAnomalies {
    fn check(&mut self, ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        self.verdict(ledger)
    }

    fn at_end(&mut self, ledger: &mut Ledger, _end: &RunEnd) -> Result<(), String> {
        ledger.finish_client_transactions();
        self.verdict(ledger)
    }
}
