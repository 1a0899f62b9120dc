//! Pure. Pairs the clients of a deployment, so that each run has a producer and a consumer.

use super::{
    Layout,
    sifting::{Sieve, values},
};
use crate::model::{Client, ClientRole, Deployment, HiddenSetting, Settings};
use collections::SortedSet;
use protocol::transaction::TRANSACTION_STATE_TOPIC;
use scenario::{
    Defaults, Library, PropertyMap, ScenarioError, Workload, WorkloadKind, library_file, open_question::OpenQuestion,
};

/// The records per second. More of them would show the same outages.
const RATE_PER_S: u32 = 10;
/// The name of the clients that stand in if the input has none.
pub(super) const DEFAULT_CLIENTS: &str = "default clients";
/// The starts of the keys for logins that librdkafka rejects, because they name parts of Java.
const JAVA_SECURITY_PREFIXES: [&str; 2] = ["sasl.jaas.", "ssl.truststore."];

/// A producer or a consumer, as a run has it.
pub(super) struct SimulatedClient {
    /// Its kind, its library and the properties that a run uses. It has no topic yet.
    pub workload: Workload,
    /// All that the input says about it.
    pub settings: Settings,
    pub questions: Vec<OpenQuestion>,
}

/// The applications whose producers and consumers behave alike.
pub(super) struct Application {
    pub names: SortedSet<String>,
    pub producer: SimulatedClient,
    pub consumer: SimulatedClient,
}

/// Returns at least one application. `library` is that of the default clients.
pub(super) fn of(
    layout: &Layout,
    library: Option<Library>,
    sieve: &mut Sieve,
) -> Result<Vec<Application>, ScenarioError> {
    let clients = &layout.deployment.clients;
    // The partner of a lone client has Java's defaults, which add no weakness of their own.
    let library = library.filter(|_| clients.is_empty()).unwrap_or_default();
    let has_transactions = layout.partitions_of(TRANSACTION_STATE_TOPIC).next().is_some();

    let mut applications: Vec<Application> = Vec::new();
    for (producer, consumer) in pairs(clients) {
        let mut names: SortedSet<String> =
            producer.into_iter().chain(consumer).map(|client| client.name.to_string()).collect();
        if names.is_empty() {
            names.insert(DEFAULT_CLIENTS.into());
        }
        let lone = producer.xor(consumer).filter(|client| !client.name.profiles().is_empty());
        let transacts = has_transactions && producer.is_some_and(Client::is_transactional);
        let kind = if transacts { WorkloadKind::Transact } else { WorkloadKind::Produce };
        let producer = simulate(kind, producer, &layout.deployment, library, sieve)?;
        let consumer = simulate(WorkloadKind::Group, consumer, &layout.deployment, library, sieve)?;

        let is_alike = |other: &&mut Application| {
            let same_producer = other.producer.workload == producer.workload;
            let same_consumer = other.consumer.workload == consumer.workload;
            // A profile without a partner needs no runs of its own if it behaves as its application does.
            match lone.filter(|client| other.names.iter().any(|name| name == client.name.without_profiles())) {
                Some(client) if client.role == ClientRole::Producer => same_producer,
                Some(_) => same_consumer,
                None => same_producer && same_consumer,
            }
        };
        match applications.iter_mut().find(is_alike) {
            Some(alike) => {
                alike.names.extend(names);
                alike.producer.questions.extend(producer.questions);
                alike.consumer.questions.extend(consumer.questions);
            }
            None => applications.push(Application { names, producer, consumer }),
        }
    }
    Ok(applications)
}

/// Pairs the producers with the consumers of the same name, and the remaining ones in order.
fn pairs(clients: &[Client]) -> Vec<(Option<&Client>, Option<&Client>)> {
    let (producers, mut consumers): (Vec<&Client>, Vec<&Client>) =
        clients.iter().partition(|client| client.role == ClientRole::Producer);
    let mut pairs = Vec::new();
    for producer in producers {
        let namesake = consumers.iter().position(|consumer| consumer.name == producer.name);
        pairs.push((Some(producer), namesake.map(|index| consumers.remove(index))));
    }
    for consumer in consumers {
        match pairs.iter_mut().find(|(_, partner)| partner.is_none()) {
            Some((_, partner)) => *partner = Some(consumer),
            None => pairs.push((None, Some(consumer))),
        }
    }
    if pairs.is_empty() {
        pairs.push((None, None));
    }
    pairs
}

/// Returns whether a client names no library, and has no key or class that only Java's clients have. Of the libraries
/// that take properties from a file, only librdkafka shares keys with them.
fn has_keys_of_librdkafka(client: &Client) -> bool {
    let is_only_of_java = |key: &String| {
        JAVA_SECURITY_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
            || (Library::Java.key_class(key).is_some() && Library::Librdkafka.key_class(key).is_none())
    };
    let strategy = client.config.get("partition.assignment.strategy");
    let names_class = strategy.is_some_and(|setting| setting.value.contains("org.apache.kafka."));
    client.library.is_none() && !names_class && !client.config.keys().any(is_only_of_java)
}

/// Returns whether a client has the keys of librdkafka, and no value that rules it out.
pub(crate) fn may_use_librdkafka(client: &Client) -> bool {
    if !has_keys_of_librdkafka(client) {
        return false;
    }

    // With such a key, a refused value is more likely a mistake than a sign of Java.
    let is_only_of_librdkafka =
        |key: &String| Library::Librdkafka.key_class(key).is_some() && Library::Java.key_class(key).is_none();
    client.config.keys().any(is_only_of_librdkafka) || starts_with_librdkafka(client)
}

fn starts_with_librdkafka(client: &Client) -> bool {
    let kind = if client.role == ClientRole::Producer { WorkloadKind::Produce } else { WorkloadKind::Group };
    let properties = values(&client.config);
    if library_file::check_file(Library::Librdkafka, kind, &properties).is_err() {
        return false;
    }
    let mut workload = new_workload(kind, Some(Library::Librdkafka), properties);
    workload.retain_used_properties();
    workload.options(Defaults::Kafka).is_valid(false)
}

/// Returns one producer or consumer, without a topic.
fn new_workload(kind: WorkloadKind, library: Option<Library>, properties: PropertyMap) -> Workload {
    let mut workload = Workload::new(kind, "");
    if let Some(traffic) = workload.traffic_mut() {
        traffic.rate_per_s = RATE_PER_S;
    }
    let settings = workload.settings_mut().expect("only a service has no settings");
    settings.library = library;
    settings.properties = properties;
    workload
}

fn has_unread_property(client: &Client, deployment: &Deployment) -> bool {
    let mut hidden = deployment.gaps.iter().flat_map(|gap| &gap.hides);
    hidden.any(|setting| matches!(setting, HiddenSetting::ClientProperty { client: name, .. } if *name == client.name))
}

fn simulate(
    kind: WorkloadKind,
    client: Option<&Client>,
    deployment: &Deployment,
    default: Library,
    sieve: &mut Sieve,
) -> Result<SimulatedClient, ScenarioError> {
    let Some(client) = client else {
        let workload = new_workload(kind, Some(default), PropertyMap::new());
        return Ok(SimulatedClient { workload, settings: Settings::new(), questions: Vec::new() });
    };

    let named = client.library.as_deref().map(str::parse::<Library>).transpose();
    let library = named.map_err(|message| client.origin.error(message))?;
    let mut sifted = sieve.client(&new_workload(kind, library, PropertyMap::new()), &client.config)?;
    // The question depends only on the keys, so that a change of a value does not raise it as a new one.
    if has_keys_of_librdkafka(client) {
        let remedy = "add --library java, or name yours".into();
        sifted.questions.push(OpenQuestion { remedy, ..OpenQuestion::unnamed_library(&client.origin.file) });
    }
    // A default in the place of an unread value could conflict with the others.
    if !may_use_librdkafka(client)
        && !has_unread_property(client, deployment)
        && let Err(invalid) = library_file::check_file(library.unwrap_or_default(), kind, &values(&client.config))
    {
        let origin = client.config.get(&invalid.path[0]).map_or(&client.origin, |setting| &setting.origin);
        let other_way = if library.is_none() { ", or name your library with --library" } else { "" };
        return Err(origin.error(format!("{}{other_way}", invalid.message)));
    }

    // The name of a group changes nothing, and would keep equal applications apart.
    sifted.properties.remove("group.id");
    let workload = new_workload(kind, library, sifted.properties);
    Ok(SimulatedClient { workload, settings: client.config.clone(), questions: sifted.questions })
}
