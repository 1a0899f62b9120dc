//! Pure. The keys of a workload that configure its clients, whatever those do.

use super::WorkloadKind;
use crate::{ClientOptions, ClientQuotas, CopiedProperties, Defaults, Library, PropertyMap, is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The library of a workload's clients, and its configuration. A service brings its own.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClientSettings {
    /// The [client library](client-libraries.md) whose behaviour, keys and defaults the clients have, such as
    /// `"librdkafka"`, `"spring"` or `"sarama"`. The default is `"java"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub library: Option<Library>,
    /// The path of a `producer.properties` or `consumer.properties`, relative to the scenario file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// The keys of the clients' `library`, such as `acks`. They override those of `config`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub properties: PropertyMap,
    /// The simulator writes this when it saves a run. It copies the properties from the file that `config` names into
    /// the saved scenario, and notes here where they came from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-internal" = true))]
    pub copied_from: Option<CopiedProperties>,
    /// The ids of the brokers in `bootstrap.servers`, such as `[1]`. A process that starts must reach one of them, and
    /// learns the others from it. The default is all brokers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bootstrap: Vec<i32>,
    /// The quotas that the brokers enforce on these clients, such as `{ producer_byte_rate = 50000 }`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub quotas: ClientQuotas,
}

impl ClientSettings {
    /// Returns the library that the clients follow, named or by default.
    pub fn library(&self) -> Library {
        self.library.unwrap_or_default()
    }

    /// Returns the options of clients of this kind. The properties must be valid.
    pub fn options(&self, kind: WorkloadKind, defaults: Defaults) -> ClientOptions {
        ClientOptions::new(self, kind, defaults)
    }

    /// Sets a key of the library, and removes its other names. An empty value removes the key as well.
    pub fn set_property(&mut self, name: &str, value: &str) {
        if let Some(key) = self.library().profile().key(name) {
            self.properties.retain(|own, _| key.names().all(|alias| alias != own));
        }
        if value.is_empty() {
            self.properties.remove(name);
        } else {
            self.properties.set(name, value);
        }
    }
}
