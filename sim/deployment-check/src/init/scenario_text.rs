//! Pure. The first scenario of `gregor sim init`, from an example or from a running cluster.

use super::SCHEMA_FILE;
use crate::standard::failover_seconds;
use administration::escaping;
use collections::SortedMap;
use metadata::config::{broker_keys, topic_keys};
use protocol::wording::counted;
use scenario::{ClusterSpec, Defaults, PropertyMap, Scenario, TopicSpec, Workload, WorkloadKind};

/// A first scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StarterScenario {
    /// The commented file, which passes as it is.
    pub text: String,
    /// What the file models, in one line.
    pub summary: String,
    /// What the file leaves out or assumes, each in one sentence. The text has them as comments.
    pub notes: Vec<String>,
}

/// Returns a scenario for a typical cluster.
pub(super) fn example() -> StarterScenario {
    let properties = PropertyMap::from_iter([("min.insync.replicas", 2)]);
    let racks = ["a", "b", "c"].map(String::from).into();
    let cluster = ClusterSpec { racks, properties, defaults: Defaults::Kafka, ..ClusterSpec::default() };
    let topics = vec![TopicSpec { replicas: Some(3), ..TopicSpec::new("orders", 3) }];
    let workloads = [WorkloadKind::Produce, WorkloadKind::Group].map(|kind| Workload::new(kind, "orders")).into();
    render(&Scenario { cluster, topics, workloads, ..Scenario::default() }, Vec::new())
}

/// Returns a file with the cluster, the topics and the open questions of a scenario. Each topic gets a producer, and a
/// group if the scenario has any.
///
/// # Panics
/// The scenario has no topic.
pub(super) fn from_scenario(scenario: &Scenario, notes: Vec<String>) -> StarterScenario {
    let mut starter = render(scenario, notes);
    if !scenario.open_questions.is_empty() {
        let document = SortedMap::from([("open_questions", &scenario.open_questions)]);
        let tables = toml::to_string(&document).expect("open questions serialize to TOML");
        starter.text += &format!("\n# Settings of your cluster that can make a run inconclusive.\n{tables}");
    }
    starter
}

/// Returns a TOML string on one line, which can be part of a comment or of an inline table.
fn quoted(text: &str) -> String {
    escaping::json(&serde_json::Value::from(text).to_string())
}

/// Returns the lines of a table of properties. Numbers and booleans have no quotes.
fn property_lines(properties: &PropertyMap) -> String {
    let line = |(name, value): (&String, &String)| {
        let is_number = value.parse::<i64>().is_ok_and(|number| number.to_string() == *value);
        let is_bare = is_number || value == "true" || value == "false";
        format!("{} = {}\n", quoted(name), if is_bare { value.clone() } else { quoted(value) })
    };
    properties.iter().map(line).collect()
}

/// Returns a sentence as comment lines that fit into 120 columns.
fn comment(sentence: &str) -> String {
    let mut lines = vec!["#".to_owned()];
    for word in sentence.split_whitespace().map(escaping::word) {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < 120 => line.extend([" ", &word]),
            _ => lines.push(format!("#   {word}")),
        }
    }
    lines.join("\n") + "\n"
}

fn cluster_tables(cluster: &ClusterSpec) -> String {
    let ClusterSpec { brokers, controllers, combined, .. } = cluster;
    let racks = match &cluster.racks[..] {
        [] => "# racks = [\"a\", \"b\", \"c\"]".to_owned(),
        racks => format!("racks = [{}]", racks.iter().map(|rack| quoted(rack)).collect::<Vec<_>>().join(", ")),
    };
    let mut own_properties = String::new();
    if !cluster.node_properties.is_empty() {
        own_properties += "\n[cluster.node_properties]\n";
    }
    for (id, own) in &cluster.node_properties {
        own_properties += &format!("{id} = {{ {} }}\n", property_lines(own).trim_end().replace('\n', ", "));
    }

    let defaults = if cluster.defaults == Defaults::Kafka { "kafka" } else { "gregor" };
    let mut version = cluster.kafka.map(|version| format!("kafka = \"{version}\"\n")).unwrap_or_default();
    if cluster.has_zookeeper() {
        version += "zookeeper = true\n";
    }
    format!(
        "[cluster]\nbrokers = {brokers}\ncontrollers = {controllers}\n\
         # Whether the controllers run on the first brokers, or on nodes of their own.\ncombined = {combined}\n\
         # Zones, assigned round robin to the nodes that have no broker.rack of their own.\n{racks}\n\
         # Whose timeouts and elections apply where no property is set: \"kafka\" or \"gregor\".\n\
         defaults = \"{defaults}\"\n{version}\
         # Your own file, relative to this one. The properties below override it.\n\
         # config = \"../server.properties\"\n\n[cluster.properties]\n{}{own_properties}",
        property_lines(&cluster.properties)
    )
}

fn topic_tables(scenario: &Scenario, topic: &TopicSpec) -> String {
    let name = quoted(&topic.name);
    let properties = match property_lines(&topic.properties) {
        lines if lines.is_empty() => lines,
        lines => format!("\n[topic.properties]\n{lines}"),
    };
    let keys = if scenario.is_compacted(topic) { "keys = 100\n" } else { "" };
    let explain = |text| if *topic == scenario.topics[0] { text } else { "" };
    let assignment = match &topic.assignment[..] {
        [] => String::new(),
        lists => format!("{}assignment = {lists:?}\n", explain("# The brokers of each partition, the leader first.\n")),
    };
    let mut group = String::new();
    if scenario.has_workload(&[WorkloadKind::Group]) {
        let about = explain("# A consumer group, which commits its offsets.\n");
        group = format!("\n{about}[[workload]]\nkind = \"group\"\ntopic = {name}\n");
    }
    format!(
        "\n[[topic]]\nname = {name}\npartitions = {}\nreplicas = {}\n{assignment}{properties}\n\
         [[workload]]\nkind = \"produce\"\ntopic = {name}\nrate_per_s = 20\n{keys}{}{group}",
        topic.partitions,
        scenario.replicas(topic),
        explain(
            "# Clients have the properties and the defaults of their library.\n\
             library = \"java\"\nproperties = { acks = \"all\" }\n# config = \"../producer.properties\"\n"
        ),
    )
}

/// Returns whether every topic takes writes while any one node is down.
fn tolerates_crash(scenario: &Scenario) -> bool {
    let cluster = &scenario.cluster;
    let has_spare_replica = |topic: &TopicSpec| {
        let own = topic.properties.get(topic_keys::MIN_INSYNC_REPLICAS.name()).and_then(|count| count.parse().ok());
        i32::from(scenario.replicas(topic)) > own.unwrap_or_else(|| cluster.longest(broker_keys::MIN_INSYNC_REPLICAS))
    };
    scenario.topics.iter().all(has_spare_replica) && (!cluster.combined || cluster.initial_voters().len() >= 3)
}

/// Writes the file for the cluster and the topics of `scenario`. Its fault is a kill, which loses nothing with any
/// configuration.
fn render(scenario: &Scenario, notes: Vec<String>) -> StarterScenario {
    let cluster = &scenario.cluster;
    let first = &scenario.topics[0].name;
    let failover = failover_seconds(cluster) + 5;
    let down = (failover + 10).next_multiple_of(5);
    let (outage, reason) = match tolerates_crash(scenario) {
        true => (failover, "Another replica takes over."),
        false => (down + failover, "With these replicas and controllers, writes may wait until the broker is back."),
    };
    let other_fault = match cluster.rack_names().first() {
        Some(rack) => format!("# fault = \"power-loss\"\n# node = {}", quoted(&format!("rack {rack}"))),
        None => format!("# fault = \"power-loss\"\n# node = \"leader of {first}-0\""),
    };
    let second = down + 10;
    let duration = down + 30;
    let text = format!(
        "#:schema ./{SCHEMA_FILE}\n\
         # A scenario asks what a failure costs your clients, and `gregor sim run` answers in a simulated cluster.\n\
         # The first line gives your editor completion and the documentation of each key.\n{}\n\
         title = \"No record is lost when a leader crashes\"\n\
         # Simulated time. Afterwards all faults end, the cluster recovers, and all records are read.\n\
         duration = \"{duration}s\"\n\
         # Each seed is one run, with other message delays and replica placements. A seed always gives the same run.\n\
         seeds = [1, 2, 3]\n\n{}{}\n\
         # `gregor sim list` shows the faults. A step that does not happen fails the run.\n\
         [[timeline]]\nname = \"crash\"\nat = \"5s\"\nfault = \"kill\"\n\
         # Or 2, [1, 2], \"all\", \"rack NAME\", \"follower of {first}-0\", \"active controller\".\n\
         node = \"leader of {first}-0\"\nduration = \"{down}s\"\n\n\
         # [[timeline]]\n# at = \"{second}s\"\n{other_fault}\n# duration = \"15s\"\n\n\
         # What must be true of the cluster, and when. There are also `always`, `never` and `that`.\n\
         [[assert]]\neventually = \"isr({first}-0) contains node of crash\"\nfrom = \"end of crash\"\nwithin = \"20s\"\n\n\
         # The run fails if an outcome differs. Write a value, {{ min = .., max = .. }} or \"any\".\n\
         [expect]\nlost = 0\nduplicated = 0\n# {reason}\nwrite_outage = {{ max = \"{outage}s\" }}\n\n\
         # Compare settings: each combination runs on the same seeds.\n\
         # [matrix]\n# \"producer.acks\" = [1, \"all\"]\n",
        notes.iter().map(|note| comment(note)).collect::<String>(),
        cluster_tables(cluster),
        scenario.topics.iter().map(|topic| topic_tables(scenario, topic)).collect::<String>(),
    );
    let topics = counted(scenario.topics.len(), "topic");
    let summary = format!("{}; {topics}; {}", cluster.describe(), cluster.defaults.describe());
    StarterScenario { text, summary, notes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scenario::{FileContext, load};

    #[test]
    fn example_loads_also_with_its_commented_step_and_matrix() {
        let text = example().text;
        assert!(text.starts_with("#:schema ") && text.lines().all(|line| line.len() <= 120), "{text}");
        assert_eq!(Scenario::parse(&text).unwrap().timeline.len(), 1);
        let keys = ["[[timeline]]", "at =", "fault =", "node =", "duration =", "[matrix]", "\"producer."];
        let enabled = keys.iter().fold(text, |text, key| text.replace(&format!("\n# {key}"), &format!("\n{key}")));
        let variants = load(&enabled, &FileContext::default()).unwrap().variants;
        assert_eq!((variants.len(), variants[0].scenario.timeline.len()), (2, 2));
    }
}
