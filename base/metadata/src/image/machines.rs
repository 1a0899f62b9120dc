//! Pure. Which brokers share a machine, and so lose their unsynced records together when it loses power.
//!
//! A broker with `gregor.single.machine.sync.enable` names its machine in features of its registration. Controllers of
//! every version store such features, so the machines are known as soon as the brokers are upgraded.
//!
//! | The broker | Shares its machine with |
//! |---|---|
//! | Has a `gregor.machine.id` | Those with the same one, and those without one that run on its kernel |
//! | Has one that starts with `node/`, as in the chart | Also all on its kernel, because a node of kind or k3d is a container |
//! | Has none, and sees the boot id of its kernel | Those on that kernel |
//! | Has none, and sees no boot id or one that may be its container's own | All, because a wrong guess the other way loses records |
//! | Does not sync | None, unless it advertises only loopback addresses: the others reach it there, so it is on their machine |
//!
//! Version 0.3 registers and reads only the id. So that feature keeps its value, and others say what else is known. For a pod
//! of the chart, that value is the boot id.

use super::{BrokerImage, Image};
use crate::record::FeatureRange;
use protocol::{address::is_loopback, ids::BrokerId};
use std::fmt;

/// The id of the machine follows, or nothing if the broker does not know it.
const ID_PREFIX: &str = "gregor.machine=";
/// The boot id follows.
const KERNEL_PREFIX: &str = "gregor.machine.kernel=";
/// An id that starts with [`NODE_PREFIX`] follows, and the feature of [`ID_PREFIX`] has the boot id.
const POD_PREFIX: &str = "gregor.machine.pod=";
const NODE_PREFIX: &str = "node/";
const UNTRUSTED: &str = "gregor.machine.untrusted";

/// What a broker knows of its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine<'a> {
    /// `gregor.machine.id`, or else the boot id. It is empty if there is neither.
    pub id: &'a str,
    /// Whether a broker with another id is on another machine.
    pub is_trusted: bool,
    /// The boot id, if it can be trusted and is not `id`. It matches the brokers that have yet to get a `gregor.machine.id`.
    kernel: Option<&'a str>,
}

impl<'a> Machine<'a> {
    /// Takes `gregor.machine.id`, the boot id, and whether all processes of the kernel see that one.
    pub fn new(configured: Option<&'a str>, boot_id: &'a str, is_boot_id_shared: bool) -> Self {
        match configured.filter(|id| !id.is_empty()) {
            Some(id) => Self { id, is_trusted: true, kernel: is_boot_id_shared.then_some(boot_id) },
            None => Self { id: boot_id, is_trusted: is_boot_id_shared, kernel: None },
        }
    }

    /// Returns the features with which a broker on this machine registers.
    pub fn features(self) -> Vec<(String, FeatureRange)> {
        let id = self.id;
        let mut names = match self.kernel {
            Some(boot_id) if id.starts_with(NODE_PREFIX) => {
                vec![format!("{ID_PREFIX}{boot_id}"), format!("{POD_PREFIX}{id}")]
            }
            Some(boot_id) => vec![format!("{ID_PREFIX}{id}"), format!("{KERNEL_PREFIX}{boot_id}")],
            None => vec![format!("{ID_PREFIX}{id}")],
        };
        if !self.is_trusted {
            names.push(UNTRUSTED.to_owned());
        }
        names.into_iter().map(|name| (name, FeatureRange { min: 0, max: 1 })).collect()
    }

    fn may_be(self, other: Self) -> bool {
        let is_node = self.id.starts_with(NODE_PREFIX) || other.id.starts_with(NODE_PREFIX);
        let has_same_kernel = self.kernel == Some(other.id)
            || other.kernel == Some(self.id)
            || is_node && self.kernel.is_some() && self.kernel == other.kernel;
        self.id == other.id || has_same_kernel || !self.is_trusted || !other.is_trusted
    }
}

impl fmt::Display for Machine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            "" => f.write_str("unknown"),
            id if self.is_trusted => f.write_str(id),
            id => write!(f, "untrusted:{id}"),
        }
    }
}

impl BrokerImage {
    /// Returns whether the broker syncs the records that replication cannot protect.
    pub fn syncs_on_one_machine(&self) -> bool {
        self.machine().is_some()
    }

    /// Returns the broker's machine, unless it does not sync.
    pub fn machine(&self) -> Option<Machine<'_>> {
        let value_of = |prefix: &str| self.features.keys().find_map(|name| name.strip_prefix(prefix));
        let id = value_of(ID_PREFIX)?;
        if let Some(node) = value_of(POD_PREFIX) {
            return Some(Machine { id: node, is_trusted: true, kernel: Some(id) });
        }
        let is_trusted = !id.is_empty() && !self.features.contains_key(UNTRUSTED);
        Some(Machine { id, is_trusted, kernel: value_of(KERNEL_PREFIX) })
    }

    fn is_on_loopback(&self) -> bool {
        self.listeners.iter().all(|listener| is_loopback(&listener.address()))
    }
}

impl Image {
    /// Returns whether one power loss may stop all of these distinct brokers.
    pub fn are_on_one_machine(&self, brokers: impl IntoIterator<Item = BrokerId>) -> bool {
        let mut count = 0;
        let mut machines: Vec<Machine<'_>> = Vec::new();
        let mut has_other_machine = false;
        for broker_id in brokers {
            count += 1;
            let broker = self.broker(broker_id);
            match broker.and_then(BrokerImage::machine) {
                Some(machine) if !machines.iter().all(|known| known.may_be(machine)) => return false,
                Some(machine) => machines.push(machine),
                None => has_other_machine |= !broker.is_some_and(BrokerImage::is_on_loopback),
            }
        }
        count <= 1 || !has_other_machine
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delta::Delta;
    use crate::record::{Endpoint, Record, SecurityProtocol};
    use protocol::ids::IncarnationId;

    fn named(id: &str) -> Option<Machine<'_>> {
        Some(Machine::new(Some(id), "", false))
    }

    #[test]
    fn pod_registers_the_id_that_it_had_before_the_chart_named_its_node() {
        let ids = |configured| {
            let names = Machine::new(configured, "boot", true).features().into_iter().map(|(name, _)| name);
            Vec::from_iter(names.filter(|name| name.starts_with(ID_PREFIX)))
        };
        assert_eq!(ids(Some("node/a")), ids(None));
        assert_eq!(ids(Some("rack-a")), ["gregor.machine=rack-a"]);
    }

    fn share(machines: &[Machine<'_>]) -> bool {
        on_one_machine(&Vec::from_iter(machines.iter().map(|machine| (Some(*machine), &["host"][..]))))
    }

    /// Takes each broker's machine, if it registers one, and the hosts of its listeners.
    fn on_one_machine(brokers: &[(Option<Machine<'_>>, &[&str])]) -> bool {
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
                features: machine.iter().flat_map(|machine| machine.features()).collect(),
            });
        }
        delta.image().are_on_one_machine((1..).take(brokers.len()).map(BrokerId))
    }

    #[test]
    fn brokers_share_machine_when_their_ids_are_equal() {
        assert!(on_one_machine(&[(named("a"), &["one"]), (named("a"), &["two"])]));
        assert!(!on_one_machine(&[(named("a"), &["one"]), (named("a"), &["two"]), (named("b"), &["three"])]));
        assert!(!on_one_machine(&[(named("a"), &["localhost"]), (named("b"), &["localhost"])]));
    }

    #[test]
    fn untrusted_id_matches_every_other_unless_an_id_is_configured() {
        let host = |boot_id| Machine::new(None, boot_id, true);
        let container = |configured, boot_id| Machine::new(configured, boot_id, false);
        // Version 0.3 does not say that it distrusts the id which it lacks.
        for unsure in [container(None, "x"), container(Some(""), "x"), container(None, ""), host("")] {
            assert!(share(&[unsure, container(None, "y"), host("a")]));
            assert!(share(&[unsure, container(Some("a"), "y")]));
            assert!(!share(&[host("a"), unsure, host("b")]));
        }
        assert!(!share(&[container(Some("a"), "x"), container(Some("b"), "y")]));
        assert!(!share(&[container(Some("a"), "x"), host("b")]));
    }

    #[test]
    fn brokers_keep_sharing_their_kernel_while_they_get_ids_one_by_one() {
        let on_kernel = |configured| Machine::new(configured, "boot", true);
        assert!(share(&[on_kernel(Some("a")), on_kernel(None), on_kernel(Some("a"))]));
        assert!(!share(&[on_kernel(Some("a")), Machine::new(None, "other", true)]));
        assert!(!share(&[on_kernel(Some("a")), on_kernel(Some("b"))]));
    }

    #[test]
    fn nodes_of_kubernetes_share_their_machine_when_they_share_a_kernel() {
        let node = |name, boot_id, is_shared| Machine::new(Some(name), boot_id, is_shared);
        assert!(share(&[node("node/a", "boot", true), node("node/b", "boot", true)]));
        assert!(!share(&[node("node/a", "boot", true), node("node/b", "other", true)]));
        assert!(!share(&[node("node/a", "x", false), node("node/b", "x", false)]));
    }

    #[test]
    fn earlier_version_finds_the_same_id_as_before() {
        for (machine, id) in [(Machine::new(Some("a"), "x", true), "a"), (Machine::new(None, "x", false), "x")] {
            let features = machine.features();
            let ids = features.iter().filter_map(|(name, _)| name.strip_prefix("gregor.machine="));
            assert_eq!(Vec::from_iter(ids), [id]);
        }
    }

    #[test]
    fn broker_that_does_not_sync_is_on_another_machine_unless_all_its_listeners_are_on_loopback() {
        assert!(on_one_machine(&[(None, &["one"])]));
        assert!(!on_one_machine(&[(None, &["one"]), (None, &["two"])]));
        assert!(!on_one_machine(&[(named("a"), &["one"]), (None, &["two", "localhost"])]));
        assert!(on_one_machine(&[(named("a"), &["one"]), (None, &["127.0.0.1", "::1"])]));
        assert!(on_one_machine(&[(None, &["localhost"]), (None, &["localhost"])]));
    }
}
