//! Pure. What the failure of some nodes does to a partition. It follows from the replicas, and needs no run.

use serde::Serialize;

/// What a failure does to a partition. The worse one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PartitionEffect {
    /// No replica with all committed records takes over. Only an unclean election can give it a leader.
    Offline,
    /// It accepts no writes with `acks=all`.
    BelowMinIsr,
    /// Another in-sync replica takes over.
    NewLeader,
    /// It keeps its leader, and enough in-sync replicas.
    SmallerIsr,
}

impl PartitionEffect {
    /// Returns whether writes wait for the failed nodes, and not only for a failover.
    pub fn stops_writes(self) -> bool {
        self <= Self::BelowMinIsr
    }
}

/// What is left of a partition that has lost at least one in-sync replica.
#[derive(Clone, Copy, Debug)]
pub struct SurvivingReplicas {
    /// How many are in the ISR.
    pub in_sync: usize,
    /// How many are eligible leader replicas (KIP-966).
    pub eligible: usize,
    /// Whether the leader is among them.
    pub has_leader: bool,
}

impl SurvivingReplicas {
    /// Returns the effect on a partition whose writes need `min_isr` replicas.
    pub fn effect(self, min_isr: usize, loses_quorum: bool) -> PartitionEffect {
        // Without a controller, no leader is elected and no ISR shrinks, so the high watermark stands still.
        let can_elect = !loses_quorum && self.in_sync + self.eligible > 0;
        if !self.has_leader && !can_elect {
            PartitionEffect::Offline
        } else if loses_quorum || self.in_sync < min_isr {
            PartitionEffect::BelowMinIsr
        } else if self.has_leader {
            PartitionEffect::SmallerIsr
        } else {
            PartitionEffect::NewLeader
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eligible_replica_takes_over_only_with_a_quorum() {
        let surviving = SurvivingReplicas { in_sync: 0, eligible: 1, has_leader: false };
        assert_eq!(surviving.effect(2, false), PartitionEffect::BelowMinIsr);
        assert_eq!(surviving.effect(2, true), PartitionEffect::Offline);
        assert_eq!(SurvivingReplicas { eligible: 0, ..surviving }.effect(2, false), PartitionEffect::Offline);
    }
}
