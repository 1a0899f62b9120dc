//! Pure. Turns the properties under `spring.kafka` into those of Kafka's clients, as Spring Boot's `KafkaProperties` does.

use super::{
    document::{SpringProperty, relaxed},
    profiles::Environment,
};
use crate::{
    model::{self, Client, ClientName, ClientRole, Declaration, Gap, PropertyOwner, Setting, Settings, path},
    readers::{Findings, keys, refusal::GIVE_CLIENT, shortened, unread, variables},
};
use collections::SortedMap;
use scenario::ScenarioError;

const PREFIX: &str = "spring.kafka.";
const LIBRARY: &str = "spring";

/// How Spring Boot writes a value.
#[derive(Clone, Copy)]
enum Notation {
    Plain,
    /// `250ms`, `5s` or `PT5S`. A bare number is in milliseconds.
    Duration,
    /// `32KB`, in powers of 1,024.
    Size,
    /// A constant of a Java enum, in any case, and with dashes, underscores or neither.
    Constant,
    /// `true`, `yes`, `on`, `1`, or their opposites.
    Boolean,
}

/// Spring Boot's key within a section, Kafka's key, and the notation of the value.
type Field = (&'static str, &'static str, Notation);

const COMMON_FIELDS: &[Field] = &[
    ("bootstrap-servers", "bootstrap.servers", Notation::Plain),
    ("client-id", "client.id", Notation::Plain),
    ("security.protocol", "security.protocol", Notation::Plain),
];
const PRODUCER_FIELDS: &[Field] = &[
    ("acks", "acks", Notation::Plain),
    ("batch-size", "batch.size", Notation::Size),
    ("buffer-memory", "buffer.memory", Notation::Size),
    ("compression-type", "compression.type", Notation::Plain),
    ("key-serializer", "key.serializer", Notation::Plain),
    ("retries", "retries", Notation::Plain),
    ("transaction-id-prefix", "transactional.id", Notation::Plain),
    ("value-serializer", "value.serializer", Notation::Plain),
];
const CONSUMER_FIELDS: &[Field] = &[
    ("auto-commit-interval", "auto.commit.interval.ms", Notation::Duration),
    ("auto-offset-reset", "auto.offset.reset", Notation::Plain),
    ("enable-auto-commit", "enable.auto.commit", Notation::Boolean),
    ("fetch-max-wait", "fetch.max.wait.ms", Notation::Duration),
    ("fetch-min-size", "fetch.min.bytes", Notation::Size),
    ("group-id", "group.id", Notation::Plain),
    ("heartbeat-interval", "heartbeat.interval.ms", Notation::Duration),
    ("isolation-level", "isolation.level", Notation::Constant),
    ("key-deserializer", "key.deserializer", Notation::Plain),
    ("max-poll-interval", "max.poll.interval.ms", Notation::Duration),
    ("max-poll-records", "max.poll.records", Notation::Plain),
    ("value-deserializer", "value.deserializer", Notation::Plain),
];

const COMPOUND_CONSTANTS: [&str; 4] = ["count_time", "manual_immediate", "read_committed", "read_uncommitted"];
/// Spring Boot has a default of its own for this key of a consumer, which overrides the common properties.
const ISOLATION_LEVEL: &str = "isolation.level";

/// The sections that only concern logins, metrics and the creation of topics.
const INERT_SECTIONS: [&str; 6] = ["admin.", "consumer.ssl.", "jaas.", "producer.ssl.", "ssl.", "template."];
/// The ends of the relaxed keys that decide whether a client loses records, each with the values of Spring's default.
const DECISIVE_ENDINGS: [(&str, &[&str]); 4] =
    [(".acks", &["all", "-1"]), ("idempotence", &["true"]), ("autocommit", &["false"]), ("auto.commit", &["false"])];
/// The starts of the keys of frameworks that configure clients by their own rules, with their names.
const FRAMEWORKS: [(&str, &str); 3] = [
    ("spring.cloud.stream", "Spring Cloud Stream"),
    ("spring.kafka.streams", "Kafka Streams"),
    ("spring.kafka.retry.topic", "retry topics"),
];

/// Returns the clients that have a section of their own, or both if neither has. Adds the settings that concern Kafka to
/// the application's `declaration`.
///
/// # Errors
/// A duration or a size is invalid.
pub(super) fn clients(
    name: &ClientName,
    environment: &Environment<'_>,
    findings: &mut Findings,
    declaration: &mut Declaration,
) -> Result<Vec<Client>, ScenarioError> {
    let mut binder = Binder { environment, bound: SortedMap::new() };
    let common = binder.bind("", &[])?;
    let producer = binder.bind("producer.", PRODUCER_FIELDS)?;
    let mut consumer = binder.bind("consumer.", CONSUMER_FIELDS)?;
    consumer.extend(binder.bind_listener()?);
    binder.declare(name.profiles(), declaration);
    let Some(first) = binder.section("").first().copied() else { return Ok(Vec::new()) };
    binder.report_rest(findings);

    let has_sections = !producer.is_empty() || !consumer.is_empty();
    let mut clients = Vec::new();
    for (role, own) in [(ClientRole::Producer, producer), (ClientRole::Consumer, consumer)] {
        // What the common section sets for a role shows that the application has that role.
        let is_meant = common.keys().any(|key| keys::client_role(key) == Some(role));
        if own.is_empty() && has_sections && !is_meant {
            continue;
        }
        let origin = own.values().map(|setting| &setting.origin).min().unwrap_or(&first.setting.origin).clone();
        let mut config = common.clone();
        if role == ClientRole::Consumer
            && let Some(ignored) = config.remove(ISOLATION_LEVEL)
        {
            findings.assumptions.push(format!(
                "Spring Boot overrides {ISOLATION_LEVEL} at {}: write spring.kafka.consumer.isolation-level.",
                ignored.origin
            ));
        }
        config.extend(own);
        clients.push(Client { name: name.clone(), role, library: Some(LIBRARY.into()), config, origin });
    }
    Ok(clients)
}

struct Binder<'a> {
    environment: &'a Environment<'a>,
    /// The keys that have been used, each with the client's key that it sets.
    bound: SortedMap<&'a str, String>,
}

impl<'a> Binder<'a> {
    fn section(&self, section: &str) -> Vec<&'a SpringProperty> {
        let start = format!("{PREFIX}{section}");
        self.environment.properties.iter().filter(|(key, _)| key.starts_with(&start)).map(|(_, found)| found).collect()
    }

    /// Returns the value for the client's `key`, or `None` if it is empty.
    fn take(
        &mut self,
        property: &'a SpringProperty,
        key: &str,
        notation: Notation,
    ) -> Result<Option<Setting>, ScenarioError> {
        self.bound.insert(&property.key, key.into());
        let Some(text) = self.environment.value(&property.key).filter(|text| !text.is_empty()) else { return Ok(None) };
        let origin = &property.setting.origin;
        let invalid = |example: &str| origin.error(format!("{} is invalid: write {example}", property.key));
        let value = match notation {
            _ if variables::unresolved(&text).is_some() => text,
            Notation::Plain => text,
            Notation::Constant => {
                let known = COMPOUND_CONSTANTS.into_iter().find(|constant| relaxed(constant) == relaxed(&text));
                known.map_or_else(|| text.to_lowercase().replace('-', "_"), String::from)
            }
            Notation::Boolean => match text.to_lowercase().as_str() {
                "true" | "yes" | "on" | "1" => "true".into(),
                "false" | "no" | "off" | "0" => "false".into(),
                _ => return Err(invalid("true or false")),
            },
            Notation::Duration => milliseconds(&text).ok_or_else(|| invalid("a duration such as 5s"))?.to_string(),
            Notation::Size => bytes(&text).ok_or_else(|| invalid("a size such as 32KB"))?.to_string(),
        };
        Ok(Some(Setting::stated(value, origin.clone())))
    }

    /// Returns the fields of a section, overridden by its `properties`.
    fn bind(&mut self, section: &str, fields: &[Field]) -> Result<Settings, ScenarioError> {
        let mut settings = Settings::new();
        for (field, key, notation) in COMMON_FIELDS.iter().chain(fields) {
            if let Some(property) = self.environment.properties.get(&relaxed(&format!("{PREFIX}{section}{field}")))
                && let Some(setting) = self.take(property, key, *notation)?
            {
                settings.insert((*key).into(), setting);
            }
        }
        for property in self.section(&format!("{section}properties.")) {
            if let Some((_, key)) = property.key.split_once(".properties.")
                && let Some(setting) = self.take(property, key, Notation::Plain)?
            {
                settings.insert(key.into(), setting);
            }
        }
        Ok(settings)
    }

    fn bind_listener(&mut self) -> Result<Settings, ScenarioError> {
        let mut settings = Settings::new();
        for property in self.section("listener.") {
            let key = kebab_case(property.key.trim_start_matches(PREFIX));
            let notation = match key.as_str() {
                "listener.ack-mode" | "listener.type" => Notation::Constant,
                "listener.ack-time" | "listener.idle-between-polls" | "listener.poll-timeout" => Notation::Duration,
                _ => Notation::Plain,
            };
            if let Some(setting) = self.take(property, &key, notation)? {
                settings.insert(key, setting);
            }
        }
        Ok(settings)
    }

    /// Finds a key such as `app.kafka.producer.acks`, which Spring Boot does not read. The application may build its own
    /// client from it.
    fn own_client_setting(&self) -> Option<Gap> {
        let properties = &self.environment.properties;
        let is_referenced = |key: &str| properties.values().any(|other| relaxed(&other.setting.value).contains(key));
        let (_, property) = properties.iter().find(|(key, property)| {
            let is_unread = key.contains("kafka") && !self.bound.contains_key(property.key.as_str());
            is_unread && self.is_decisive(key) && !is_referenced(key)
        })?;
        Some(Gap {
            id: property.key.clone(),
            value: self.environment.value(&property.key).unwrap_or_default(),
            origin: property.setting.origin.clone(),
            cause: format!("only the application's code knows what {} does", property.key),
            remedy: GIVE_CLIENT.into(),
            hides: Vec::new(),
        })
    }

    /// Declares the settings that concern Kafka. With `profiles`, those that are the same without any are left out.
    fn declare(&self, profiles: &[String], declaration: &mut Declaration) {
        let root =
            if profiles.is_empty() { String::new() } else { path::child("", &format!("({})", profiles.join(","))) };
        for (relaxed_key, property) in &self.environment.properties {
            let is_of_framework =
                ["spring.cloud.stream.", "mp.messaging."].iter().any(|start| relaxed_key.starts_with(start));
            if !is_of_framework && !unread::is_about_kafka(relaxed_key) && !relaxed_key.contains("topic") {
                continue;
            }

            let below = |root: &str| {
                kebab_case(&property.key).split('.').fold(root.to_owned(), |parent, key| path::child(&parent, key))
            };
            let value = self.environment.value(relaxed_key).unwrap_or_default();
            if declaration.values.get(&below("")).is_some_and(|shared| shared.text == value) {
                continue;
            }
            let setting = Setting::stated(value, property.setting.origin.clone());
            match self.bound.get(property.key.as_str()) {
                Some(key) => {
                    let owner = PropertyOwner::Client(Some(LIBRARY.into()));
                    declaration.add_property(below(&root), &setting, model::Property { owner, key: key.clone() });
                }
                None => declaration.add(below(&root), setting.value, &setting.origin),
            }
        }
    }

    fn is_decisive(&self, key: &str) -> bool {
        let Some((_, safe)) = DECISIVE_ENDINGS.iter().find(|(ending, _)| key.ends_with(ending)) else { return false };
        let value = self.environment.value(key).unwrap_or_default().to_lowercase();
        // Among Spring's own keys it is more often a mistake, which changes nothing if it has the default.
        !key.starts_with("spring.") || !safe.contains(&value.as_str())
    }

    /// Accounts for the keys that no client gets.
    fn report_rest(&self, findings: &mut Findings) {
        findings.gaps.extend(self.own_client_setting());
        for (start, framework) in FRAMEWORKS {
            if let Some((_, property)) = self.environment.properties.iter().find(|(key, _)| key.starts_with(start)) {
                findings.gaps.push(Gap {
                    id: start.into(),
                    value: String::new(),
                    origin: property.setting.origin.clone(),
                    cause: format!("the application uses {framework}, which gregor does not model"),
                    remedy: GIVE_CLIENT.into(),
                    hides: Vec::new(),
                });
            }
        }

        let mut unknown = Vec::new();
        for property in self.section("") {
            let key = property.key.trim_start_matches(PREFIX);
            let is_known = self.bound.contains_key(property.key.as_str())
                || INERT_SECTIONS.iter().any(|section| key.starts_with(section))
                || FRAMEWORKS.iter().any(|(start, _)| property.key.starts_with(start));
            if !is_known {
                unknown.push(key.to_owned());
            }
        }
        if !unknown.is_empty() {
            findings.assumptions.push(format!(
                "Spring Boot ignores these keys of spring.kafka: {}. Kafka's own keys belong under 'properties'.",
                shortened(&unknown)
            ));
        }
    }
}

fn kebab_case(key: &str) -> String {
    let mut result = String::new();
    for symbol in key.replace('_', "-").chars() {
        if symbol.is_ascii_uppercase() {
            result.push('-');
        }
        result.push(symbol.to_ascii_lowercase());
    }
    result
}

/// Multiplies a number by the factor of the unit that follows it.
fn scaled(text: &str, units: &[(&str, f64)]) -> Option<f64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (_, factor) = units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
    Some(number.trim().replace('_', "").parse::<f64>().ok()? * factor)
}

fn milliseconds(text: &str) -> Option<i64> {
    let units =
        [("", 1.0), ("ns", 1e-6), ("us", 1e-3), ("ms", 1.0), ("s", 1e3), ("m", 6e4), ("h", 3.6e6), ("d", 8.64e7)];
    let total: Option<f64> = match text.to_uppercase().strip_prefix('P') {
        Some(parts) => {
            parts.replace('T', "").split_inclusive(char::is_alphabetic).map(|part| scaled(part, &units)).sum()
        }
        None => scaled(text, &units),
    };
    Some(total?.round() as i64)
}

fn bytes(text: &str) -> Option<i64> {
    let units = [("", 1.0), ("B", 1.0), ("KB", 1024.0), ("MB", 1_048_576.0), ("GB", 1_073_741_824.0)];
    Some(scaled(text, &units)? as i64)
}
