//! Pure. Puts sound values in the place of those that could not be read, so that no weakness rests on a guess.
//!
//! A key that is absent from a file that was read has its default, however weak that is. But if a [`Gap`] may hide the
//! key, the default is only a guess. The runs then take the value of a sound deployment, and the gap keeps the check
//! from passing. A user who accepts the gap says that it hides nothing, so the defaults apply again.

use super::{
    Assumption,
    layout::{DEFAULT_REPLICAS, MIN_ISR, UNCLEAN, broker_setting, has_transaction_log, is_example, replicas_key},
    sifting::values,
};
use crate::{
    model::{Basis, Client, ClientRole, Deployment, Gap, HiddenSetting, Node, Origin, Setting, Topic},
    readers::shortened,
};
use collections::SortedSet;
use metadata::config::broker_keys;
use scenario::{
    Library, PropertyMap, Scenario, TimeSpan, TopicSpec, Workload, WorkloadKind, library_file, open_question::Waiver,
};

/// A setting whose value is unknown, and the value that the check has taken.
struct StandIn {
    /// The setting, such as `min.insync.replicas of orders`.
    name: String,
    value: String,
    /// The index of the gap that hides it.
    gap: usize,
}

/// The gaps of a deployment that the user has not accepted, and the values that stand in for what they hide.
pub(crate) struct StandIns {
    gaps: Vec<Gap>,
    taken: Vec<StandIn>,
}

impl StandIns {
    pub(super) fn new(deployment: &Deployment, accepted: &[Waiver]) -> Self {
        let mut gaps = deployment.gaps.clone();
        gaps.retain(|gap| !accepted.iter().any(|waiver| waiver.covers(&gap.question())));
        Self { gaps, taken: Vec::new() }
    }

    /// Returns the gaps that may hide a setting whose value the baseline knew, or did not need.
    pub fn gaps_hiding_more_than(&self, baseline: &Self) -> Vec<Gap> {
        let earlier: SortedSet<&String> = baseline.taken.iter().map(|stand_in| &stand_in.name).collect();
        let further = self.taken.iter().filter(|stand_in| !earlier.contains(&stand_in.name));
        let indexes: SortedSet<usize> = further.map(|stand_in| stand_in.gap).collect();
        indexes.into_iter().map(|index| self.gaps[index].clone()).collect()
    }

    /// Returns a sentence that names the values, if there are any.
    pub(super) fn assumption(&self) -> Option<Assumption> {
        let clauses = Vec::from_iter(self.taken.iter().map(|StandIn { name, value, .. }| format!("{name} is {value}")));
        let sentence = format!("What could not be read is sound: {}.", shortened(&clauses));
        (!clauses.is_empty()).then(|| Assumption::new(sentence))
    }

    /// Returns the setting that stands in, if a gap hides one of these.
    fn take<T: ToString>(&mut self, hidden: &[HiddenSetting], name: String, value: T) -> Option<Setting<T>> {
        let gap = self.gaps.iter().position(|gap| hidden.iter().any(|setting| gap.hides.contains(setting)))?;
        self.taken.push(StandIn { name, value: value.to_string(), gap });
        Some(Setting::assumed(value, &Origin::default()))
    }

    /// Replaces the defaults of the hidden server properties. The deployment must have its nodes.
    pub(super) fn apply_to_servers(&mut self, deployment: &mut Deployment) {
        let replicas = sound_replicas(deployment, None);
        let min_isr = sound_min_isr(replicas).to_string();
        let replicas = replicas.to_string();
        // Each key, with Kafka's default and the sound value.
        let mut keys = vec![
            (DEFAULT_REPLICAS, "1", replicas.as_str()),
            (broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name(), "3", replicas.as_str()),
            (MIN_ISR, "1", min_isr.as_str()),
            (UNCLEAN, "false", "false"),
        ];
        if has_transaction_log(deployment) {
            keys.push((broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name(), "3", replicas.as_str()));
            keys.push((broker_keys::TRANSACTION_STATE_LOG_MIN_ISR.name(), "2", min_isr.as_str()));
        }

        for (key, default, sound) in keys {
            let reads_it = |node: &&Node| node.is_broker || [MIN_ISR, UNCLEAN].contains(&key);
            let has_other_default = |node: &Node| match deployment.node_setting(node, key) {
                Some(setting) => setting.basis == Basis::Default && setting.value != sound,
                None => default != sound,
            };
            if !deployment.nodes.iter().filter(reads_it).any(has_other_default) {
                continue;
            }

            let hidden = [HiddenSetting::ServerProperties, HiddenSetting::ServerProperty(key.into())];
            let Some(setting) = self.take(&hidden, key.into(), sound.to_owned()) else { continue };
            for node in &mut deployment.nodes {
                node.config.retain(|name, own| name != key || own.basis != Basis::Default);
            }
            if deployment.config.get(key).is_none_or(|shared| shared.basis == Basis::Default) {
                deployment.config.insert(key.into(), setting);
            }
        }
    }

    /// Replaces what the topics would inherit in the place of their hidden settings. The deployment must have all its
    /// topics.
    pub(super) fn apply_to_topics(&mut self, deployment: &mut Deployment) {
        let has_assumed_min_isr = self.taken.iter().any(|stand_in| stand_in.name == MIN_ISR);
        let mut topics = std::mem::take(&mut deployment.topics);
        for topic in &mut topics {
            self.apply_to_replicas(topic, deployment);

            let replicas = replicas_of(topic, deployment);
            let min_isr = sound_min_isr(replicas).to_string();
            for (key, default, sound) in [(MIN_ISR, "1", min_isr.as_str()), (UNCLEAN, "false", "false")] {
                // A stand-in that is not needed would hide a later change of the brokers' value.
                let inherits_sound_value = deployment.nodes.iter().all(|node| {
                    deployment.node_setting(node, key).map_or(default, |setting| setting.value.trim()) == sound
                });
                let hidden = [None, Some(key.to_owned())]
                    .map(|key| HiddenSetting::TopicConfig { topic: topic.name.clone(), key });
                if !topic.config.contains_key(key)
                    && !inherits_sound_value
                    && let Some(setting) = self.take(&hidden, format!("{key} of {}", topic.name), sound.to_owned())
                {
                    topic.config.insert(key.into(), setting);
                }
            }

            // Before Kafka 3.7, the minimum that stands in for the brokers' would stop all writes to such a topic.
            if has_assumed_min_isr && replicas == 1 {
                topic.config.entry(MIN_ISR.into()).or_insert(Setting::assumed("1".into(), &Origin::default()));
            }
        }
        deployment.topics = topics;
    }

    fn apply_to_replicas(&mut self, topic: &mut Topic, deployment: &Deployment) {
        let sound = sound_replicas(deployment, topic.config.get(MIN_ISR));
        if topic.replicas.is_some() || replicas_of(topic, deployment) >= sound {
            return;
        }
        let mut hidden = vec![HiddenSetting::TopicReplicas(topic.name.clone())];
        if is_example(topic) {
            hidden.push(HiddenSetting::Topics);
        }
        topic.replicas = self.take(&hidden, format!("the replication factor of {}", topic.name), sound);
    }

    /// Gives the hidden properties of clients the defaults of Java's current clients, which are sound.
    pub(super) fn apply_to_clients(&mut self, deployment: &mut Deployment) {
        let all_hidden = Vec::from_iter(self.gaps.iter().flat_map(|gap| gap.hides.clone()));
        for hidden in all_hidden {
            let HiddenSetting::ClientProperty { client: name, key } = &hidden else { continue };
            for client in deployment.clients.iter_mut().filter(|client| client.name == *name) {
                if let Some(value) = sound_client_value(client, key)
                    && let Some(setting) = self.take(std::slice::from_ref(&hidden), format!("{key} of {name}"), value)
                {
                    client.config.insert(key.clone(), setting);
                }
            }
        }
    }
}

/// Returns three, or one more than a write needs, as far as there are brokers. A topic may have its `own_min_isr`.
fn sound_replicas(deployment: &Deployment, own_min_isr: Option<&Setting>) -> i32 {
    let setting = own_min_isr.or(broker_setting(deployment, MIN_ISR));
    let min_isr: u16 = setting.and_then(|setting| setting.value.trim().parse().ok()).unwrap_or(1);
    let wanted = (i32::from(min_isr) + 1).max(3);
    wanted.min(deployment.brokers().count() as i32)
}

fn sound_min_isr(replicas: i32) -> i32 {
    (replicas - 1).clamp(1, 2)
}

/// Returns the replication factor of a topic, its own or inherited.
fn replicas_of(topic: &Topic, deployment: &Deployment) -> i32 {
    let (key, default) = replicas_key(topic);
    let inherited = || broker_setting(deployment, key)?.value.trim().parse::<i32>().ok();
    topic.replicas.as_ref().map(|own| own.value).or_else(inherited).unwrap_or(default)
}

/// Returns Java's default for a key of another library, if that has another one and the other properties allow it.
fn sound_client_value(client: &Client, key: &str) -> Option<String> {
    let library: Library = client.library.as_deref()?.parse().ok()?;
    if client.config.contains_key(key) || (library.is_java() && library != Library::Java2) {
        return None;
    }

    let kind = if client.role == ClientRole::Producer { WorkloadKind::Produce } else { WorkloadKind::Group };
    let setting = library.setting_of(key)?;
    let of_java = PropertyMap::from_iter([(setting, Library::Java.default_of(setting)?)]);
    let value = library_file::translate(library, &of_java, kind).values().next()?.clone();
    if library.default_of(key) == Some(value.as_str()) {
        return None;
    }

    // For example, acks=1 rules out idempotence.
    let mut workload = Workload::new(kind, "orders");
    let settings = workload.settings_mut()?;
    settings.library = Some(library);
    settings.properties = values(&client.config);
    settings.properties.set(key, &value);
    let topics = vec![TopicSpec::new("orders", 1)];
    let scenario =
        Scenario { duration: TimeSpan::millis(1_000), topics, workloads: vec![workload], ..Scenario::default() };
    scenario.check().is_ok().then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::{
            CheckOptions, CheckPlan,
            tests::{COMPOSE, plan},
        },
        readers::{FileRole, InputFile, ReadOptions, read},
        verdict::{
            CheckStatus::{self, Fail, Inconclusive},
            CheckVerdict,
        },
    };

    const SERVER: &str = "node.id=1\nmin.insync.replicas=2\n";
    const CREATE: &str = "kafka-topics --bootstrap-server elsewhere:9092 --create --topic a";

    fn directory(files: &[(&str, &str)], library: Option<&str>) -> Deployment {
        let file = |&(path, text): &(&str, &str)| InputFile {
            path: path.into(),
            text: text.into(),
            role: FileRole::Found,
            mark: None,
        };
        let options = ReadOptions { library: library.map(String::from), ..ReadOptions::default() };
        read(&Vec::from_iter(files.iter().map(file)), &options, &|_| None).unwrap().deployment
    }

    fn status(files: &[(&str, &str)]) -> CheckStatus {
        CheckVerdict::of(&plan(&directory(files, None)), &[], &[]).status
    }

    /// Returns three brokers that state no replication factor, with a further service.
    fn compose(service: &str) -> String {
        let brokers = COMPOSE.replace("  KAFKA_DEFAULT_REPLICATION", "  #").replace("  KAFKA_OFFSETS", "  #");
        brokers.replace("  viewer:", &format!("  setup: {{ {service} }}\n  viewer:"))
    }

    #[test]
    fn example_topic_does_not_fail_if_skipped_file_may_create_the_real_ones() {
        assert_eq!(status(&[("server.properties", SERVER)]), Fail);
        let job = format!("apiVersion: batch/v1\nkind: Job\nspec: {{ command: '{CREATE}' }}");
        let service = format!("services: {{ setup: {{ image: apache/kafka, command: '{CREATE}' }} }}");
        for skipped in [
            ("create.sh", CREATE),
            ("job.yaml", job.as_str()),
            ("setup.yaml", service.as_str()),
            ("topics.yaml", "topics:\n  - { name: a, partitions: 3, replicationFactor: 3 }"),
        ] {
            assert_eq!(status(&[("server.properties", SERVER), skipped]), Inconclusive, "{}", skipped.0);
        }
    }

    #[test]
    fn absent_key_fails_unless_skipped_file_names_it() {
        let server = ("server.properties", "node.id=1\ndefault.replication.factor=3");
        assert_eq!(status(&[server, ("values.yaml", "kafka: { minInsyncReplicas: 2 }")]), Inconclusive);
        assert_eq!(status(&[server, ("values.yaml", "kafka: { advertisedListeners: a }")]), Fail);
        assert_eq!(status(&[server, ("create.sh", CREATE)]), Fail);
    }

    #[test]
    fn unknown_value_does_not_fail() {
        let sound = COMPOSE.replace("FACTOR: 1", "FACTOR: 3");
        let worker = "CONNECT_OFFSET_STORAGE_TOPIC=o, CONNECT_OFFSET_STORAGE_REPLICATION_FACTOR=$N";
        for text in [
            sound.replace("${REPLICAS:-3}", "$REPLICAS"),
            sound.replace("REPLICAS: 2", "REPLICAS: $MIN_ISR"),
            compose("image: a").replace("apache/kafka:4.3.1", "own/kafka"),
            compose(&format!("image: a, command: '{CREATE} --replication-factor $N'")),
            compose(&format!("image: a, command: '{CREATE} $OPTIONS'")),
            compose("image: a, environment: ['KAFKA_CREATE_TOPICS=$TOPICS']"),
            compose(&format!("image: a, command: '{CREATE} --replication-factor 3', environment: [{worker}]")),
        ] {
            assert_eq!(status(&[("compose.yaml", &text)]), Inconclusive, "{text}");
        }
    }

    #[test]
    fn stated_value_fails_beside_unknown_ones() {
        let own_image = COMPOSE.replace("apache/kafka:4.3.1", "own/kafka");
        assert_eq!(status(&[("compose.yaml", &own_image)]), Fail);
        assert_eq!(status(&[("compose.yaml", &compose(&format!("image: a, command: '{CREATE}'")))]), Fail);
    }

    #[test]
    fn default_applies_once_user_accepts_the_gap() {
        let deployment = directory(&[("server.properties", SERVER), ("create.sh", CREATE)], None);
        let waiver =
            Waiver { id: "unread-file".into(), value: deployment.gaps[0].value.clone(), reason: "for tests".into() };
        let plan = CheckPlan::new(&deployment, &CheckOptions { accept: vec![waiver], ..CheckOptions::default() });
        assert_eq!(CheckVerdict::of(&plan.unwrap(), &[], &[]).status, Fail);
    }

    #[test]
    fn removed_line_is_hidden_by_gap_that_baseline_has_too() {
        let values = ("values.yaml", "kafka: { minInsyncReplicas: 2 }");
        let [old, new] =
            [SERVER, "node.id=1"].map(|text| plan(&directory(&[("server.properties", text), values], None)));
        assert_eq!(new.layout.stand_ins.gaps_hiding_more_than(&old.layout.stand_ins).len(), 1);
        assert_eq!(new.layout.stand_ins.gaps_hiding_more_than(&new.layout.stand_ins), []);
    }

    #[test]
    fn unknown_config_of_topic_hides_no_change_of_the_brokers() {
        let old = compose(&format!("image: a, command: '{CREATE} $OPTIONS'"));
        let new = old.replace("KAFKA_HEAP_OPTS: -Xmx2g", "KAFKA_UNCLEAN_LEADER_ELECTION_ENABLE: true");
        let [old, new] = [old, new].map(|text| plan(&directory(&[("compose.yaml", text.as_str())], None)));
        assert_eq!(new.layout.stand_ins.gaps_hiding_more_than(&old.layout.stand_ins).len(), 1);
    }

    #[test]
    fn unknown_replication_factor_leaves_spare_replica_for_stated_minimum() {
        let voters = "controller.quorum.voters=1@a:1,2@b:1,3@c:1,4@d:1,5@e:1\noffsets.topic.replication.factor=5";
        let server = format!("{voters}\nmin.insync.replicas=3\ndefault.replication.factor=${{N}}");
        assert_eq!(status(&[("server.properties", &server)]), Inconclusive);
    }

    #[test]
    fn unknown_property_of_client_has_default_of_java_if_the_others_allow_it() {
        let value = |text: &str, key: &str| {
            let plan = plan(&directory(&[("producer.properties", text)], Some("librdkafka")));
            plan.subjects[0].base.workloads[0].settings().properties.get(key).cloned()
        };
        assert_eq!(value("acks=all\nsocket.timeout.ms=${T}", "socket.timeout.ms").as_deref(), Some("30000"));
        assert_eq!(value("acks=all\nenable.idempotence=${I}", "enable.idempotence").as_deref(), Some("true"));
        assert_eq!(value("acks=1\nenable.idempotence=${I}", "enable.idempotence"), None);
    }
}
