//! Pure. Client quotas: the entities that a quota applies to, and the kinds of quota (KIP-546, KIP-599, KIP-612).
//!
//! The metadata log stores a variant as its position, so a new variant goes at the end of its enum.

use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The entity type of a principal's name.
pub const USER: &str = "user";
/// The entity type of a `client.id`.
pub const CLIENT_ID: &str = "client-id";
/// The entity type of a client's address.
pub const IP: &str = "ip";

/// The name in one part of a [`QuotaEntity`]. `None` is the default entity, which applies to each name separately.
pub type EntityName = Option<String>;

/// The clients that a quota applies to: a user, a client id, both, or an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QuotaEntity {
    /// The part of type [`USER`], if there is one.
    pub user: Option<EntityName>,
    /// The part of type [`CLIENT_ID`], if there is one.
    pub client_id: Option<EntityName>,
    /// The part of type [`IP`], which excludes the others. The address is in its canonical form.
    pub ip: Option<EntityName>,
}

impl QuotaEntity {
    /// Creates an entity from the type and the name of each part.
    ///
    /// # Errors
    /// The message of `INVALID_REQUEST` (`ClientQuotaControlManager.validateEntity`).
    pub fn from_wire<'a>(parts: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> Result<Self, String> {
        let mut entity = Self::default();
        for (entity_type, name) in parts {
            let (part, name) = match (entity_type, name) {
                (_, Some("")) => return Err(format!("Empty {entity_type:.1000} not supported")),
                (USER, _) => (&mut entity.user, name.map(str::to_owned)),
                (CLIENT_ID, _) => (&mut entity.client_id, name.map(str::to_owned)),
                (IP, None) => (&mut entity.ip, None),
                (IP, Some(ip)) => {
                    let ip = canonical_ip(ip).ok_or_else(|| format!("{ip:.1000} is not a valid IP address."))?;
                    (&mut entity.ip, Some(ip))
                }
                _ => return Err(format!("Unhandled client quota entity type: {entity_type:.1000}")),
            };
            if part.replace(name).is_some() {
                return Err(format!("Invalid client quota entity, duplicate entity entry {entity_type}"));
            }
        }
        match (entity.user.is_some() || entity.client_id.is_some(), entity.ip.is_some()) {
            (false, false) => Err("Invalid empty client quota entity".to_owned()),
            (true, true) => Err("Invalid quota entity combination, IP entity should not be combined with User or \
                                 ClientId"
                .to_owned()),
            (true, false) | (false, true) => Ok(entity),
        }
    }

    /// Returns the type and the name of each part.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let parts = [(USER, &self.user), (CLIENT_ID, &self.client_id), (IP, &self.ip)];
        parts.into_iter().filter_map(|(entity_type, part)| Some((entity_type, part.as_ref()?.as_deref())))
    }
}

/// Returns the one spelling of an IP address that entities use, or `None` if `text` is not an address.
pub fn canonical_ip(text: &str) -> Option<String> {
    text.parse::<IpAddr>().ok().map(|ip| ip.to_canonical().to_string())
}

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum QuotaKind {
    /// Bytes of Produce requests per second and broker.
    ProducerByteRate,
    /// Bytes of fetched records per second and broker.
    ConsumerByteRate,
    /// Time spent in request handlers, in percent of one thread.
    RequestPercentage,
    /// Partitions created or deleted per second.
    ControllerMutationRate,
    /// New connections per second and broker. It is the only quota of an address.
    ConnectionCreationRate,
}

impl QuotaKind {
    /// Every variant.
    pub const VALUES: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// Returns the key under which `kafka-configs` sets the quota.
    pub const fn key(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// Returns the quota with this key.
    pub fn from_key(key: &str) -> Option<Self> {
        Self::VALUES.into_iter().find(|kind| kind.key() == key)
    }
}

/// The limit of a quota, in the unit of its [`QuotaKind`]: a positive, finite number.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaValue(f64);

// The value is never NaN.
impl Eq for QuotaValue {}

impl QuotaValue {
    /// Returns `None` unless `value` is positive and finite.
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then_some(Self(value))
    }

    /// Returns the limit as a number.
    pub fn get(self) -> f64 {
        self.0
    }
}
