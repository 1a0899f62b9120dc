//! Clean shutdown reporting in BrokerRegistration, including the logs that are corrupt despite the clean shutdown.

use super::REPORTED_REPLICAS_MAX;
use crate::ids::{BrokerEpoch, PartitionIndex};
use crate::messages::BrokerRegistrationRequest;
use serde::{Deserialize, Serialize};

/// The tag of the BrokerRegistration request field that holds a [`CleanShutdownProof`].
const TAG: i32 = 20_000;

/// Evidence that a broker's last shutdown was clean (KIP-966), with the partitions that have lost records since then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanShutdownProof {
    /// The broker epoch at the time of the shutdown.
    pub broker_epoch: BrokerEpoch,
    /// The topic name and partition of each log that is missing records.
    pub corrupt_logs: Vec<(String, PartitionIndex)>,
}

impl CleanShutdownProof {
    /// Adds the proof to a registration request. Kafka's `previous_broker_epoch` says that all logs are intact, so it
    /// stays unknown if any is corrupt.
    pub fn add_to(&self, request: &mut BrokerRegistrationRequest) {
        if self.corrupt_logs.is_empty() {
            request.previous_broker_epoch = self.broker_epoch.0;
            return;
        }
        let field = postcard::to_vec(self).expect("writing to memory does not fail");
        request.unknown_tagged_fields.insert(TAG, field.into());
    }

    /// Extracts the proof from a registration request. Returns `None` if the shutdown was unclean or the tagged field
    /// is malformed or lists more than [`REPORTED_REPLICAS_MAX`] logs, which count as an unclean shutdown too.
    pub fn from_request(request: &BrokerRegistrationRequest) -> Option<Self> {
        let Some(field) = request.unknown_tagged_fields.get(&TAG) else {
            let broker_epoch = BrokerEpoch(request.previous_broker_epoch);
            return (broker_epoch != BrokerEpoch::UNKNOWN).then_some(Self { broker_epoch, corrupt_logs: Vec::new() });
        };
        // The guard does not see this list, whose entries take 16 times more memory than the shortest encoding.
        let ((_, logs), _) = postcard::take_from_bytes::<(BrokerEpoch, usize)>(field).ok()?;
        (logs <= REPORTED_REPLICAS_MAX).then(|| postcard::from_bytes(field).ok())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{Decodable, Encodable};
    use bytes::{Bytes, BytesMut};

    fn round_trip(proof: &CleanShutdownProof) -> BrokerRegistrationRequest {
        let mut request = BrokerRegistrationRequest::default();
        proof.add_to(&mut request);
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes, 4).expect("the request encodes");
        BrokerRegistrationRequest::decode(&mut bytes.freeze(), 4).expect("the request decodes")
    }

    #[test]
    fn proof_round_trips_with_and_without_corrupt_logs() {
        let corrupt_logs = vec![("orders".to_owned(), PartitionIndex(3)), ("payments".to_owned(), PartitionIndex(0))];
        for corrupt_logs in [Vec::new(), corrupt_logs] {
            let proof = CleanShutdownProof { broker_epoch: BrokerEpoch(42), corrupt_logs };
            let request = round_trip(&proof);
            assert_eq!(
                request.previous_broker_epoch == 42,
                proof.corrupt_logs.is_empty(),
                "the broker epoch alone says that all logs are intact"
            );
            assert_eq!(CleanShutdownProof::from_request(&request), Some(proof));
        }
        assert_eq!(CleanShutdownProof::from_request(&BrokerRegistrationRequest::default()), None);
    }

    #[test]
    fn proof_is_ignored_when_it_lists_too_many_logs() {
        for (logs, is_accepted) in [(REPORTED_REPLICAS_MAX, true), (REPORTED_REPLICAS_MAX + 1, false)] {
            let corrupt_logs = vec![(String::new(), PartitionIndex(0)); logs];
            let request = round_trip(&CleanShutdownProof { broker_epoch: BrokerEpoch(42), corrupt_logs });
            assert_eq!(CleanShutdownProof::from_request(&request).is_some(), is_accepted);
        }
    }

    #[test]
    fn proof_is_ignored_when_malformed() {
        let mut request = BrokerRegistrationRequest::default();
        request.unknown_tagged_fields.insert(TAG, Bytes::from_static(&[0, 5]));
        assert_eq!(CleanShutdownProof::from_request(&request), None);
    }
}
