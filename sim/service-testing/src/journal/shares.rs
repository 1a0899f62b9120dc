//! Pure. What a service has done as a member of share groups (KIP-932).
//!
//! No message shows that a record has reached its delivery limit, or whether an acknowledgement without a response has
//! taken effect. So the group's start offset, which the cluster reports, takes the place of a committed offset. The
//! acknowledgements only say why it has passed an input.

use super::{Exchange, ExchangeKind, ExchangeStage, Journal, Part, Process};
use client::PartitionName;
use collections::SortedMap;
use history::outcomes::Fate;
use protocol::{api, error_code::ErrorCode, share::AcknowledgeType};
use std::time::Duration;

impl Part {
    /// Returns whether it accepts or rejects an input.
    pub fn finishes(&self, id: &str) -> bool {
        matches!(self.acknowledgement, Some(AcknowledgeType::Accept | AcknowledgeType::Reject))
            && self.ids.iter().any(|own| own == id)
    }
}

impl Exchange {
    /// Returns whether a part of an acknowledgement may be stored. A write that has failed may still land.
    pub(super) fn may_have_stored(&self, part: &Part) -> bool {
        use ErrorCode::{InvalidShareSessionEpoch, ShareSessionNotFound};
        let is_uncertain = |error: ErrorCode| {
            error.is_retriable() && !self.is_hit && !matches!(error, ShareSessionNotFound | InvalidShareSessionEpoch)
        };
        self.stage != ExchangeStage::Held && part.error.is_none_or(is_uncertain)
    }
}

impl Journal {
    /// Returns whether a share group reads any of the input.
    pub fn is_shared(&self) -> bool {
        self.partitions.values().any(|partition| partition.is_shared)
    }

    /// Records that a process fetches a partition for a share group.
    pub fn share(&mut self, process: Process, group: &str, tp: &PartitionName) {
        self.share_groups.insert(group.to_owned());
        self.use_group(process, group, tp);
        if let Some(partition) = self.partitions.get_mut(tp) {
            partition.is_shared = true;
            self.instance(process.instance).has_fetched = true;
        }
    }

    /// Records that a share group has finished the records of a partition below `offset`.
    pub fn finish_below(&mut self, at: Duration, group: &str, tp: &PartitionName, offset: i64) {
        if let Some(finished) = self.relays.get_mut(tp) {
            *finished = offset;
        }
        let user = self.partitions.get(tp).and_then(|partition| partition.groups.get(group)).map(|(_, user)| *user);
        if let Some(user) = user {
            self.commit(at, user, group, &Part::new(tp.clone(), Vec::new(), offset));
        }
    }

    /// Returns the inputs that a share group has passed although no member has accepted them, as rejected or exhausted.
    pub fn given_up(&self) -> SortedMap<String, Fate> {
        let mut fates = SortedMap::new();
        for (_, exchange) in self.exchanges() {
            for part in &exchange.parts {
                let fate = match part.acknowledgement {
                    // Whatever was sent before a delivery has not taken effect.
                    _ if (exchange.api.key, exchange.kind) == (api::SHARE_FETCH, ExchangeKind::Read) => Fate::Exhausted,
                    Some(AcknowledgeType::Accept) if exchange.may_have_stored(part) => Fate::Processed,
                    Some(AcknowledgeType::Reject) if exchange.may_have_stored(part) => Fate::Rejected,
                    _ => continue,
                };
                fates.extend(part.ids.iter().map(|id| (id.clone(), fate)));
            }
        }
        fates.retain(|id, fate| *fate != Fate::Processed && self.has_passed(id));
        fates
    }
}
