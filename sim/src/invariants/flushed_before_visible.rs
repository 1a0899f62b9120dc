//! Pure. No. 79: where a topic flushes every record (`flush.messages=1`), a record is on its leader's device before any consumer
//! reads it (`UnifiedLog.append` flushes before it returns, and the high watermark passes the record after that).

use super::Invariant;
use crate::{
    event::{Budget, ClientEvent},
    ledger::Ledger,
    observed::{Fact, Kinds, Observed},
};
use broker::event::ReplicaEvent;
use metadata::record::{ConfigResource, Record};
use protocol::ids::{BrokerId, Offset, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// See the module.
#[derive(Default)]
pub struct FlushedBeforeVisible {
    /// The topics that have flushed every record from the first one on.
    flushes: BTreeSet<TopicId>,
    /// The broker that last began to lead each partition. Restored metadata may name one that led long before.
    last_leaders: BTreeMap<TopicPartition, BrokerId>,
}

impl FlushedBeforeVisible {
    fn configured(&mut self, ledger: &Ledger) {
        let Some((_, Record::Config { resource: ConfigResource::Topic(topic), name, value }, _)) = &ledger.new_record
        else {
            return;
        };
        let Some(topic) = ledger.image.topic_by_name(topic).filter(|_| name == "flush.messages") else { return };
        let is_empty = ledger
            .committed
            .iter()
            .all(|(of, committed)| of.topic_id != topic.id || committed.true_high_watermark == Offset::ZERO);
        match value.as_deref() == Some("1") && is_empty {
            true => drop(self.flushes.insert(topic.id)),
            false => drop(self.flushes.remove(&topic.id)),
        }
    }
}

impl Invariant for FlushedBeforeVisible {
    fn name(&self) -> &'static str {
        "flushed_before_visible"
    }

    fn claim(&self) -> &'static str {
        "79: where every record is flushed, consumers read only what is on the device"
    }

    fn judges(&self) -> Kinds {
        Kinds::REPLICA | Kinds::CONTROLLER | Kinds::CLIENT
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        self.configured(ledger);
        if let Fact::Replica(ReplicaEvent::BecameLeader { partition, .. }) = observed.fact {
            self.last_leaders.insert(*partition, observed.broker);
        }
        let Fact::Client(ClientEvent::Polled { from, offset, .. }) = observed.fact else { return Ok(()) };
        let of = from.by_id();
        // Where faults may destroy what was flushed, its next leader does not have it.
        if !self.flushes.contains(&of.topic_id) || ledger.budget == Budget::Beyond {
            return Ok(());
        }
        let leader = match ledger.is_quorum_restored() {
            true => self.last_leaders.get(&of).copied(),
            false => ledger.image.partition(of).and_then(|state| state.leader),
        };
        let Some(leader) = leader else { return Ok(()) };
        let synced = ledger.replica(leader, of).map_or(Offset::ZERO, |replica| replica.synced);
        if *offset < synced {
            return Ok(());
        }
        Err(format!(
            "{from}: a consumer read offset {offset}, and the log of leader {leader} is on the device up to {synced}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::stories::{Story, orders},
        *,
    };
    use storage::event::{LogEvent, Origin};

    #[test]
    fn consumer_that_reads_before_the_flush_is_found_where_every_record_is_flushed() {
        let advances = |interval: &str, flushed| {
            let fixture = Story::new(FlushedBeforeVisible::default()).cluster();
            let resource = ConfigResource::Topic("orders".into());
            let flush = Record::Config { resource, name: "flush.messages".into(), value: Some(interval.into()) };
            let fixture = fixture.record(flush).append(1, 0, 0, 7, Origin::Leader);
            let fixture = fixture.log(1, LogEvent::Synced { partition: orders(), up_to: Offset(flushed) });
            fixture.polled(1, 0, 7).verdict
        };
        assert!(advances("1", 1).is_ok());
        assert!(advances("1", 0).is_err());
        assert!(advances("5", 0).is_ok());
    }
}
