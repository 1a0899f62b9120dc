//! Pure. The form of the invariants that the [transaction history](history::transactions) checks.

use crate::{
    event::observed::{EventKinds, ObservedEvent},
    invariants::{Invariant, RunEnd},
    ledger::Ledger,
};
use history::{outcomes::RecordRemoval, transactions::AnomalyKind};

/// An invariant that holds while the client history has no anomaly of some kinds.
pub struct TransactionProperty {
    /// The file name of the invariant.
    pub name: &'static str,
    /// Its number and statement.
    pub description: &'static str,
    /// The kinds of anomalies that violate it.
    pub forbids: &'static [AnomalyKind],
    /// Whether the client history decides it only if brokers remove no records.
    pub needs_full_log: bool,
}

impl TransactionProperty {
    fn verdict(&self, ledger: &Ledger) -> Result<(), String> {
        let history = &ledger.client_transactions;
        let Some(anomaly) = ledger.anomalies().find(|anomaly| self.forbids.contains(&anomaly.kind)) else {
            return Ok(());
        };
        let transactions = anomaly.transactions.iter().map(|name| format!("; {}", history.describe(*name)));
        Err(anomaly.message.clone() + &transactions.collect::<String>())
    }
}

impl Invariant for TransactionProperty {
    fn name(&self) -> &'static str {
        self.name
    }

    fn description(&self) -> &'static str {
        self.description
    }

    fn holds_in_history(&self, removal: RecordRemoval) -> bool {
        !self.needs_full_log || removal == RecordRemoval::None
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::CLIENT | EventKinds::TRANSACTION
    }

    fn check(&mut self, ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        self.verdict(ledger)
    }

    fn at_end(&mut self, ledger: &mut Ledger, _end: &RunEnd) -> Result<(), String> {
        ledger.finish_client_transactions();
        self.verdict(ledger)
    }
}
