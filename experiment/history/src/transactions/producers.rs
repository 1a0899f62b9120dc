//! Pure. The successive producers of each transactional id: their ids and epochs, which one fences which, and whether a
//! fatal error has a cause outside the cluster.

use super::{AnomalyKind, Ordinal, Outcome, TransactionHistory};
use crate::event::TransactionName;
use client::{TransactionError, UnansweredRequests};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId},
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
use std::sync::Arc;

/// The current producer of a client.
struct Instance {
    transactional_id: Arc<str>,
    /// When it invoked `init_transactions`, which identifies it.
    invoked_at: Ordinal,
    /// The number of initializations of its transactional id that had completed by then.
    predecessors: usize,
    /// Its id and epoch. Until it is initialized, the latest that its predecessors had.
    producer: Option<ProducerIdAndEpoch>,
    is_initialized: bool,
    /// The protocol of its latest transaction.
    version: Option<TransactionVersion>,
    /// The totals at the beginning of its latest transaction.
    unanswered: UnansweredRequests,
}

/// A successful `init_transactions`.
struct Initialization {
    client: u32,
    invoked_at: Ordinal,
    producer: ProducerIdAndEpoch,
}

#[derive(Default)]
struct TransactionalId {
    initializations: Vec<Initialization>,
    /// The initializations without a result. Those of crashed clients stay, because their requests may still arrive.
    initializing: u32,
    /// The unanswered InitProducerId requests that have not explained a fenced producer yet.
    late_inits: u32,
    latest: Option<ProducerIdAndEpoch>,
}

/// The holder of a producer id.
struct Holder {
    transactional_id: Arc<str>,
    /// The highest epoch, and the instance that has it.
    highest: (ProducerEpoch, Ordinal),
}

#[derive(Default)]
pub(super) struct Producers {
    instances: SortedMap<u32, Instance>,
    ids: SortedMap<Arc<str>, TransactionalId>,
    holders: SortedMap<ProducerId, Holder>,
}

impl Producers {
    /// Records the id and epoch of a client's producer.
    ///
    /// # Errors
    /// Says why the producer cannot have them.
    fn assign(&mut self, client: u32, producer: ProducerIdAndEpoch) -> Result<(), String> {
        let Some(instance) = self.instances.get_mut(&client) else { return Ok(()) };
        let was_initialized = std::mem::replace(&mut instance.is_initialized, true);
        let before = instance.producer.replace(producer).filter(|before| before.id == producer.id);
        let id = self.ids.entry(instance.transactional_id.clone()).or_default();
        if id.latest.is_none_or(|latest| latest.id != producer.id || latest.epoch < producer.epoch) {
            id.latest = Some(producer);
        }
        let own = (producer.epoch, instance.invoked_at);
        let first = || Holder { transactional_id: instance.transactional_id.clone(), highest: own };
        let holder = self.holders.entry(producer.id).or_insert_with(first);
        let highest = holder.highest;
        holder.highest = highest.max(own);
        if producer.id.0 < 0 || producer.epoch.0 < 0 {
            return Err("which is negative".into());
        }
        if holder.transactional_id != instance.transactional_id {
            return Err(format!("but that id belongs to {}", holder.transactional_id));
        }
        if highest.0 == producer.epoch && highest != own {
            return Err("which another producer also has".into());
        }
        match before.filter(|before| before.epoch > producer.epoch || !was_initialized && *before == producer) {
            Some(before) => Err(format!("after epoch {}", before.epoch)),
            None => Ok(()),
        }
    }

    /// Returns the other producers of the instance's transactional id that were initialized since it started.
    fn rivals<'a>(&'a self, instance: &'a Instance) -> impl Iterator<Item = &'a Initialization> {
        let since = &self.ids[&instance.transactional_id].initializations[instance.predecessors..];
        since.iter().filter(|other| other.invoked_at != instance.invoked_at)
    }
}

impl TransactionHistory {
    pub(super) fn init_invoked(&mut self, client: u32, transactional_id: &Arc<str>) {
        let id = self.producers.ids.entry(transactional_id.clone()).or_default();
        id.initializing += 1;
        let instance = Instance {
            transactional_id: transactional_id.clone(),
            invoked_at: self.now,
            predecessors: id.initializations.len(),
            producer: id.latest,
            is_initialized: false,
            version: None,
            unanswered: UnansweredRequests::default(),
        };
        self.producers.instances.insert(client, instance);
    }

    pub(super) fn initialized(&mut self, client: u32, producer: ProducerIdAndEpoch, unanswered: UnansweredRequests) {
        let Some(instance) = self.producers.instances.get(&client) else { return };
        let id = self.producers.ids.entry(instance.transactional_id.clone()).or_default();
        id.initializing -= 1;
        id.late_inits += unanswered.inits;
        id.initializations.push(Initialization { client, invoked_at: instance.invoked_at, producer });
        if let Err(why) = self.producers.assign(client, producer) {
            let message = format!("{} is initialized as {producer}, {why}", self.names.name(client));
            self.report(AnomalyKind::InvalidProducerEpoch, &[], message);
        }
    }

    pub(super) fn producer_began(
        &mut self,
        name: TransactionName,
        (producer, version): (ProducerIdAndEpoch, TransactionVersion),
        unanswered: UnansweredRequests,
    ) {
        let Some(instance) = self.producers.instances.get_mut(&name.client) else { return };
        instance.unanswered = unanswered;
        let changes_protocol = instance.version.replace(version).is_some_and(|before| before != version);
        let verdict = match instance.producer == Some(producer) {
            true if changes_protocol => Err("which has also used the other protocol".into()),
            true => Ok(()),
            false => self.producers.assign(name.client, producer),
        };
        if let Err(why) = verdict {
            self.report(AnomalyKind::InvalidProducerEpoch, &[name], format!("{name} is of {producer}, {why}"));
        }
    }

    /// Returns a client that has certainly fenced the current transaction of `client`.
    pub(super) fn fenced_by(&self, client: u32) -> Option<u32> {
        let transaction = &self.transactions[self.current.get(&client)?];
        let own = transaction.producer;
        // Producer ids have no order, so only the time shows that a rival with another id came later.
        let is_later = |rival: &&Initialization| {
            rival.producer.id == own.id && rival.producer.epoch > own.epoch || rival.invoked_at > transaction.began_at
        };
        self.producers.rivals(self.producers.instances.get(&client)?).find(is_later).map(|rival| rival.client)
    }

    pub(super) fn failed(&mut self, client: u32, error: &TransactionError, unanswered: UnansweredRequests) {
        let Some(instance) = self.producers.instances.remove(&client) else { return };
        let name = self.current.get(&client).copied();
        let is_fatal = matches!(error, TransactionError::Fatal(_));
        if !is_fatal || !self.explains_failure((&instance, name), error, unanswered) {
            let id = &instance.transactional_id;
            let message = format!("{} is the only producer of {id}, but it failed: {error}", self.names.name(client));
            self.report(AnomalyKind::FatalError, name.as_slice(), message);
        }
    }

    /// Returns whether a correct cluster may return this fatal error.
    fn explains_failure(
        &mut self,
        (instance, name): (&Instance, Option<TransactionName>),
        error: &TransactionError,
        unanswered: UnansweredRequests,
    ) -> bool {
        let id = &self.producers.ids[&instance.transactional_id];
        let is_rival_initializing = id.initializing > u32::from(!instance.is_initialized);
        if is_rival_initializing || self.producers.rivals(instance).next().is_some() {
            return true;
        }
        // Once the id has expired, even a fenced predecessor can take it back.
        let is_unmapped = error.code() == Some(ErrorCode::InvalidProducerIdMapping);
        if self.ids_expire && (is_unmapped || error.is_fenced() && instance.predecessors > 0) {
            return true;
        }
        if let Some(name) = name {
            let transaction = &self.transactions[&name];
            // Before version 2, a producer cannot learn the outcome of a repeated commit if the transaction has timed
            // out since, or a delayed request has begun another.
            let has_repeated_commit = transaction.outcome == Outcome::Unknown
                && !transaction.version.bumps_epoch()
                && (unanswered.commits > instance.unanswered.commits
                    || unanswered.writes > instance.unanswered.writes
                    || transaction.late.earlier_write);
            let is_ended = error.code() == Some(ErrorCode::InvalidTxnState);
            if has_repeated_commit || is_ended && self.exempt(name, AnomalyKind::FatalError) {
                return true;
            }
        }
        // A delayed InitProducerId looks like a new producer to the coordinator.
        let id = self.producers.ids.entry(instance.transactional_id.clone()).or_default();
        let is_late_init = (error.is_fenced() || is_unmapped) && id.late_inits > 0;
        id.late_inits -= u32::from(is_late_init);
        is_late_init
    }
}
