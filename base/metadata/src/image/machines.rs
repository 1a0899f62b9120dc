//! Pure. Which brokers share a machine, and so lose their unsynced records together when it loses power.
//!
//! A broker with `gregor.single.machine.sync.enable` names its machine in a feature of its registration. Controllers of
//! every version store such a feature, so the machines are known as soon as the brokers are upgraded.
//!
//! A broker that names no machine counts as one of its own, unless it advertises only loopback addresses: the other
//! brokers reach it there, so it is on their machine.

use super::{BrokerImage, Image};
use crate::record::FeatureRange;
use protocol::{address::is_loopback, ids::BrokerId};

/// The id of the machine follows, or nothing if the broker does not know it.
const FEATURE_PREFIX: &str = "gregor.machine=";

/// Returns the feature with which a broker on this machine registers.
pub fn machine_feature(machine_id: Option<&str>) -> (String, FeatureRange) {
    (format!("{FEATURE_PREFIX}{}", machine_id.unwrap_or_default()), FeatureRange { min: 0, max: 1 })
}

impl BrokerImage {
    /// Returns whether the broker syncs the records that replication cannot protect.
    pub fn syncs_on_one_machine(&self) -> bool {
        self.features.keys().any(|name| name.starts_with(FEATURE_PREFIX))
    }

    /// Returns the id of the broker's machine, if it has named one.
    pub fn machine_id(&self) -> Option<&str> {
        self.features.keys().find_map(|name| name.strip_prefix(FEATURE_PREFIX)).filter(|id| !id.is_empty())
    }

    fn is_on_loopback(&self) -> bool {
        self.listeners.iter().all(|listener| is_loopback(&listener.address()))
    }
}

impl Image {
    /// Returns whether one power loss can stop all of these distinct brokers.
    pub fn are_on_one_machine(&self, brokers: impl IntoIterator<Item = BrokerId>) -> bool {
        let mut count = 0;
        let mut shared_id = None;
        let mut has_unknown = false;
        for broker_id in brokers {
            count += 1;
            let broker = self.broker(broker_id);
            match broker.and_then(BrokerImage::machine_id) {
                Some(id) if *shared_id.get_or_insert(id) != id => return false,
                Some(_) => {}
                None => has_unknown |= !broker.is_some_and(BrokerImage::is_on_loopback),
            }
        }
        count <= 1 || !has_unknown
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delta::Delta;
    use crate::record::{Endpoint, Record, SecurityProtocol};
    use protocol::ids::IncarnationId;

    /// Takes each broker's machine, if it registers the feature, and the hosts of its listeners.
    fn on_one_machine(brokers: &[(Option<&str>, &[&str])]) -> bool {
        let mut delta = Delta::new(&Image::default());
        for (id, (machine, hosts)) in (1..).zip(brokers) {
            let listener = |host: &&str| Endpoint {
                name: (*host).to_owned(),
                host: (*host).to_owned(),
                port: 9092,
                security_protocol: SecurityProtocol::Plaintext,
            };
            delta.apply(&Record::RegisterBroker {
                broker_id: BrokerId(id),
                incarnation_id: IncarnationId::default(),
                listeners: hosts.iter().map(listener).collect(),
                rack: None,
                directories: Vec::new(),
                fenced: false,
                controlled_shutdown: false,
                features: machine.map(|id| machine_feature(Some(id))).into_iter().collect(),
            });
        }
        delta.image().are_on_one_machine((1..).take(brokers.len()).map(BrokerId))
    }

    #[test]
    fn brokers_share_machine_when_their_ids_are_equal() {
        assert!(on_one_machine(&[(Some("a"), &["one"]), (Some("a"), &["two"])]));
        assert!(!on_one_machine(&[(Some("a"), &["one"]), (Some("a"), &["two"]), (Some("b"), &["three"])]));
        assert!(!on_one_machine(&[(Some("a"), &["localhost"]), (Some("b"), &["localhost"])]));
    }

    #[test]
    fn unknown_machine_is_another_one_unless_all_its_listeners_are_on_loopback() {
        for unknown in [None, Some("")] {
            assert!(on_one_machine(&[(unknown, &["one"])]));
            assert!(!on_one_machine(&[(unknown, &["one"]), (unknown, &["two"])]));
            assert!(!on_one_machine(&[(Some("a"), &["one"]), (unknown, &["two", "localhost"])]));
            assert!(on_one_machine(&[(Some("a"), &["one"]), (unknown, &["127.0.0.1", "::1"])]));
            assert!(on_one_machine(&[(unknown, &["localhost"]), (unknown, &["localhost"])]));
        }
    }
}
