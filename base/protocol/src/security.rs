//! Pure. Security protocols, and the credentials that the metadata log stores. The `security` crate has the
//! cryptography.

use serde::{Deserialize, Serialize};
use std::{fmt, ops::RangeInclusive};

/// The iteration counts that a SCRAM credential may have (`ScramMechanism.minIterations`, `maxIterations`).
pub const SCRAM_ITERATIONS: RangeInclusive<i32> = 4_096..=16_384;

/// The TLS keys that a listener applies while it runs (`SslConfigs.RECONFIGURABLE_CONFIGS`).
pub const RELOADABLE_KEYS: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The security protocol of a listener. The ids are Kafka's (`SecurityProtocol.java`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SecurityProtocol {
    /// Neither encrypted nor authenticated.
    #[default]
    Plaintext,
    /// TLS.
    Ssl,
    /// Authenticated by SASL, not encrypted.
    SaslPlaintext,
    /// SASL over TLS.
    SaslSsl,
}

impl SecurityProtocol {
    /// Returns the id used on the wire.
    pub fn code(self) -> i16 {
        match self {
            Self::Plaintext => 0,
            Self::Ssl => 1,
            Self::SaslPlaintext => 2,
            Self::SaslSsl => 3,
        }
    }

    /// Converts a wire id. Returns `None` for an id that Kafka does not define.
    pub fn from_code(code: i16) -> Option<Self> {
        match code {
            0 => Some(Self::Plaintext),
            1 => Some(Self::Ssl),
            2 => Some(Self::SaslPlaintext),
            3 => Some(Self::SaslSsl),
            _ => None,
        }
    }

    /// Parses a name such as `SASL_SSL`, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        (0..4).filter_map(Self::from_code).find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    /// Returns the name in configuration files.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Returns whether connections start with a TLS handshake.
    pub fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Returns whether clients authenticate with SASL.
    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// The hash function of a SCRAM credential (KIP-84).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ScramMechanism {
    /// `SCRAM-SHA-256`
    Sha256,
    /// `SCRAM-SHA-512`
    Sha512,
}

impl ScramMechanism {
    /// Every variant.
    pub const VALUES: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the code in the requests of KIP-554.
    pub fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Converts a wire code. Returns `None` for a code that Kafka does not define.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::VALUES.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// Returns the name of the SASL mechanism.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Parses the name of a SASL mechanism.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::VALUES.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

/// What a server stores of a user's password (RFC 5802, section 3). `Debug` shows only the iteration count.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    /// The salt of the key derivation, which the server sends to the client.
    pub salt: Vec<u8>,
    /// The hash of the client key, which verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// The key with which the server proves that it has the credential.
    pub server_key: Vec<u8>,
    /// The iteration count of the key derivation, within [`SCRAM_ITERATIONS`].
    pub iterations: i32,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

/// The random key with which the brokers of a cluster authenticate to each other. `Debug` hides it.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSecret(pub [u8; 32]);

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}
