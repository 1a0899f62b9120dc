//! Pure. The cluster's finalized feature levels (KIP-584), which every node may rely on.

use crate::config::{Properties, broker_keys};
use crate::record::FeatureRange;
use imbl::OrdMap;
use protocol::api::{FinalizedFeatures, SupportedFeature};
use protocol::transaction::{TRANSACTION_VERSION, TransactionVersion};

/// The feature that versions the metadata format (KIP-778).
pub const METADATA_VERSION: &str = "metadata.version";
/// The levels of [`METADATA_VERSION`] that this build supports, as a broker or a controller. The numbers are Kafka's,
/// so that its tools can name them (30 is 4.3-IV0, 33 is 4.4-IV2). [`crate::record`] lists the records that each level
/// adds. A node also refuses a log that has been upgraded but still has records of a level below the minimum, so the
/// minimum must stay: version 0.1.0 can write that level.
pub const METADATA_VERSION_RANGE: FeatureRange = FeatureRange { min: 30, max: 33 };
/// The feature whose level is 1 if the controller quorum is dynamic (KIP-853).
pub const KRAFT_VERSION: &str = "kraft.version";
/// The feature that enables share groups at level 1 (KIP-932), and their dead-letter topics at level 2 (KIP-1191).
pub const SHARE_VERSION: &str = "share.version";
/// The highest level of [`SHARE_VERSION`], at which a new cluster starts.
pub const SHARE_VERSION_MAX: i16 = 2;
/// The feature that lets brokers use a journal at level 1. Earlier builds would ignore one, and cannot register then.
pub const JOURNAL_VERSION: &str = "gregor.journal.version";
/// The highest level of [`JOURNAL_VERSION`].
pub const JOURNAL_VERSION_MAX: i16 = 1;
/// Kafka's features that gregor always has at level 1: eligible leader replicas (KIP-966), the consumer group protocol
/// (KIP-848) and streams groups (KIP-1071). They are reported to clients, but are neither stored nor part of a broker's
/// registration.
pub const FIXED_FEATURES: [&str; 3] = ["eligible.leader.replicas.version", "group.version", "streams.version"];

/// Returns the levels that a node with this configuration supports: those of its build, capped by
/// `gregor.metadata.version.max`. A new cluster starts at the highest of them.
pub fn supported_metadata_versions(properties: &Properties) -> FeatureRange {
    let FeatureRange { min, max } = METADATA_VERSION_RANGE;
    let limit = i16::try_from(properties.value(broker_keys::GREGOR_METADATA_VERSION_MAX)).unwrap_or(max);
    FeatureRange { min, max: limit.clamp(min, max) }
}

/// Returns the features that a node supports, given its levels of [`METADATA_VERSION`].
pub fn supported_features(metadata_versions: FeatureRange) -> [SupportedFeature; 5] {
    [
        SupportedFeature { name: METADATA_VERSION, min: metadata_versions.min, max: metadata_versions.max },
        SupportedFeature { name: TRANSACTION_VERSION, min: 0, max: TransactionVersion::LATEST.level() },
        SupportedFeature { name: KRAFT_VERSION, min: 0, max: 1 },
        SupportedFeature { name: SHARE_VERSION, min: 0, max: SHARE_VERSION_MAX },
        SupportedFeature { name: JOURNAL_VERSION, min: 0, max: JOURNAL_VERSION_MAX },
    ]
}

/// Returns the finalized and the supported features for an ApiVersions response. As in Kafka, the epoch is the offset
/// of the metadata that they were read from.
pub fn reported_features(
    image: &super::Image,
    metadata_versions: FeatureRange,
) -> (FinalizedFeatures, Vec<SupportedFeature>) {
    let levels = image.features.iter().chain(FIXED_FEATURES.map(|name| (name, 1)));
    let levels = levels.map(|(name, level)| (name.to_owned(), level)).collect();
    let fixed = FIXED_FEATURES.map(|name| SupportedFeature { name, min: 1, max: 1 });
    let supported = supported_features(metadata_versions).into_iter().chain(fixed).collect();
    (FinalizedFeatures { epoch: image.offset().0 - 1, levels }, supported)
}

/// The metadata log needs a level of [`METADATA_VERSION`] that this node does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster's metadata needs metadata.version {needed}, and this node supports {supported}: {}",
    self.remedy()
)]
pub struct UnsupportedMetadataVersion {
    /// The level that a record or a snapshot requires.
    pub needed: i16,
    /// The levels that this node supports.
    pub supported: FeatureRange,
}

impl UnsupportedMetadataVersion {
    /// Checks that a node can apply metadata of the level `needed`.
    ///
    /// # Errors
    /// If `needed` is outside the supported range.
    pub fn check(needed: i16, supported: FeatureRange) -> Result<(), Self> {
        if (supported.min..=supported.max).contains(&needed) { Ok(()) } else { Err(Self { needed, supported }) }
    }

    fn remedy(&self) -> &'static str {
        if self.needed > self.supported.max {
            "upgrade this node"
        } else {
            "run the build that wrote it, or create a new cluster"
        }
    }
}

/// The finalized feature levels. A feature without an entry is not finalized.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FeaturesImage {
    levels: OrdMap<String, i16>,
}

impl FeaturesImage {
    /// Returns the finalized level of a feature.
    pub fn level(&self, name: &str) -> Option<i16> {
        self.levels.get(name).copied()
    }

    /// Returns the finalized level of [`METADATA_VERSION`], or the lowest supported level if none is finalized yet.
    pub fn metadata_version(&self) -> i16 {
        self.level(METADATA_VERSION).unwrap_or(METADATA_VERSION_RANGE.min)
    }

    /// Returns the finalized level of `transaction.version`. A broker cannot register at a level that it does not know.
    pub fn transaction_version(&self) -> TransactionVersion {
        let level = self.level(TRANSACTION_VERSION).unwrap_or(0);
        TransactionVersion::from_level(level).unwrap_or(TransactionVersion::LATEST)
    }

    /// Returns whether [`KRAFT_VERSION`] is finalized, so that the voters can change while the cluster runs.
    pub fn has_dynamic_quorum(&self) -> bool {
        self.level(KRAFT_VERSION).is_some()
    }

    /// Returns whether [`SHARE_VERSION`] enables share groups.
    pub fn has_share_groups(&self) -> bool {
        self.level(SHARE_VERSION) >= Some(1)
    }

    /// Returns whether [`SHARE_VERSION`] enables dead-letter topics.
    pub fn has_dead_letters(&self) -> bool {
        self.level(SHARE_VERSION) >= Some(2)
    }

    /// Returns whether [`JOURNAL_VERSION`] lets brokers use a journal.
    pub fn has_journal(&self) -> bool {
        self.level(JOURNAL_VERSION) >= Some(1)
    }

    /// Returns all finalized features, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i16)> {
        self.levels.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Returns whether no feature is finalized, which means that the cluster was never bootstrapped.
    pub fn is_empty(&self) -> bool {
        self.levels.is_empty()
    }

    /// Sets a feature's level. Level 0 removes the feature.
    pub(crate) fn set(&mut self, name: &str, level: i16) {
        match level {
            0 => self.levels.remove(name),
            _ => self.levels.insert(name.to_owned(), level),
        };
    }
}
