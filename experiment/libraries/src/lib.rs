//! Pure. The client libraries that a workload can name, such as librdkafka or Sarama.
//!
//! A run always uses gregor's own client. A library's *profile*, a file in `profiles`, makes it behave like that
//! library: it maps the library's *keys* to the *settings* of the model, gives their defaults, and classifies all other
//! keys. `tests/calibration` compares each profile with the real library on Apache Kafka.

pub mod key;
pub mod literal;
pub mod profile;
pub mod settings;

use history::outcomes::OutcomeName;
use metadata::config::{duration, keys::is_security_key};

use profile::{Behaviour, Profile};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{fmt, ops::RangeInclusive, str::FromStr, sync::OnceLock};

/// A client library, such as `"librdkafka"`. A version may follow, as in `"java 3.6"`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String")]
pub enum Library {
    /// Kafka's Java clients since 4.0.
    #[default]
    Java,
    /// Kafka's Java clients from 3.0, which made `acks=all` and idempotence the default.
    Java3,
    /// Kafka's Java clients from 2.3 to 2.8.
    Java2,
    /// librdkafka, and the clients for Python, Go, .NET and other languages that wrap it.
    Librdkafka,
    /// Spring for Apache Kafka, with its listener container.
    Spring,
    /// IBM's client for Go.
    Sarama,
    /// The client for Node.js that is written in JavaScript.
    KafkaJs,
    /// The package `kgo` for Go.
    FranzGo,
    /// Segment's client for Go.
    KafkaGo,
    /// kafka-python since 3.0.
    KafkaPython,
    /// kafka-python 2.2 and 2.3.
    KafkaPython2,
}

/// What a run does with a key of a library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientKeyClass {
    /// The clients of the run follow it.
    Modelled,
    /// It cannot change an outcome.
    Inert,
    /// It can change only throughput and latency.
    Capacity,
    /// The clients of the run behave as with its default.
    Unmodelled {
        /// The library's default, which is empty if there is none.
        default: &'static str,
        /// What another value could worsen.
        outcomes: &'static [OutcomeName],
    },
}

/// A major and a minor version.
type Release = (u32, u32);

const ANY_MINOR: u32 = u32::MAX;

impl Library {
    /// Every library that has a profile.
    pub const ALL: [Self; 11] = [
        Self::Java,
        Self::Java3,
        Self::Java2,
        Self::Librdkafka,
        Self::Spring,
        Self::Sarama,
        Self::KafkaJs,
        Self::FranzGo,
        Self::KafkaGo,
        Self::KafkaPython,
        Self::KafkaPython2,
    ];

    /// Returns the name in scenarios.
    pub fn name(self) -> &'static str {
        match self {
            Self::Java => "java",
            Self::Java3 => "java 3",
            Self::Java2 => "java 2",
            Self::Librdkafka => "librdkafka",
            Self::Spring => "spring",
            Self::Sarama => "sarama",
            Self::KafkaJs => "kafkajs",
            Self::FranzGo => "franz-go",
            Self::KafkaGo => "kafka-go",
            Self::KafkaPython => "kafka-python",
            Self::KafkaPython2 => "kafka-python 2",
        }
    }

    /// Returns the releases for which the profile stands.
    fn releases(self) -> RangeInclusive<Release> {
        match self {
            Self::Java => (4, 0)..=(4, ANY_MINOR),
            Self::Java3 | Self::KafkaPython => (3, 0)..=(3, ANY_MINOR),
            Self::Java2 => (2, 3)..=(2, 8),
            Self::Librdkafka => (2, 1)..=(2, ANY_MINOR),
            Self::Spring => (3, 0)..=(4, ANY_MINOR),
            // Earlier releases speak the protocol of Kafka 1.0 or older by default, and some never reset an offset.
            Self::Sarama => (1, 41)..=(1, ANY_MINOR),
            Self::FranzGo => (1, 15)..=(1, ANY_MINOR),
            Self::KafkaJs => (2, 0)..=(2, ANY_MINOR),
            Self::KafkaGo => (0, 4)..=(0, 4),
            Self::KafkaPython2 => (2, 2)..=(2, 3),
        }
    }

    fn profile_text(self) -> &'static str {
        match self {
            Self::Java => include_str!("profiles/java.toml"),
            Self::Java3 => include_str!("profiles/java-3.toml"),
            Self::Java2 => include_str!("profiles/java-2.toml"),
            Self::Librdkafka => include_str!("profiles/librdkafka.toml"),
            Self::Spring => include_str!("profiles/spring.toml"),
            Self::Sarama => include_str!("profiles/sarama.toml"),
            Self::KafkaJs => include_str!("profiles/kafkajs.toml"),
            Self::FranzGo => include_str!("profiles/franz-go.toml"),
            Self::KafkaGo => include_str!("profiles/kafka-go.toml"),
            Self::KafkaPython => include_str!("profiles/kafka-python.toml"),
            Self::KafkaPython2 => include_str!("profiles/kafka-python-2.toml"),
        }
    }

    /// Returns the parsed profile.
    pub fn profile(self) -> &'static Profile {
        static PROFILES: [OnceLock<Profile>; Library::ALL.len()] = [const { OnceLock::new() }; Library::ALL.len()];
        PROFILES[self as usize].get_or_init(|| Profile::parse(self.profile_text()))
    }

    /// Returns the name with the calibrated version, such as `Sarama 1.61`.
    pub fn title(self) -> &'static str {
        &self.profile().title
    }

    /// Returns whether the library is one of Kafka's Java clients, or passes its properties to one.
    pub fn is_java(self) -> bool {
        matches!(self, Self::Java | Self::Java3 | Self::Java2 | Self::Spring)
    }

    /// Returns whether it refuses a list with a cooperative and an eager assignor.
    pub fn refuses_mixed_assignors(self) -> bool {
        self.profile().behaviours.contains(&Behaviour::RefusesMixedAssignors)
    }

    /// Returns what a run does with a key, or `None` if the library does not have it.
    pub fn key_class(self, name: &str) -> Option<ClientKeyClass> {
        let profile = self.profile();
        if profile.key(name).is_some() {
            Some(ClientKeyClass::Modelled)
        } else if profile.inert.contains(name) || profile.replaced.contains(name) || is_security_key(name) {
            Some(ClientKeyClass::Inert)
        } else if let Some(key) = profile.unmodelled.get(name) {
            Some(ClientKeyClass::Unmodelled { default: &key.default, outcomes: key.affects.outcomes() })
        } else {
            profile.capacity.contains(name).then_some(ClientKeyClass::Capacity)
        }
    }

    /// Returns whether an unmodelled key has its default, or a value with which the library does no worse than a run.
    pub fn is_harmless(self, name: &str, value: &str) -> bool {
        let profile = self.profile();
        let Some(key) = profile.unmodelled.get(name) else { return false };
        let value = if profile.is_set_in_code { literal::simplify(value) } else { value.to_owned() };
        let is_default_time = duration::parse(&value).is_ok_and(|time| duration::parse(&key.default) == Ok(time));
        is_default_time || value.eq_ignore_ascii_case(&key.default) || key.harmless.contains(&value)
    }

    /// Returns the library's keys, without those that are classified by their prefix.
    pub fn key_names(self) -> impl Iterator<Item = &'static str> {
        let profile = self.profile();
        let modelled = profile.keys.values().flat_map(key::LibraryKey::names);
        let listed = [&profile.replaced, &profile.inert, &profile.capacity].into_iter().flat_map(|list| list.names());
        modelled.chain(listed).chain(profile.unmodelled.keys().map(String::as_str))
    }

    /// Returns the default of a modelled or an unmodelled key, as the library writes it.
    pub fn default_of(self, name: &str) -> Option<&'static str> {
        let profile = self.profile();
        let Some(key) = profile.key(name) else {
            return profile.unmodelled.get(name).map(|key| key.default.as_str());
        };
        Some(key.default.as_deref().unwrap_or_else(|| profile.default_of(&key.sets, key.role())))
    }

    /// Returns Java's name for the setting that a key of the library sets, if a run models the key.
    pub fn setting_of(self, key: &str) -> Option<&'static str> {
        self.profile().key(key).map(|key| key.sets.as_str())
    }

    /// Returns the first library that models this key. A plain word, which any application could use, has none.
    pub fn with_key(name: &str) -> Option<Self> {
        let is_plain_word = name.chars().all(|letter| letter.is_ascii_lowercase());
        let mut owners = Self::ALL.into_iter().filter(|library| library.profile().key(name).is_some());
        owners.find(|library| *library == Self::Java || !is_plain_word)
    }

    fn covers(self, version: &str) -> bool {
        let releases = self.releases();
        let mut numbers = version.trim_start_matches('v').split('.').map(str::parse::<u32>);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => releases.contains(&(major, minor)),
            (Some(Ok(major)), None) => (releases.start().0..=releases.end().0).contains(&major),
            _ => false,
        }
    }
}

/// Describes an unknown word, with the nearest valid one or else with all of them.
fn unknown(what: &str, word: &str, valid: &[&str]) -> String {
    protocol::wording::unknown(what, word, valid.iter().copied(), &format!("write one of {}", valid.join(", ")))
}

impl FromStr for Library {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().to_lowercase();
        let (name, version) = text.split_once(' ').unwrap_or((&text, ""));
        // KAFKA-13598
        if name == "java" && matches!(version, "3.0.0" | "3.1.0") {
            return Err(format!("{text} is not idempotent by default: write \"java 3\", and set enable.idempotence"));
        }

        let mut family = Self::ALL.to_vec();
        family.retain(|library| library.name().split(' ').next() == Some(name));
        let Some(oldest) = family.last() else { return Err(unknown("library", name, &Self::ALL.map(Self::name))) };

        let found = family.iter().find(|library| version.is_empty() || library.covers(version.trim()));
        found.copied().ok_or_else(|| {
            let (major, minor) = *oldest.releases().start();
            let newest = family[0].releases().end().0;
            format!(
                "{text} has no calibrated profile, and can have other defaults and bugs: test your program as a \
                 service, or write a version from {major}.{minor} to {newest}.x"
            )
        })
    }
}

impl fmt::Display for Library {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Serialize for Library {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Library {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}
