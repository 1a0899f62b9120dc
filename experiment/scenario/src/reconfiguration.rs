//! Pure. The server properties with which steps restart nodes, and the configurations that the cluster has after them.

use crate::{
    ClusterSpec, InvalidValue, OPEN_PROPERTY, Scenario, TimelineStep, VERSION_LIMIT, fault::FaultKind,
    properties::PropertyOwner, version::ZOOKEEPER_SESSION,
};
use collections::SortedSet;
use metadata::config::broker_keys;

/// The properties from which a run derives its hosts, its clients or its checks before it starts.
const FIXED: [&str; 5] = [
    broker_keys::GREGOR_MACHINE_ID.name(),
    broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name(),
    OPEN_PROPERTY,
    VERSION_LIMIT,
    ZOOKEEPER_SESSION,
];

impl Scenario {
    /// Returns the properties of all steps that restart nodes.
    pub(crate) fn restart_properties(&self) -> impl Iterator<Item = (&String, &String)> {
        self.timeline.iter().flat_map(|step| step.properties.iter())
    }

    /// Returns the names of the server properties that any node has at any time.
    pub fn server_property_names(&self) -> SortedSet<String> {
        let later = self.restart_properties().map(|(name, _)| name.clone());
        self.cluster.property_names().into_iter().chain(later).collect()
    }

    /// Returns the nodes that a step may restart. Any node can have a role, such as that of a leader.
    fn restarted_nodes(&self, step: &TimelineStep) -> Vec<i32> {
        let selector = step.node.as_ref().or(step.restart.as_ref());
        let selected = selector.and_then(|selector| self.check_selector(selector).ok().flatten());
        selected.map_or_else(|| self.cluster.nodes(), |ids| ids.into_iter().collect())
    }

    /// Returns the index of each step with properties, and the cluster after that step, in order of time.
    pub fn later_clusters(&self) -> Vec<(usize, ClusterSpec)> {
        let mut steps = Vec::from_iter(self.timeline.iter().enumerate().filter(|(_, it)| !it.properties.is_empty()));
        steps.sort_by_key(|(_, step)| step.earliest_time());
        let mut stages: Vec<(usize, ClusterSpec)> = Vec::new();
        for (index, step) in steps {
            let mut cluster = stages.last().map_or(&self.cluster, |(_, last)| last).clone();
            for id in self.restarted_nodes(step) {
                cluster.node_properties.entry(id.to_string()).or_default().extend((*step.properties).clone());
            }
            stages.push((index, cluster));
        }
        stages
    }

    /// Returns the highest value that a function has for the cluster, at the start or after any step.
    pub fn most_of_any_cluster<T: Ord>(&self, value: impl Fn(&ClusterSpec) -> T) -> T {
        self.later_clusters().iter().map(|(_, cluster)| value(cluster)).fold(value(&self.cluster), T::max)
    }

    /// Checks the keys and the values of a step's `properties`.
    pub(crate) fn check_restart_properties(&self, step: &TimelineStep) -> Result<(), InvalidValue> {
        let restarts =
            step.restart.is_some() || matches!(step.fault, Some(FaultKind::Restart | FaultKind::RollingRestart));
        if !step.properties.is_empty() && !restarts {
            let message = "gregor cannot change properties in this step: write them in a 'restart' or a \
                           'rolling-restart' of nodes, or 'deploy' the clients of another workload";
            return Err(InvalidValue::at(&["properties"], message));
        }
        for (name, value) in step.properties.iter() {
            let at = |message: String| InvalidValue::at(&["properties", name], message);
            if FIXED.contains(&name.as_str()) || name == broker_keys::BROKER_RACK.name() {
                return Err(at(format!("gregor cannot change {name} during a run: set it in [cluster]")));
            }
            PropertyOwner::Server.check_used(name, value).map_err(at)?;
            let unused =
                || self.unused_on_nodes(name, &self.restarted_nodes(step)).filter(|_| self.generated.is_none());
            if let Some(no_effect) = self.dropped(PropertyOwner::Server, name).or_else(unused) {
                return Err(at(no_effect.message(name)));
            }
        }
        Ok(())
    }

    /// Applies a check of a cluster to each of [`Self::later_clusters`].
    ///
    /// # Errors
    /// Has the message of the first check that fails, at the properties of its step.
    pub fn check_later_clusters(&self, check: impl Fn(&ClusterSpec) -> Result<(), String>) -> Result<(), InvalidValue> {
        self.later_clusters().iter().try_for_each(|(index, cluster)| {
            let invalid = |message| InvalidValue::at(&["properties"], format!("after this step, {message}"));
            check(cluster).map_err(|message| invalid(message).within(index).within("timeline"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn parse(keys: &str) -> Result<Scenario, String> {
        let text =
            format!("title = 't'\nduration = '30s'\ntopic = [{{ name = 'a' }}]\ntimeline = [{{ at = '1s', {keys} }}]");
        Scenario::parse(&text).map_err(|error| error.message)
    }

    #[test]
    fn restart_changes_only_its_own_nodes_and_lengthens_the_deadlines() {
        let scenario = parse("fault = 'restart', node = 2, properties.replica.lag.time.max.ms = 90000").unwrap();
        let [(0, cluster)] = &scenario.later_clusters()[..] else { panic!("one step has properties") };
        let lag = |id| cluster.value_on(id, broker_keys::REPLICA_LAG_TIME_MAX_MS).as_secs();
        assert_eq!([1, 2].map(lag), [30, 90]);

        let plain = parse("fault = 'restart', node = 2").unwrap();
        assert_eq!(scenario.settles_within(), plain.settles_within() + Duration::from_secs(60));
        assert!(scenario.timeline[0].changes_system() && !plain.timeline[0].changes_system());
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
    }

    #[test]
    fn mistake_in_properties_of_a_step_says_what_to_write() {
        for (keys, expected) in [
            ("fault = 'rolling-restart', properties.replica.lag.time.max.m = 1", "did you mean"),
            ("fault = 'rolling-restart', properties.replica.lag.time.max.ms = 'long'", "replica.lag.time.max.ms"),
            ("fault = 'rolling-restart', properties.broker.rack = 'a'", "gregor cannot change broker.rack"),
            ("fault = 'kill', node = 1, properties.log.roll.ms = 5000", "write them in a 'restart'"),
            ("operation = 'set all brokers replica.lag.time.max.ms=5000'", "of a 'rolling-restart'"),
        ] {
            let error = parse(keys).unwrap_err();
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }
}
