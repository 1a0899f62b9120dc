//! Pure. The names of clients, such as `consumer 2`: a role, and an ordinal among the clients with that role.

use crate::{NodeSelector, Scenario};
use collections::SortedMap;

/// Every result of [`crate::WorkloadKind::role`] but `service`, whose instances have their own selector.
pub(crate) const CLIENT_ROLES: [&str; 7] =
    ["producer", "consumer", "pipeline", "raw client", "tenant", "copier", "admin"];

/// The word with which a selector counts the clients of all roles.
pub(crate) const ANY_ROLE: &str = "client";

/// The `N` of `client N` for each name of a client. Building it takes a pass over the clients, and a lookup none.
pub(crate) struct ClientNumbers {
    count: i32,
    by_role: SortedMap<&'static str, Vec<i32>>,
}

impl ClientNumbers {
    pub(crate) fn of(scenario: &Scenario) -> Self {
        let mut numbers = Self { count: 0, by_role: SortedMap::new() };
        for workload in &scenario.workloads {
            let first = numbers.count + 1;
            numbers.count += workload.clients().max(0);
            numbers.by_role.entry(workload.kind().role()).or_default().extend(first..=numbers.count);
        }
        numbers
    }

    fn one(&self, selector: &NodeSelector) -> Option<i32> {
        match *selector {
            NodeSelector::Client(number) => (1..=self.count).contains(&number).then_some(number),
            NodeSelector::NamedClient(role, ordinal) => {
                self.by_role.get(role)?.get(usize::try_from(ordinal).ok()?.checked_sub(1)?).copied()
            }
            _ => None,
        }
    }

    /// Returns `None` unless all selected clients exist.
    pub(crate) fn all(&self, selector: &NodeSelector) -> Option<Vec<i32>> {
        let NodeSelector::ClientRange(role, first, last) = *selector else {
            return self.one(selector).map(|number| vec![number]);
        };
        (first..=last).map(|ordinal| self.one(&one_client(role, ordinal))).collect()
    }
}

impl Scenario {
    /// Returns the role and the ordinal of each client, in the order of the selector `client N`.
    fn client_roles(&self) -> Vec<(&'static str, i32)> {
        let mut counts: SortedMap<&str, i32> = SortedMap::new();
        let mut roles = Vec::new();
        for workload in self.clients() {
            let role = workload.kind().role();
            let ordinal = counts.entry(role).or_default();
            *ordinal += 1;
            roles.push((role, *ordinal));
        }
        roles
    }

    /// Returns the name of each client, in the order of the selector `client N`.
    pub fn client_names(&self) -> Vec<String> {
        self.client_roles().into_iter().map(|(role, ordinal)| format!("{role} {ordinal}")).collect()
    }

    /// Returns the name of the client that `client N` selects, or those words if the workloads have no such client.
    pub fn client_name(&self, number: i32) -> String {
        let named = (1..).zip(self.client_names()).find(|(other, _)| *other == number);
        named.map_or_else(|| NodeSelector::Client(number).to_string(), |(_, name)| name)
    }

    /// Returns the `N` of `client N` for the selected client, or `None` if no workload has it.
    pub fn client_number(&self, selector: &NodeSelector) -> Option<i32> {
        ClientNumbers::of(self).one(selector)
    }

    /// Like [`Self::client_number`], also for a range. Returns `None` unless all its clients exist.
    pub fn client_numbers(&self, selector: &NodeSelector) -> Option<Vec<i32>> {
        ClientNumbers::of(self).all(selector)
    }

    /// Describes a selector of a client that does not exist, with the names that do.
    pub(crate) fn unknown_client(&self, selector: &NodeSelector) -> String {
        // The last ordinal of a role replaces the earlier ones.
        let counts: SortedMap<&str, i32> = self.client_roles().into_iter().collect();
        let of_role = |(role, count): (&str, i32)| match count {
            1 => format!("{role} 1"),
            _ => format!("{role} 1 to {role} {count}"),
        };
        let names: Vec<String> = counts.into_iter().map(of_role).collect();
        if names.is_empty() {
            return format!("{selector} does not exist: add a [[workload]]");
        }
        format!("{selector} does not exist: the clients are {}", names.join(", "))
    }

    /// Keeps the steps' targets after clients were removed from the scenario `before`. `kept` has the number of
    /// clients that each of its workloads still has. A selector of a removed client stays as it is.
    pub fn retarget_clients(&mut self, before: &Self, kept: &[i32]) {
        let mut survivors = Vec::new();
        let mut first = 1;
        for (workload, count) in before.workloads.iter().zip(kept) {
            survivors.extend(first..first + count);
            first += workload.clients();
        }

        let roles = self.client_roles();
        for selector in self.timeline.iter_mut().flat_map(|step| [&mut step.node, &mut step.other]).flatten() {
            let role = match *selector {
                NodeSelector::NamedClient(role, _) | NodeSelector::ClientRange(role, ..) => role,
                _ => ANY_ROLE,
            };
            let numbers = before.client_numbers(selector).unwrap_or_default();
            let indexes = (0..survivors.len()).filter(|index| numbers.contains(&survivors[*index]));
            let ordinal = |index: usize| if role == ANY_ROLE { index as i32 + 1 } else { roles[index].1 };
            match Vec::from_iter(indexes.map(ordinal))[..] {
                [] => {}
                [only] => *selector = one_client(role, only),
                [first, .., last] => *selector = NodeSelector::ClientRange(role, first, last),
            }
        }
    }
}

fn one_client(role: &'static str, ordinal: i32) -> NodeSelector {
    if role == ANY_ROLE { NodeSelector::Client(ordinal) } else { NodeSelector::NamedClient(role, ordinal) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StepAction;

    fn with_target(node: &str) -> Result<Scenario, String> {
        let text = format!(
            "title = 'Names'
             duration = '10s'
             topic = [{{ name = 'orders' }}]
             workload = [
               {{ kind = 'produce', topic = 'orders' }},
               {{ kind = 'consume', topic = 'orders' }},
               {{ kind = 'group', topic = 'orders', clients = 2 }},
             ]
             timeline = [{{ at = '1s', fault = 'client-restart', node = '{node}', duration = '1s' }}]"
        );
        Scenario::parse(&text).map_err(|error| error.to_string())
    }

    #[test]
    fn name_selects_the_client_that_has_it() {
        for node in ["consumer 2", "consumer-2", "client 3"] {
            let scenario = with_target(node).unwrap();
            let StepAction::Fault(fault) = scenario.action_of(&scenario.timeline[0]) else { panic!("{node}") };
            assert_eq!(fault.node, NodeSelector::Client(3));
            assert_eq!(scenario.client_name(3), "consumer 2");
            assert_eq!(Scenario::parse(&scenario.to_toml()).unwrap().timeline, scenario.timeline);
        }
    }

    #[test]
    fn unknown_client_is_reported_with_the_names_that_exist() {
        for node in ["consumer 4", "pipeline 1", "client 5"] {
            let expected = format!("{node} does not exist: the clients are consumer 1 to consumer 3, producer 1");
            let error = with_target(node).unwrap_err();
            assert!(error.contains(&expected), "{error}");
        }
    }

    #[test]
    fn step_keeps_its_client_when_an_earlier_workload_is_removed() {
        for (node, expected) in [
            ("consumer 3", "consumer 2"),
            ("client 4", "client 3"),
            ("producer 1", "producer 1"),
            ("consumer 1 to 3", "consumer 1 to 2"),
            ("client 2 to 3", "client 2"),
        ] {
            let before = with_target(node).unwrap();
            let mut after = before.clone();
            after.workloads.remove(1);
            after.retarget_clients(&before, &[1, 0, 2]);
            assert_eq!(after.timeline[0].node.as_ref().unwrap().to_string(), expected);
        }
    }
}
