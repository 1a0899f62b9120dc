//! Pure. The feature levels that the cluster has finalized (KIP-584): what every node may rely on.

use crate::config::Properties;
use crate::record::FeatureRange;
use imbl::OrdMap;

/// The feature that says how far the metadata's own format has come (KIP-778).
pub const METADATA_VERSION: &str = "metadata.version";
/// The levels of [`METADATA_VERSION`] that a node of this build can run at, broker or controller. The numbers are Kafka's, so that
/// its tools can name them (27 is 4.1-IV1, 30 is 4.3-IV0); which records each level adds is in [`crate::record`].
pub const METADATA_VERSION_RANGE: FeatureRange = FeatureRange { min: 27, max: 30 };
/// Clusters that were created at this level or a later one map groups to coordinators as Kafka does.
const KAFKA_GROUP_HASH_SINCE: i16 = 29;

/// The levels that a node with these settings supports: those of its build, up to `gregor.metadata.version.max`. A new cluster
/// starts at the highest of them.
pub fn supported_metadata_versions(properties: &Properties) -> FeatureRange {
    let FeatureRange { min, max } = METADATA_VERSION_RANGE;
    let limit = i16::try_from(properties.int("gregor.metadata.version.max")).unwrap_or(max);
    FeatureRange { min, max: limit.clamp(min, max) }
}

/// The metadata log needs a level of [`METADATA_VERSION`] that this node does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster's metadata needs metadata.version {needed}, and this node supports {supported}: upgrade this node"
)]
pub struct UnsupportedMetadataVersion {
    /// The level of a record or a snapshot.
    pub needed: i16,
    /// The node's levels.
    pub supported: FeatureRange,
}

impl UnsupportedMetadataVersion {
    /// Whether a node can apply metadata of the level `needed`.
    ///
    /// # Errors
    /// When that is above what the node supports.
    pub fn check(needed: i16, supported: FeatureRange) -> Result<(), Self> {
        if needed <= supported.max { Ok(()) } else { Err(Self { needed, supported }) }
    }
}

/// The finalized levels. A feature that is not here is not finalized.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FeaturesImage {
    levels: OrdMap<String, i16>,
    /// Whether the cluster reached [`KAFKA_GROUP_HASH_SINCE`] by an upgrade.
    pub(super) keeps_legacy_group_hash: bool,
}

impl FeaturesImage {
    /// The finalized level of a feature.
    pub fn level(&self, name: &str) -> Option<i16> {
        self.levels.get(name).copied()
    }

    /// The finalized level of [`METADATA_VERSION`]; the lowest one before the first record.
    pub fn metadata_version(&self) -> i16 {
        self.level(METADATA_VERSION).unwrap_or(METADATA_VERSION_RANGE.min)
    }

    /// Whether the cluster was created below level 29, when gregor masked the sign of a group's hash instead of negating it.
    /// It never changes: the groups' offsets are stored by that hash.
    pub fn has_legacy_group_hash(&self) -> bool {
        self.keeps_legacy_group_hash || self.metadata_version() < KAFKA_GROUP_HASH_SINCE
    }

    /// Every finalized feature, in the order of names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i16)> {
        self.levels.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Whether no feature is finalized: the cluster was never bootstrapped.
    pub fn is_empty(&self) -> bool {
        self.levels.is_empty()
    }

    /// Sets a level; zero takes it back.
    pub(crate) fn set(&mut self, name: &str, level: i16) {
        if name == METADATA_VERSION && level >= KAFKA_GROUP_HASH_SINCE {
            self.keeps_legacy_group_hash |= self.level(name).is_some_and(|before| before < KAFKA_GROUP_HASH_SINCE);
        }
        match level {
            0 => self.levels.remove(name),
            _ => self.levels.insert(name.to_owned(), level),
        };
    }
}
