//! Pure. The quotas of a workload.

use protocol::quota::QuotaKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

/// Kafka's quotas for a client id (KIP-13). The clients of the workload share them, on each broker, until the timeline
/// ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ClientQuotas {
    /// The bytes per second that the clients may send to one broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer_byte_rate: Option<NonZeroU32>,
    /// The bytes per second that the clients may fetch from one broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_byte_rate: Option<NonZeroU32>,
}

impl ClientQuotas {
    /// Returns whether any rate is limited.
    pub fn are_set(self) -> bool {
        self != Self::default()
    }

    /// Returns each key of AlterClientQuotas with its value. `None` removes the quota.
    pub fn changes(self) -> [(&'static str, Option<f64>); 2] {
        let value = |rate: NonZeroU32| f64::from(rate.get());
        [
            (QuotaKind::ProducerByteRate.key(), self.producer_byte_rate.map(value)),
            (QuotaKind::ConsumerByteRate.key(), self.consumer_byte_rate.map(value)),
        ]
    }
}
