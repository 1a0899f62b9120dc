//! Pure. The ids of the groups that workloads join.
//!
//! Each workload is an application, so two that read one topic are two groups, unless they have the same `group.id`.

use crate::{ClientSettings, Scenario, Workload, WorkloadKind};

const GROUP_ID: &str = "group.id";

impl ClientSettings {
    /// Returns the `group.id` of the properties, under any name that the library has for it.
    fn stated_group(&self) -> Option<&str> {
        let key = self.library().profile().key(GROUP_ID)?;
        key.names().find_map(|name| self.properties.get(name)).map(|id| id.trim())
    }

    /// Returns the id of the group that clients of this kind join to read a topic.
    pub(crate) fn group(&self, kind: WorkloadKind, topic: &str) -> String {
        match self.stated_group() {
            Some(id) => id.to_owned(),
            None => default_group(kind, topic, 1),
        }
    }
}

impl Workload {
    /// Returns the id of the group that the clients join.
    pub fn group(&self) -> String {
        self.settings().group(self.kind(), self.topic())
    }

    /// Returns the id of the topic's first, second or later group without a `group.id`.
    pub(crate) fn default_group(&self, number: usize) -> String {
        default_group(self.kind(), self.topic(), number)
    }
}

fn default_group(kind: WorkloadKind, topic: &str, number: usize) -> String {
    let role = match kind {
        WorkloadKind::Pipeline => "pipeline",
        WorkloadKind::Share => "workers",
        _ => "readers",
    };
    match number {
        1 => format!("{role}-of-{topic}"),
        _ => format!("{role}-{number}-of-{topic}"),
    }
}

impl Scenario {
    /// Gives a `group.id` to each workload that would otherwise join the group of an earlier one. The random search
    /// relies on that default, to mix different members in one group.
    pub(crate) fn separate_groups(&mut self) {
        if self.generated.is_some() {
            return;
        }
        let mut defaults = Vec::new();
        for workload in &mut self.workloads {
            if !workload.kind().joins_group() || workload.settings().stated_group().is_some() {
                continue;
            }
            let default = workload.group();
            let earlier = defaults.iter().filter(|other| **other == default).count();
            if earlier > 0 {
                let id = workload.default_group(earlier + 1);
                workload.settings_mut().expect("members have settings").properties.set(GROUP_ID, id);
            }
            defaults.push(default);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workloads_share_a_group_only_when_they_name_it() {
        let unnamed = "{ kind = 'group', topic = 'a' }";
        let named = "{ kind = 'group', topic = 'a', properties.group.id = 'billing' }";
        let text = format!(
            "title = 't'\nduration = '1s'\ntopic = [{{ name = 'a' }}]\nworkload = [{unnamed}, {named}, {unnamed}, {named}]"
        );
        let scenario = Scenario::parse(&text).unwrap();
        let groups: Vec<String> = scenario.workloads.iter().map(Workload::group).collect();
        assert_eq!(groups, ["readers-of-a", "billing", "readers-2-of-a", "billing"]);
        assert_eq!(Scenario::parse(&scenario.to_toml()).unwrap(), scenario);
    }
}
