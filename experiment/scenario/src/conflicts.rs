//! Pure. Settings that are valid one by one, but with which a client could never work, in gregor or in Kafka.
//!
//! The invariants assume clients that a correct cluster serves. A run with such a conflict would therefore blame gregor
//! for the refusal, so the scenario is rejected first, with both settings. What depends on the course of a run is in
//! `sim/src/run/obstacles.rs`.

use crate::{GroupWorkload, InvalidValue, Scenario, TimeSpan, Workload, WorkloadKind};
use client::consumer::GroupProtocol;
use collections::SortedMap;
use libraries::settings::NamedAssignor;
use metadata::config::broker_keys;
use metadata::config::group::assignor_name;
use protocol::compression::Compression;

const ASSIGNORS: &str = "partition.assignment.strategy";
/// What a batch and a Produce request add to a single value, at least.
const REQUEST_OVERHEAD_BYTES: usize = 100;
/// The longest text by which the history identifies a commit.
const COMMIT_METADATA_BYTES: usize = 20;

fn at_property(name: &str, message: String) -> Result<(), InvalidValue> {
    Err(InvalidValue::at(&["properties", name], message))
}

fn names(assignors: &[NamedAssignor]) -> String {
    let names: Vec<&str> = assignors.iter().map(|assignor| assignor.name).collect();
    names.join(",")
}

impl Scenario {
    /// Checks the workloads, each of which is valid, against the brokers, the topics and each other.
    pub(crate) fn check_conflicts(&self) -> Result<(), InvalidValue> {
        if self.generated.is_some() {
            return Ok(());
        }
        let lifetimes = self.lifetimes();
        let mut groups = SortedMap::<String, Vec<usize>>::new();
        for (index, workload) in self.workloads.iter().enumerate() {
            let mut related = Vec::new();
            if workload.kind().joins_consumer_group() {
                if workload.group() == workload.default_group(2) {
                    related.extend(groups.get(&workload.default_group(1)).into_iter().flatten());
                }
                let fellows = groups.entry(workload.group()).or_default();
                related.extend(fellows.iter());
                fellows.push(index);
            }
            related.sort_unstable();

            let earlier = Vec::from_iter(related.iter().map(|other: &usize| &self.workloads[*other]));
            related.retain(|other| lifetimes[*other].may_overlap(&lifetimes[index]));
            let together = Vec::from_iter(related.iter().map(|other| &self.workloads[*other]));
            let checked = workload.check_conflicts(self, &earlier, &together);
            checked.map_err(|invalid| invalid.within(index).within("workload"))?;
        }
        Ok(())
    }
}

impl Workload {
    /// The `earlier` workloads are those of the same consumer group, or that may be meant to be. `together` are those of
    /// them whose clients can run at the same time as these.
    fn check_conflicts(
        &self,
        scenario: &Scenario,
        earlier: &[&Workload],
        together: &[&Workload],
    ) -> Result<(), InvalidValue> {
        self.check_record_keys(scenario)?;
        self.check_distance(scenario)?;
        if self.kind().produces() {
            self.check_producer_limits(scenario)?;
            self.check_decompressed_size(scenario)?;
        }
        if self.kind().joins_consumer_group() {
            // Any broker can become the coordinator.
            for broker in 1..=scenario.cluster.brokers {
                self.check_admission(scenario, broker)?;
            }
            self.check_subscription(earlier)?;
            self.check_migration(scenario, earlier)?;
            self.check_instance_id(scenario, earlier)?;
            self.check_assignors(scenario, together)?;
        }
        Ok(())
    }

    fn group_protocol(&self, scenario: &Scenario) -> GroupProtocol {
        self.options(scenario.cluster.defaults).group("", "").protocol
    }

    /// Returns `None` unless the members use the classic protocol.
    fn classic_assignors(&self, scenario: &Scenario) -> Option<Vec<NamedAssignor>> {
        let is_classic = matches!(self.group_protocol(scenario), GroupProtocol::Classic(_));
        is_classic.then(|| self.options(scenario.cluster.defaults).assignors())
    }

    /// `LogValidator.validateKey`
    fn check_record_keys(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let inputs = match self.kind() {
            WorkloadKind::Produce | WorkloadKind::Transact => 0,
            WorkloadKind::Pipeline => 1,
            _ => return Ok(()),
        };
        let mut written = self.topics().skip(inputs);
        if self.keys().is_none() && written.any(|topic| scenario.removal_from(topic).compacts) {
            let message = "a compacted topic rejects records without a key: write keys = 100";
            return Err(InvalidValue::at(&["topic"], message));
        }
        Ok(())
    }

    /// Rejects a timeout within which no response can arrive from another rack.
    fn check_distance(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let round_trip = 2 * scenario.cluster.rack_delay.0;
        if round_trip.is_zero() {
            return Ok(());
        }
        let options = self.options(scenario.cluster.defaults);
        let connection = options.cluster(client::cluster::ClusterOptions::new([""])).connection;
        let mut timeouts = vec![
            ("the request timeout", connection.request_timeout),
            ("the connect timeout", connection.connect_timeout),
        ];
        if self.kind().joins_group() {
            let key = broker_keys::OFFSETS_COMMIT_TIMEOUT_MS;
            timeouts.push((key.name(), scenario.cluster.longest(key)));
        }

        let Some((name, timeout)) = timeouts.into_iter().find(|(_, timeout)| *timeout <= round_trip) else {
            return Ok(());
        };
        let message = format!(
            "{name} is {}, but a round trip between racks takes {}: raise it, or lower 'rack_delay'",
            TimeSpan(timeout),
            TimeSpan(round_trip)
        );
        Err(InvalidValue::at(&["kind"], message))
    }

    fn check_producer_limits(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let producer = self.options(scenario.cluster.defaults).producer();
        if producer.delivery_timeout <= producer.linger {
            let message = "records would time out while they linger: raise the delivery timeout above the linger time";
            return at_property("linger.ms", message.into());
        }
        let largest = producer.request_bytes.min(producer.buffer_bytes);
        if largest < REQUEST_OVERHEAD_BYTES {
            let message = format!("no record fits into a request or a buffer of {largest} bytes: raise that size");
            return at_property("max.request.size", message);
        }

        let request_bytes = self.record_bytes().unwrap_or(0) as usize + REQUEST_OVERHEAD_BYTES;
        for broker in 1..=scenario.cluster.brokers {
            let limit = scenario.cluster.value_on(broker, broker_keys::SOCKET_REQUEST_MAX_BYTES);
            if limit < request_bytes && request_bytes <= largest {
                let message = format!(
                    "broker {broker} would close the connection at each record, because socket.request.max.bytes is \
                     {limit}: raise that, or lower 'record_bytes'"
                );
                return Err(InvalidValue::at(&["record_bytes"], message));
            }
            let most = scenario.cluster.value_on(broker, broker_keys::TRANSACTION_MAX_TIMEOUT_MS);
            if self.is_transactional() && producer.transaction_timeout > most {
                let message = format!(
                    "broker {broker} allows a transaction.timeout.ms of at most {}: lower it, or raise \
                     transaction.max.timeout.ms",
                    most.as_millis()
                );
                return at_property("transaction.timeout.ms", message);
            }
        }
        Ok(())
    }

    fn check_decompressed_size(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let Some(record_bytes) = self.record_bytes() else { return Ok(()) };
        if self.options(scenario.cluster.defaults).producer().compression == Compression::None {
            return Ok(());
        }
        for (topic, limit) in scenario.topics.iter().zip(scenario.values_of("topic.max.decompressed.message.bytes")) {
            let is_written = self.topics().any(|name| name == topic.name);
            if is_written && limit.trim().parse().is_ok_and(|limit: u32| limit <= record_bytes) {
                let message = format!(
                    "'{}' would reject each record, because max.decompressed.message.bytes is {limit}: raise that, or \
                     lower 'record_bytes'",
                    topic.name
                );
                return Err(InvalidValue::at(&["record_bytes"], message));
            }
        }
        Ok(())
    }

    /// Rejects a member that a coordinator refuses whatever its group is like (`GroupCoordinatorService`).
    fn check_admission(&self, scenario: &Scenario, broker: i32) -> Result<(), InvalidValue> {
        let cluster = &scenario.cluster;
        if cluster.value_on(broker, broker_keys::OFFSET_METADATA_MAX_BYTES) < COMMIT_METADATA_BYTES {
            let message = format!(
                "a run marks each commit with metadata: write an offset.metadata.max.bytes of at least {COMMIT_METADATA_BYTES}"
            );
            return Err(InvalidValue::at(&["kind"], message));
        }

        match self.group_protocol(scenario) {
            GroupProtocol::Classic(classic) => {
                let least = cluster.value_on(broker, broker_keys::GROUP_MIN_SESSION_TIMEOUT_MS);
                let most = cluster.value_on(broker, broker_keys::GROUP_MAX_SESSION_TIMEOUT_MS);
                let session = classic.session_timeout.as_millis();
                if !i32::try_from(session).is_ok_and(|session| (least..=most).contains(&session)) {
                    let message = format!(
                        "broker {broker} allows a session.timeout.ms from {least} to {most}, and not {session}: change \
                         it, or group.min.session.timeout.ms or group.max.session.timeout.ms"
                    );
                    return at_property("session.timeout.ms", message);
                }
            }
            GroupProtocol::Consumer(consumer) => {
                let key = broker_keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS;
                if !cluster.value_on(broker, key).iter().any(|protocol| protocol == "consumer") {
                    let message =
                        format!("{key} of broker {broker} lacks 'consumer': add it, or write group.protocol=classic");
                    return at_property("group.protocol", message);
                }
                let key = broker_keys::GROUP_CONSUMER_ASSIGNORS;
                if let Some(assignor) = consumer.remote_assignor
                    && !cluster.value_on(broker, key).iter().any(|offered| assignor_name(offered) == *assignor)
                {
                    let message =
                        format!("{key} of broker {broker} lacks '{assignor}': add it, or remove group.remote.assignor");
                    return at_property("group.remote.assignor", message);
                }
            }
        }
        Ok(())
    }

    /// Rejects members that would not get the records of their topic.
    fn check_subscription(&self, earlier: &[&Workload]) -> Result<(), InvalidValue> {
        if let Self::Group(GroupWorkload { pattern: Some(pattern), .. }) = self
            && let Ok(whole) = regex::Regex::new(&format!("^(?:{pattern})$"))
            && let Some(topic) = self.inputs().find(|topic| !whole.is_match(topic))
        {
            let message = format!("the pattern must match all of '{topic}': change it, or 'topic'");
            return Err(InvalidValue::at(&["pattern"], message));
        }

        let is_shared =
            |topic: &&str| fellows(self, earlier).any(|other| other.reads(topic) && other.kind() != self.kind());
        if let Some(topic) = self.inputs().find(is_shared) {
            let message = format!(
                "a pipeline and a consumer would each get only a part of '{topic}': write different values of group.id"
            );
            return at_property("group.id", message);
        }
        Ok(())
    }

    /// A classic group admits a member of the consumer protocol only if it may be upgraded (KIP-848).
    fn check_migration(&self, scenario: &Scenario, earlier: &[&Workload]) -> Result<(), InvalidValue> {
        let is_classic = |member: &Workload| matches!(member.group_protocol(scenario), GroupProtocol::Classic(_));
        if fellows(self, earlier).all(|other| is_classic(other) == is_classic(self)) {
            return Ok(());
        }
        let key = broker_keys::GROUP_CONSUMER_MIGRATION_POLICY;
        for broker in 1..=scenario.cluster.brokers {
            let policy = scenario.cluster.value_on(broker, key).to_lowercase();
            if policy == "disabled" || policy == "downgrade" {
                let message = format!(
                    "the members of group {} use both group protocols, but {key} is {policy}: write 'bidirectional', \
                     or use one group.protocol",
                    self.group()
                );
                return at_property("group.protocol", message);
            }
        }
        Ok(())
    }

    /// A static member fences any other with its id (KIP-345). A placeholder stands for an id of each process's own.
    fn check_instance_id(&self, scenario: &Scenario, earlier: &[&Workload]) -> Result<(), InvalidValue> {
        const INSTANCE_ID: &str = "group.instance.id";
        let options = self.options(scenario.cluster.defaults);
        let id = options.text(INSTANCE_ID);
        if id.is_empty() || id.contains(['$', '{']) {
            return Ok(());
        }
        let is_taken =
            fellows(self, earlier).any(|other| other.options(scenario.cluster.defaults).text(INSTANCE_ID) == id);
        // The versions of an application have the same file, and each client gets its own id from it.
        let mut successors = scenario.successions().into_iter().map(|(_, new)| scenario.client(new));
        let is_new_version = successors.any(|successor| successor.group() == self.group());
        if !is_taken || is_new_version {
            return Ok(());
        }

        let message = format!(
            "two workloads of group {} have {}, so Kafka would fence one of them: give each its own",
            self.group(),
            options.describe(INSTANCE_ID)
        );
        at_property(options.key_name(INSTANCE_ID), message)
    }

    /// A member must offer an assignor that all others offer (`ClassicGroup.supportsProtocols`).
    fn check_assignors(&self, scenario: &Scenario, earlier: &[&Workload]) -> Result<(), InvalidValue> {
        let Some(own) = self.classic_assignors(scenario) else { return Ok(()) };
        let mut common = own.clone();
        for other in earlier {
            let Some(theirs) = other.classic_assignors(scenario) else { continue };
            let is_fellow = other.group() == self.group();
            // Such a file most likely describes one group in the middle of a migration. As two groups it would pass.
            let is_ambiguous = self.settings().properties.contains_key(ASSIGNORS)
                && other.group() == self.default_group(1)
                && self.group() == self.default_group(2);
            let has_same_names = self.library().profile().assignor_names == other.library().profile().assignor_names;
            let is_one_group = is_fellow || (is_ambiguous && has_same_names);
            if !is_one_group {
                continue;
            }

            common.retain(|assignor| theirs.contains(assignor));
            if common.is_empty() && !has_same_names {
                let message = format!(
                    "{} offers the assignor '{}' and {} offers '{}', so Kafka refuses one with \
                     INCONSISTENT_GROUP_PROTOCOL: give each library its own group, or stop one before the other starts",
                    other.library(),
                    names(&theirs),
                    self.library(),
                    names(&own)
                );
                return Err(InvalidValue::at(&["library"], message));
            }
            if common.is_empty() {
                let mut message = format!(
                    "the members of group {} have no assignor in common, so Kafka refuses some with \
                     INCONSISTENT_GROUP_PROTOCOL: {}",
                    other.group(),
                    self.assignor_advice(scenario, other)
                );
                if is_ambiguous {
                    message.push_str("; if you mean two groups, write a group.id in each workload");
                }
                return at_property(ASSIGNORS, message);
            }
        }
        Ok(())
    }

    /// Says how a group gets from the assignors of `earlier` to those of this workload, in a way that the libraries allow.
    fn assignor_advice(&self, scenario: &Scenario, earlier: &Self) -> String {
        let old = earlier.options(scenario.cluster.defaults);
        let new = self.options(scenario.cluster.defaults);
        let is_one_library = self.library() == earlier.library();
        match (old.assignors_shared_with(&new), new.assignors_shared_with(&old)) {
            (Some(list), _) if is_one_library => format!("first deploy \"{list}\" to all of them"),
            (Some(list), _) => format!("first deploy \"{list}\" to those with {}", earlier.library()),
            (None, Some(list)) => format!("first deploy \"{list}\" to those with {}", self.library()),
            (None, None) => format!(
                "{} refuses a list with both, so give all of them the same assignor, and stop all to change it",
                self.library()
            ),
        }
    }
}

/// Returns those of `others` that join the consumer group of `workload`.
fn fellows<'a>(workload: &'a Workload, others: &'a [&Workload]) -> impl Iterator<Item = &'a Workload> {
    others.iter().copied().filter(|other| other.group() == workload.group())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the error of a scenario with these keys of its cluster and of its workloads, or nothing.
    fn error(cluster: &str, workloads: &[&str]) -> String {
        let tables: Vec<String> = workloads.iter().map(|keys| format!("{{ topic = 'a', {keys} }}")).collect();
        let text = format!(
            "title = 't'\nduration = '1s'\ncluster = {{ {cluster} }}\ntopic = [{{ name = 'a' }}, {{ name = 'b' }}]\n\
             workload = [{}]",
            tables.join(", ")
        );
        Scenario::parse(&text).err().map(|error| error.message).unwrap_or_default()
    }

    #[test]
    fn kafkajs_shares_a_group_only_with_itself() {
        let member = |library: &str| format!("kind = 'group', library = '{library}', properties.group.id = 'x'");
        assert!(error("", &[&member("kafkajs"), &member("librdkafka")]).contains("'RoundRobinAssigner'"));
        assert_eq!(error("", &[&member("kafkajs"), &member("kafkajs")]), "");
    }

    #[test]
    fn members_need_a_common_assignor_unless_they_name_different_groups() {
        let member =
            |id: &str, assignors: &str| format!("kind = 'group', properties = {{ {id} {ASSIGNORS} = '{assignors}' }}");
        let old = member("group.id = 'x',", "range");

        let refused = error("", &[&old, &member("group.id = 'x',", "cooperative-sticky")]);
        assert!(refused.contains("group x have no assignor in common"), "{refused}");
        assert_eq!(error("", &[&old, &member("group.id = 'x',", "cooperative-sticky,range")]), "");
        assert_eq!(error("", &[&old, &member("group.id = 'y',", "cooperative-sticky")]), "");

        let ambiguous = error("", &[&member("", "range"), &member("", "cooperative-sticky")]);
        assert!(ambiguous.contains("if you mean two groups"), "{ambiguous}");
    }

    #[test]
    fn advice_for_change_of_assignor_is_list_that_library_accepts() {
        let member = |library: &str, list: &str| {
            let key = match library {
                "franz-go" => "Balancers",
                "kafka-python" => "partition_assignment_strategy",
                _ => ASSIGNORS,
            };
            format!("kind = 'group', library = '{library}', properties = {{ group.id = 'x', {key} = '{list}' }}")
        };
        let classes = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor,\
                       org.apache.kafka.clients.consumer.RangeAssignor";
        for (library, new, advised) in [
            ("java", "cooperative-sticky", Some(classes)),
            ("franz-go", "CooperativeStickyBalancer", Some("CooperativeStickyBalancer,RangeBalancer")),
            ("librdkafka", "roundrobin", Some("roundrobin,range")),
            ("librdkafka", "cooperative-sticky", None),
            ("kafka-python", "CooperativeStickyAssignor", None),
        ] {
            let old = member(library, "range");
            let refused = error("", &[&old, &member(library, new)]);
            assert!(refused.contains("no assignor in common"), "{refused}");
            assert_eq!(refused.split('"').nth(1), advised, "{refused}");
            match advised {
                Some(list) => assert_eq!(error("", &[&old, &member(library, list)]), ""),
                None => assert!(refused.contains("stop all to change it"), "{refused}"),
            }
        }

        let refused = error("", &[&member("librdkafka", "range"), &member("java", "cooperative-sticky")]);
        assert!(refused.ends_with("to those with java"), "{refused}");
    }

    #[test]
    fn workloads_are_rejected_only_with_the_setting_that_contradicts_them() {
        let classic = "kind = 'group', properties.group.id = 'x'";
        let modern =
            "kind = 'group', properties.group = { id = 'x', protocol = 'consumer', remote.assignor = 'range' }";
        let hasty = "kind = 'produce', properties.request.timeout.ms = 80";
        let compressing = "kind = 'produce', record_bytes = 5000, properties.compression.type = 'lz4'";
        let cases: [(&str, &[&str], &str); 9] = [
            ("properties.max.decompressed.message.bytes = 1000", &[compressing], "would reject each record"),
            ("properties.group.coordinator.rebalance.protocols = 'classic'", &[modern], "lacks 'consumer'"),
            ("properties.group.consumer.assignors = 'uniform'", &[modern], "lacks 'range'"),
            ("properties.group.consumer.migration.policy = 'disabled'", &[classic, modern], "both group protocols"),
            ("node_properties.2.group.max.session.timeout.ms = 30000", &[classic], "broker 2 allows"),
            ("properties.offset.metadata.max.bytes = 0", &[classic], "marks each commit"),
            ("properties.log.cleanup.policy = 'compact'", &["kind = 'transact'"], "without a key"),
            ("properties.socket.request.max.bytes = 9000", &["kind = 'produce', record_bytes = 9000"], "would close"),
            ("racks = ['a', 'b'], rack_delay = '40ms'", &[hasty], "a round trip between racks takes 80ms"),
        ];
        for (cluster, workloads, expected) in cases {
            assert_eq!(error("", workloads), "");
            let message = error(cluster, workloads);
            assert!(message.contains(expected), "{cluster}: {message}");
        }
    }

    #[test]
    fn workloads_of_one_group_need_different_instance_ids() {
        let member = |id: &str| format!("kind = 'group', properties.group = {{ id = 'x', instance.id = '{id}' }}");
        assert!(error("", &[&member("a"), &member("a")]).contains("would fence one"));
        assert_eq!(error("", &[&member("a"), &member("b")]), "");
        assert_eq!(error("", &[&member("$HOSTNAME"), &member("$HOSTNAME")]), "");
    }

    #[test]
    fn member_is_rejected_when_it_would_miss_records_of_its_topic() {
        assert!(error("", &["kind = 'group', pattern = 'a.+'"]).contains("must match all of 'a'"));
        let pipeline = "kind = 'pipeline', transactions.topics = ['b'], properties.group.id = 'readers-of-a'";
        assert!(error("", &["kind = 'group'", pipeline]).contains("only a part of 'a'"));
    }
}
