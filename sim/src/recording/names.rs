//! The one name that each host of a run has in all that people read: `broker 2`, `controller 101`, `consumer 1`.

use crate::{
    access::client_address,
    event::{FIRST_CLIENT, FIRST_READER},
};
use client::decision::ClientDecision;
use scenario::{ClientOptions, Scenario, Workload};
use std::net::IpAddr;

/// The names of the nodes and the clients of a scenario, and of the clients that the simulator adds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNames {
    brokers: i32,
    nodes: Vec<i32>,
    /// The names of the workloads' clients, in the order of the selector `client N`.
    clients: Vec<String>,
    /// The group of each of them, if it joins one, and its options, which know the keys of its library.
    libraries: Vec<(Option<String>, ClientOptions)>,
    has_service: bool,
}

impl HostNames {
    /// Returns the names in the runs of a scenario.
    pub fn of(scenario: &Scenario) -> Self {
        let library = |load: &Workload| {
            (load.kind().joins_group().then(|| load.group()), load.options(scenario.cluster.defaults))
        };
        Self {
            libraries: scenario.clients().map(library).collect(),
            brokers: scenario.cluster.brokers,
            nodes: scenario.cluster.nodes(),
            clients: scenario.client_names(),
            has_service: scenario.service().is_some(),
        }
    }

    /// Returns the name of a node or of a client's host. A node with both roles is named as a broker.
    pub fn name(&self, host: i32) -> String {
        if host < FIRST_CLIENT {
            return if host <= self.brokers { format!("broker {host}") } else { Self::controller(host) };
        }
        let name = match self.client(host) {
            Some(name) => name,
            None if host == FIRST_CLIENT => "topic creation",
            None if host >= FIRST_READER => "final read",
            None if self.has_service && host == FIRST_CLIENT + self.clients.len() as i32 + 1 => "output reader",
            None => "operator",
        };
        name.to_owned()
    }

    /// Returns the name of a node where it acts as a controller, even if it is a broker too.
    pub fn controller(node: i32) -> String {
        format!("controller {node}")
    }

    /// Returns the names of several hosts: `broker 1, broker 2 and broker 3`.
    pub fn list(&self, hosts: &[i32]) -> String {
        let names = Vec::from_iter(hosts.iter().map(|host| self.name(*host)));
        match names.split_last() {
            Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
            _ => names.concat(),
        }
    }

    /// Returns the name of a workload's client, or `None` for any other host.
    pub fn client(&self, host: i32) -> Option<&str> {
        let index = usize::try_from(host - FIRST_CLIENT - 1).ok()?;
        self.clients.get(index).map(String::as_str)
    }

    fn options(&self, host: i32) -> Option<&ClientOptions> {
        self.libraries.get(usize::try_from(host - FIRST_CLIENT - 1).ok()?).map(|(_, options)| options)
    }

    /// Returns the text of a client's decision, with the keys of its library.
    pub fn decision_text(&self, host: i32, decision: &ClientDecision) -> String {
        self.options(host).map_or_else(|| decision.to_string(), |options| options.decision_text(decision))
    }

    /// Puts the keys of a client's library into a text that has those of Java's clients.
    pub fn in_keys_of(&self, host: i32, text: &str) -> String {
        self.options(host).map_or_else(|| text.to_owned(), |options| options.in_own_keys(text))
    }

    /// Puts into a text of the coordinator the keys of the last member that it names, or else of the group's first.
    pub fn coordinator_text(&self, group: &str, text: &str) -> String {
        let members = || self.clients.iter().zip(&self.libraries).filter(|(_, (own, _))| own.as_deref() == Some(group));
        // At the same place, `consumer 12` comes after `consumer 1`.
        let named =
            members().filter_map(|(name, library)| Some((text.rfind(name)?, library))).max_by_key(|(at, _)| *at);
        let library = named.map(|(_, library)| library).or_else(|| members().next().map(|(_, library)| library));
        library.map_or_else(|| text.to_owned(), |(_, options)| options.coordinator_text(text))
    }

    /// Returns the hosts of the nodes and of the workloads' clients.
    pub fn hosts(&self) -> impl Iterator<Item = i32> {
        self.nodes.iter().copied().chain(self.client_hosts())
    }

    fn client_hosts(&self) -> impl Iterator<Item = i32> + use<> {
        (FIRST_CLIENT + 1..).take(self.clients.len())
    }

    /// Returns the host that is written as `2`, `broker 2`, `controller 101`, `consumer 1` or `client 3`, if it exists.
    /// A hyphen may replace the space.
    pub fn parse(&self, text: &str) -> Option<i32> {
        let text = text.trim().replace('-', " ");
        let is_named = |host: &i32| match self.client(*host) {
            Some(name) => text == name || text == format!("client {}", host - FIRST_CLIENT),
            None => {
                [host.to_string(), self.name(*host), Self::controller(*host), format!("node {host}")].contains(&text)
            }
        };
        self.hosts().find(is_named)
    }

    /// Returns the host of the workload's client that has this address. A coordinator writes a member's address with
    /// a slash in front, as Kafka does.
    pub fn host_at(&self, address: &str) -> Option<i32> {
        let address: IpAddr = address.trim_start_matches('/').parse().ok()?;
        self.client_hosts().find(|host| client_address(host - FIRST_CLIENT) == address)
    }

    /// Returns the name of the group member whose client has this address, if that is a workload's client.
    pub fn member_at(&self, address: &str) -> Option<&str> {
        self.client(self.host_at(address)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> HostNames {
        let text = r#"
            title = "Names"
            duration = "10s"
            topic = [{ name = "orders" }]
            workload = [
              { kind = "produce", topic = "orders" },
              { kind = "group", topic = "orders", clients = 2 },
              { kind = "produce", topic = "orders" },
            ]
        "#;
        HostNames::of(&Scenario::parse(text).unwrap())
    }

    #[test]
    fn hosts_are_named_by_role() {
        let hosts = [2, 101, FIRST_CLIENT, FIRST_CLIENT + 3, FIRST_CLIENT + 4, FIRST_CLIENT + 5, FIRST_READER];
        let expected =
            ["broker 2", "controller 101", "topic creation", "consumer 2", "producer 2", "operator", "final read"];
        assert_eq!(hosts.map(|host| names().name(host)), expected);
    }

    #[test]
    fn name_parses_to_its_host() {
        let names = names();
        for host in names.hosts() {
            assert_eq!(names.parse(&names.name(host)), Some(host));
        }
        assert_eq!(["consumer-2", "client 3"].map(|text| names.parse(text)), [Some(FIRST_CLIENT + 3); 2]);
        assert_eq!(["consumer 3", "client 5", "broker 9"].map(|text| names.parse(text)), [None; 3]);
    }

    #[test]
    fn member_is_named_by_its_address() {
        assert_eq!(names().member_at(&format!("/{}", client_address(3))), Some("consumer 2"));
        assert_eq!(names().member_at("/10.0.0.1"), None);
    }
}
