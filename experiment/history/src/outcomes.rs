//! Pure. Outcomes: what the clients of a run experienced, such as lost records and outages.
//!
//! An invariant says whether the cluster is correct. An outcome is a measurement: a configuration may permit any value,
//! and no exemption of an invariant changes it. The counts of records come from one accounting, in which every send,
//! record and transaction gets a [`Fate`].

mod delays;
mod fates;
mod key_order;
mod log;
mod meter;
mod offsets;
mod outages;
mod ownership;
mod reads;
mod rebalance_times;
mod rebalances;
mod scope;
mod shares;
mod tombstones;
mod topics;
mod transactions;

pub use delays::DelaySeries;
pub use fates::{Fate, Fates, Tally};
pub use log::{FinalLog, TopicRemoval};
pub use meter::{MeasuredRecord, Measurements, OutcomeMeter};
pub use outages::{Outage, WaitingClient};
pub use ownership::{JoiningMember, OwnerPeriod, OwnerPeriods, OwnerState, PartitionOwner};
pub use reads::{AbandonedTopic, Processing, Repetition};
pub use rebalance_times::RebalanceSpan;
pub use rebalances::CompletedRebalance;
pub use scope::Scope;

use serde::{Deserialize, Serialize};

/// The records that brokers may remove from a log without that showing in the client history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordRemoval {
    /// No records are removed.
    None,
    /// Log compaction removes records that have a later record with the same key.
    Compaction,
    /// Retention or DeleteRecords may remove any record.
    Deletion,
}

macro_rules! outcomes {
    ($($(#[$doc:meta])* $key:ident: $name:ident $field:ident $is_time:tt,)*) => {
        /// The outcomes of one run. A value is `None` if the run lacks the clients to measure it, or ended too early.
        /// `docs/scenario-outcomes.md` defines them.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub struct Outcomes {
            $($(#[$doc])* pub $field: Option<u64>,)*
        }

        /// Names a field of [`Outcomes`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum OutcomeName {
            $($(#[$doc])* $name,)*
        }

        impl OutcomeName {
            /// All variants, in the order in which tables show them.
            pub const ALL: [Self; [$(Self::$name),*].len()] = [$(Self::$name),*];

            /// Returns the key in a scenario's `[expect]` table.
            pub fn key(self) -> &'static str {
                [$(stringify!($key)),*][self as usize]
            }

            /// Returns whether the value is a time in milliseconds, and not a count.
            pub fn is_time(self) -> bool {
                [$($is_time),*][self as usize]
            }
        }

        impl Outcomes {
            fn field(&mut self, name: OutcomeName) -> &mut Option<u64> {
                match name {
                    $(OutcomeName::$name => &mut self.$field,)*
                }
            }
        }
    };
}

/// Calls a macro with all outcomes. Each has its description in the reference of `[expect]`, its key there, its
/// [`OutcomeName`], its field in [`Outcomes`], and whether it is a time.
#[macro_export]
macro_rules! with_outcomes {
    ($define:ident) => {
        $define! {
            /// Records whose send succeeded. The default is at least 1 if there is a producer.
            acknowledged: Acknowledged acknowledged false,
            /// Acknowledged records that are missing at the end, though no retention, compaction or deletion removed
            /// them. The records of a transaction count once it has committed, also if the brokers have aborted them.
            /// The default is 0.
            lost: Lost lost false,
            /// Extra copies of records in the log, and extra committed outputs of a pipeline for one input. The default
            /// is 0.
            duplicated: Duplicated duplicated false,
            /// Records behind a later one of the same producer and partition. The default is 0.
            reordered: Reordered reordered false,
            /// Records that a group or a consumer processed after a later one with the same key, from any partition.
            /// The default is any, but 0 if a step adds partitions to a topic with keys, unless `reordered` is allowed.
            reordered_by_key: ReorderedByKey reordered_by_key false,
            /// Records that a group or a consumer passed without processing them, while they were in the log. The
            /// default is 0.
            skipped: Skipped skipped false,
            /// Records that were deleted before a group or a consumer got them. The default is 0.
            expired: Expired expired false,
            /// Records that a group or a consumer never reached, though it had time to catch up, or that are behind a
            /// transaction that never ends. The default is 0.
            unread: Unread unread false,
            /// Records that a share group received but never processed, and finished without a dead letter: a member
            /// rejected them, or they reached the delivery limit. The default is 0.
            given_up: GivenUp given_up false,
            /// Records that a share group gave up, and that are in its dead-letter topic. The default is 0.
            dead_lettered: DeadLettered dead_lettered false,
            /// Transactions of which only a part is visible. The default is 0.
            torn: Torn torn false,
            /// Records and offsets that a `read_committed` consumer received although their producer had not committed
            /// them. The default is 0.
            aborted_reads: AbortedReads aborted_reads false,
            /// Records that a group processed again. The default is any.
            reprocessed: Reprocessed reprocessed false,
            /// Deliveries to the members of a share group that were not the first of their record. The default is any.
            redelivered: Redelivered redelivered false,
            /// Sends that ended in an error. The default is any.
            failed: Failed failed false,
            /// The longest time in which a producer had a record for a partition and got no acknowledgement from it. A
            /// single value is the maximum. The default is any.
            write_outage: WriteOutage write_outage_ms true,
            /// The longest time in which a partition had an acknowledged record for a consumer or a group, which got no
            /// new record from it. A single value is the maximum. The default is any.
            read_outage: ReadOutage read_outage_ms true,
            /// The 99th percentile of the time from a send to its acknowledgement, or to the commit of its transaction.
            /// A single value is the maximum. The default is any.
            write_latency: WriteLatency write_latency_ms true,
            /// The 99th percentile of the time from a send until a consumer or a group has processed the record. A
            /// single value is the maximum. The default is any.
            end_to_end_latency: EndToEndLatency end_to_end_latency_ms true,
            /// The most acknowledged records that a consumer or a group had yet to process at any time. The default is
            /// any.
            lag: Lag lag false,
            /// The rebalances that the `group` workloads completed after they had formed. The default is any.
            rebalances: Rebalances rebalances false,
            /// The longest rebalance of a `group` workload, from its first start until its coordinator has stored its
            /// end. A single value is the maximum. The default is any.
            rebalance_time: RebalanceTime rebalance_time_ms true,
            /// Times that a group assigned a partition to another consumer than its previous owner. The default is any.
            moved: Moved moved false,
            /// The time in which the partitions of a group had no running owner, summed over the partitions. A single
            /// value is the maximum. The default is any.
            unowned: Unowned unowned_ms true,
            /// The most partitions that a member of a group has more than another one that could take one of them, at
            /// the end of the run. An even assignment has 0 or 1. The default is any.
            imbalance: Imbalance imbalance false,
            /// Partitions that have no leader, or accept no `acks=all` writes, after all faults have ended. The default
            /// is 0.
            offline: Offline offline false,
            /// Times that a partition of the scenario's topics got another leader. The default is any.
            leader_changes: LeaderChanges leader_changes false,
        }
    };
}

with_outcomes!(outcomes);

impl OutcomeName {
    /// Returns whether the value is a percentile of latencies.
    pub fn is_latency(self) -> bool {
        matches!(self, Self::WriteLatency | Self::EndToEndLatency)
    }

    /// Returns whether the value follows from who owned which partition of a group.
    pub fn is_about_owners(self) -> bool {
        matches!(self, Self::Moved | Self::Unowned | Self::Imbalance)
    }

    /// Returns whether any value above 0 is a harm that an application cannot be expected to tolerate. A new outcome
    /// is one, unless it is listed here.
    pub fn is_harm(self) -> bool {
        use OutcomeName::{Acknowledged, Failed, Lag, LeaderChanges, Rebalances, Redelivered, Reprocessed};
        !self.is_time()
            && !self.is_about_owners()
            // Many applications have keys only to spread their records.
            && self != Self::ReorderedByKey
            && !matches!(self, Acknowledged | Reprocessed | Redelivered | Failed | Lag | Rebalances | LeaderChanges)
    }

    /// Formats a value for people: `271`, `20.3 s`, or `164 ms` for a latency below a second.
    pub fn format(self, value: u64) -> String {
        match value {
            ..1_000 if self.is_latency() => format!("{value} ms"),
            _ if self.is_time() => format!("{:.1} s", value as f64 / 1e3),
            _ => value.to_string(),
        }
    }

    /// Like [`Self::format`], with all digits. A rounded value can look equal to the bound that it misses.
    pub fn format_exactly(self, value: u64) -> String {
        match value {
            ..1_000 if self.is_latency() => self.format(value),
            _ if self.is_time() && !value.is_multiple_of(100) => format!("{} s", value as f64 / 1e3),
            _ => self.format(value),
        }
    }
}

impl Outcomes {
    /// Returns one outcome.
    pub fn get(mut self, name: OutcomeName) -> Option<u64> {
        *self.field(name)
    }

    /// Sets one outcome.
    pub fn set(&mut self, name: OutcomeName, value: Option<u64>) {
        *self.field(name) = value;
    }
}

#[cfg(test)]
mod tests;
