//! Says when an open transaction holds records back, which would otherwise look like the end of a partition.

use super::{Offsets, has_connection};
use crate::{logging::announce, session::Session};
use administration::shell;
use client::{
    ClientError, Consumer, PartitionName,
    consumer::{ConsumerOptions, IsolationLevel},
};
use protocol::wording::counted;
use runtime::time::{self, Instant};
use std::time::Duration;

/// A transaction that ends within this time is ordinary traffic, or has been committed just before the command.
const PATIENCE: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Compares the last stable offsets of partitions with their high watermarks.
pub(super) struct HeldBackRecords<'a> {
    session: &'a Session,
    committed: Consumer,
    uncommitted: Consumer,
    checked_at: Instant,
    /// The last stable offsets with records behind them: at the last check, and those that have been reported.
    held: Offsets,
    reported: Offsets,
}

impl<'a> HeldBackRecords<'a> {
    /// Returns `None` for a consumer that no transaction holds back.
    pub(super) fn new(session: &'a Session, isolation: IsolationLevel) -> Option<Self> {
        let consumer = |isolation_level| {
            Consumer::new(session.cluster.clone(), ConsumerOptions { isolation_level, ..ConsumerOptions::default() })
        };
        (isolation == IsolationLevel::ReadCommitted).then(|| Self {
            session,
            committed: consumer(IsolationLevel::ReadCommitted),
            uncommitted: consumer(IsolationLevel::ReadUncommitted),
            checked_at: time::now(),
            held: Offsets::new(),
            reported: Offsets::new(),
        })
    }

    /// Returns where a consumer that starts at `from` ends, after a short wait for the transactions that are open now.
    /// One that begins at a partition's limit, or later, does not matter.
    pub(super) async fn settled_ends(&mut self, from: &Offsets, limits: &Offsets) -> Result<Offsets, ClientError> {
        let partitions: Vec<PartitionName> = from.keys().cloned().collect();
        let mut written = self.uncommitted.end_offsets(&partitions, self.session.timeout).await?;
        for (tp, end) in &mut written {
            *end = limits.get(tp).map_or(*end, |limit| (*end).min(*limit));
        }
        written.retain(|tp, end| from.get(tp).is_some_and(|from| from < end));
        let started_at = time::now();
        loop {
            let stable = self.committed.end_offsets(&partitions, self.session.timeout).await?;
            self.held = held_back(&stable, &written);
            if self.held.is_empty() || started_at.elapsed() >= PATIENCE {
                return Ok(stable);
            }
            time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Notes that these partitions have ended before their open transactions.
    pub(super) fn forget(&mut self, ended: &[PartitionName]) {
        for tp in ended {
            self.held.remove(tp);
        }
    }

    /// Reports the partitions that [`Self::settled_ends`] has cut short.
    pub(super) fn report_ends(&self) {
        report(&self.held);
    }

    /// From time to time, reports the partitions of a consumer that the same transaction has held back since the last
    /// time. A leader that does not respond has its own report.
    pub(super) async fn check(&mut self, consumer: &Consumer) {
        if self.checked_at.elapsed() < PATIENCE {
            return;
        }
        let mut partitions = consumer.assignment();
        partitions.retain(|tp| has_connection(self.session, tp));
        let written = self.uncommitted.end_offsets(&partitions, PATIENCE).await.unwrap_or_default();
        let stable = self.committed.end_offsets(&partitions, PATIENCE).await.unwrap_or_default();
        self.checked_at = time::now();

        let earlier = std::mem::replace(&mut self.held, held_back(&stable, &written));
        let mut lasting = self.held.clone();
        lasting.retain(|tp, offset| earlier.get(tp) == Some(offset) && self.reported.get(tp) != Some(offset));
        report(&lasting);
        self.reported.extend(lasting);
    }
}

/// Returns the last stable offsets that are below the high watermarks, which must have been listed first.
fn held_back(stable: &Offsets, written: &Offsets) -> Offsets {
    let mut held = stable.clone();
    held.retain(|tp, offset| written.get(tp).is_some_and(|end| *end > *offset));
    held
}

fn report(held: &Offsets) {
    let Some((tp, offset)) = held.first_key_value() else { return };
    let others = held.len() - 1;
    let more = if others > 0 { format!(", and of {}", counted(others, "more partition")) } else { String::new() };
    let describe = shell::command("topic describe", &tp.topic, &[], &[]);
    let message = format!(
        "an open transaction holds back the records of {tp} from offset {offset} on{more}: `{describe}` names it, and \
         --isolation read_uncommitted prints them"
    );
    announce(tracing::Level::WARN, &message);
}
