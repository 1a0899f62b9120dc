//! Pure. The options of `storage format` that say how a new cluster starts: its first voters (KIP-853) and the levels of
//! its features (`Formatter`, `DynamicVoters`).

use crate::{NodeConfig, NodeError};
use collections::SortedMap;
use controller::MemberEndpoint;
use metadata::config::broker_keys;
use metadata::image::{
    FIXED_FEATURES, KRAFT_VERSION, METADATA_VERSION, METADATA_VERSION_RANGE, SHARE_VERSION, supported_features,
};
use protocol::{
    ids::{BrokerId, DirectoryId},
    transaction::TRANSACTION_VERSION,
};

/// The oldest release that Kafka 4 formats, and the one whose `metadata.version` is gregor's highest.
const RELEASES: std::ops::RangeInclusive<(u32, u32)> = (3, 3)..=(4, 4);
/// The first release with `transaction.version` 2 (KIP-890).
const TRANSACTION_VERSION_2_SINCE: (u32, u32) = (4, 0);
/// The first releases with `share.version` 1 and 2 (`ShareVersion`).
const SHARE_VERSIONS_SINCE: [(u32, u32); 2] = [(4, 2), (4, 4)];

/// How [`crate::Node::format`] prepares a node's directories.
#[derive(Clone, Debug, Default)]
pub struct FormatOptions {
    /// Whether to skip the directories that are formatted, instead of failing.
    pub ignore_formatted: bool,
    /// The users of a new cluster, each as the value of `--add-scram`.
    pub users: Vec<String>,
    /// The voters of a dynamic quorum. Without them, the quorum is static.
    pub initial_controllers: Option<InitialControllers>,
    /// The release of Kafka, such as `4.1`, whose `transaction.version` and `share.version` a new cluster starts with.
    pub release_version: Option<String>,
    /// The levels of single features, each as `NAME=LEVEL`.
    pub features: Vec<String>,
}

/// The voters with which a dynamic quorum starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InitialControllers {
    /// `--standalone`: this controller.
    Standalone,
    /// `--initial-controllers`: a comma-separated list of `ID@HOST:PORT:DIRECTORY_ID`.
    Listed(String),
    /// `--no-initial-controllers`: this node joins a quorum that others found.
    Joining,
}

/// What a controller's format says about a new cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterFormat {
    /// The levels of the features that do not start at their defaults.
    pub features: SortedMap<String, i16>,
    /// The first voters of a dynamic quorum.
    pub voters: SortedMap<BrokerId, MemberEndpoint>,
}

fn invalid(message: impl Into<String>) -> NodeError {
    NodeError::InvalidFormatOption(message.into())
}

impl FormatOptions {
    /// Returns the options that format only the new directories, for a static quorum with the default features.
    pub fn unless_formatted() -> Self {
        Self { ignore_formatted: true, ..Self::default() }
    }

    /// Checks the options against a node's configuration. A standalone controller gets `directory_id`.
    pub(crate) fn resolve(&self, config: &NodeConfig, directory_id: DirectoryId) -> Result<ClusterFormat, NodeError> {
        let has_voters = !config.properties().list(broker_keys::CONTROLLER_QUORUM_VOTERS).is_empty();
        let voters = match &self.initial_controllers {
            Some(InitialControllers::Standalone | InitialControllers::Listed(_)) if has_voters => {
                return Err(invalid(
                    "controller.quorum.voters is for a static quorum: remove it, or format without --standalone and \
                     --initial-controllers",
                ));
            }
            Some(InitialControllers::Standalone) => {
                let not_a_controller = || invalid("--standalone is for a controller: format a broker without it");
                let address = config.controller_address().ok_or_else(not_a_controller)?;
                SortedMap::from([(config.id, MemberEndpoint { directory_id, address })])
            }
            Some(InitialControllers::Listed(list)) => parse_voters(list).map_err(invalid)?,
            None if config.needs_dynamic_quorum() => {
                return Err(invalid(
                    "Because controller.quorum.voters is not set on this controller, you must specify one of the \
                     following: --standalone, --initial-controllers, or --no-initial-controllers.",
                ));
            }
            Some(InitialControllers::Joining) | None => SortedMap::new(),
        };
        let mut features = self.feature_levels()?;
        let level = i16::from(self.initial_controllers.is_some() && !has_voters);
        if config.is_controller() && features.get(KRAFT_VERSION).is_some_and(|given| *given != level) {
            return Err(invalid(format!(
                "the other options give {KRAFT_VERSION}={level}, which is 1 only with --standalone, \
                 --initial-controllers or --no-initial-controllers, and without controller.quorum.voters: omit the feature"
            )));
        }
        if level == 1 {
            features.insert(KRAFT_VERSION.to_owned(), level);
        }
        Ok(ClusterFormat { features, voters })
    }

    /// Returns the `metadata.version` that the options ask for, unless it is the default.
    pub fn metadata_version(&self) -> Option<i16> {
        self.feature_levels().ok()?.get(METADATA_VERSION).copied()
    }

    fn feature_levels(&self) -> Result<SortedMap<String, i16>, NodeError> {
        let mut levels = SortedMap::new();
        if let Some(text) = &self.release_version {
            let release = parse_release(text)?;
            let level = SHARE_VERSIONS_SINCE.into_iter().map(|since| i16::from(release >= since)).sum();
            levels.insert(SHARE_VERSION.to_owned(), level);
            let level = if release < TRANSACTION_VERSION_2_SINCE { 0 } else { 2 };
            levels.insert(TRANSACTION_VERSION.to_owned(), level);
        }
        for feature in &self.features {
            let parsed =
                feature.split_once('=').and_then(|(name, level)| Some((name.trim(), level.trim().parse().ok()?)));
            let (name, level) =
                parsed.ok_or_else(|| invalid(format!("--feature has '{feature}': write NAME=LEVEL")))?;
            if is_stored(name, level)? {
                levels.insert(name.to_owned(), level);
            }
        }
        Ok(levels)
    }
}

/// Checks the level of a feature, and returns whether the metadata stores it.
fn is_stored(name: &str, level: i16) -> Result<bool, NodeError> {
    let stored =
        supported_features(METADATA_VERSION_RANGE).map(|feature| (feature.name, feature.min, feature.max, true));
    let constant = FIXED_FEATURES.map(|name| (name, 1, 1, false));
    let known: Vec<_> = stored.into_iter().chain(constant).collect();
    let Some((_, min, max, is_stored)) = known.iter().copied().find(|(known, ..)| *known == name) else {
        let names = known.iter().map(|(name, ..)| *name).collect::<Vec<_>>().join(", ");
        return Err(invalid(format!("--feature has the unknown feature {name}: use one of {names}")));
    };
    if (min..=max).contains(&level) {
        return Ok(is_stored);
    }
    let supported = if min == max { format!("level {min}") } else { format!("the levels {min} to {max}") };
    Err(invalid(format!("--feature has {name}={level}, and gregor has only {supported}: omit the feature")))
}

/// Parses `4.1`, `4.1.0` or `4.1-IV1` (`MetadataVersion.fromVersionString`).
fn parse_release(text: &str) -> Result<(u32, u32), NodeError> {
    let mut numbers = text.split(['.', '-']).map(|number| number.parse().ok());
    let release = numbers.next().flatten().zip(numbers.next().flatten());
    release.filter(|release| RELEASES.contains(release)).ok_or_else(|| {
        let ((major, minor), (last_major, last_minor)) = RELEASES.into_inner();
        invalid(format!("--release-version is '{text}': write one from {major}.{minor} to {last_major}.{last_minor}"))
    })
}

fn parse_voters(list: &str) -> Result<SortedMap<BrokerId, MemberEndpoint>, String> {
    let mut voters: SortedMap<BrokerId, MemberEndpoint> = SortedMap::new();
    for entry in list.split(',').map(str::trim) {
        let parse = || {
            let (id, rest) = entry.split_once('@')?;
            let (address, directory_id) = rest.rsplit_once(':')?;
            let directory_id = DirectoryId::parse(directory_id).filter(|id| id.is_assigned())?;
            let address = Some(address.to_owned()).filter(|address| crate::config::is_reachable(address))?;
            Some((BrokerId::from_wire(id.parse().ok()?)?, MemberEndpoint { directory_id, address }))
        };
        let (id, endpoint) = parse().ok_or_else(|| {
            format!(
                "--initial-controllers has '{entry}': write ID@HOST:PORT:DIRECTORY_ID, with an id from `gregor storage \
                 random-uuid` for each controller"
            )
        })?;
        if voters.values().any(|other| other.address == endpoint.address) || voters.insert(id, endpoint).is_some() {
            return Err(format!(
                "--initial-controllers has the id or the address of '{entry}' twice: give each its own"
            ));
        }
    }
    Ok(voters)
}

/// The key of the voters in the file. The other keys are features.
const VOTERS_KEY: &str = "initial.controllers";

impl ClusterFormat {
    /// Returns whether the controller was formatted for a dynamic quorum.
    pub(crate) fn is_dynamic(&self) -> bool {
        self.features.get(KRAFT_VERSION) == Some(&1)
    }

    /// Returns the text of the file, with one `KEY=VALUE` on each line.
    pub(crate) fn encode(&self) -> String {
        let voters = self.voters.iter().map(|(id, voter)| format!("{id}@{}:{}", voter.address, voter.directory_id));
        let voters =
            (!self.voters.is_empty()).then(|| format!("{VOTERS_KEY}={}\n", voters.collect::<Vec<_>>().join(",")));
        self.features.iter().map(|(name, level)| format!("{name}={level}\n")).chain(voters).collect()
    }

    /// Reads what [`Self::encode`] wrote. Returns `None` for any other text.
    pub(crate) fn decode(text: &str) -> Option<Self> {
        let mut format = Self::default();
        for line in text.lines() {
            match line.split_once('=')? {
                (VOTERS_KEY, list) => format.voters = parse_voters(list).ok()?,
                (name, level) => {
                    let level = level.parse().ok().filter(|level| is_stored(name, *level).is_ok())?;
                    format.features.insert(name.to_owned(), level);
                }
            }
        }
        Some(format)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::node_with;
    use InitialControllers::{Joining, Listed, Standalone};

    const DIRECTORY: &str = "JEXY6aqzQY-32P5TStzaFg";
    const OTHERS: &str = "controller.quorum.bootstrap.servers=a:9093,b:9093";

    fn resolve(overrides: &str, options: FormatOptions) -> Result<String, String> {
        let format = options.resolve(&node_with(overrides).unwrap(), DirectoryId::parse(DIRECTORY).unwrap());
        let format = format.map_err(|error| error.to_string())?;
        assert_eq!(ClusterFormat::decode(&format.encode()).as_ref(), Some(&format));
        Ok(format.encode().trim().replace('\n', " "))
    }

    fn quorum(overrides: &str, initial_controllers: Option<InitialControllers>) -> Result<String, String> {
        resolve(overrides, FormatOptions { initial_controllers, ..FormatOptions::default() })
    }

    #[test]
    fn quorum_is_dynamic_only_with_option_and_without_voters() {
        let voters = "controller.quorum.voters=1@a:9093";
        assert_eq!(quorum("", None), Ok(String::new()));
        assert_eq!(quorum(voters, Some(Joining)), Ok(String::new()));
        assert_eq!(quorum(OTHERS, Some(Joining)).unwrap(), "kraft.version=1");
        let standalone = format!("kraft.version=1 initial.controllers=1@this-host:9093:{DIRECTORY}");
        assert_eq!(quorum(OTHERS, Some(Standalone)), Ok(standalone));
        let list = format!("1@a:9093:{DIRECTORY},2@[::1]:9093:{DIRECTORY}");
        assert_eq!(
            quorum(OTHERS, Some(Listed(list.clone()))),
            Ok(format!("kraft.version=1 initial.controllers={list}"))
        );
        assert!(quorum(OTHERS, None).unwrap_err().contains("you must specify one of"));
        assert!(quorum(voters, Some(Standalone)).unwrap_err().contains("is for a static quorum"));
    }

    #[test]
    fn invalid_initial_controllers_are_rejected() {
        let same_id = format!("1@a:1:{DIRECTORY},1@b:1:{DIRECTORY}");
        let same_address = format!("1@a:1:{DIRECTORY},2@a:1:{DIRECTORY}");
        let wildcard = format!("1@0.0.0.0:1:{DIRECTORY}");
        for list in ["", "1@a:9093", "1@a:9093:AAAAAAAAAAAAAAAAAAAAAA", &wildcard, &same_id, &same_address] {
            let error = quorum(OTHERS, Some(Listed(list.to_owned()))).unwrap_err();
            assert!(error.starts_with("--initial-controllers has"), "{list}: {error}");
        }
    }

    #[test]
    fn features_override_release_and_must_be_supported() {
        let features = |release: &str, features: &[&str]| {
            let features = features.iter().map(|feature| (*feature).to_owned()).collect();
            resolve(
                "",
                FormatOptions { release_version: Some(release.to_owned()), features, ..FormatOptions::default() },
            )
        };
        assert_eq!(features("3.9", &[]).unwrap(), "share.version=0 transaction.version=0");
        assert_eq!(
            features("4.2-IV1", &["group.version=1", "streams.version=1"]).unwrap(),
            "share.version=1 transaction.version=2"
        );
        let both = features("4.1.0", &["transaction.version=1", "metadata.version=30"]);
        assert_eq!(both.unwrap(), "metadata.version=30 share.version=0 transaction.version=1");
        for (release, feature, expected) in [
            ("2.8", "group.version=1", "write one from 3.3 to 4.4"),
            ("4.1", "group.version=0", "only level 1"),
            ("4.1", "streams.version=0", "only level 1"),
            ("4.1", "metadata.version=25", "only the levels 30 to 33"),
            ("4.1", "kraft.version=1", "the other options give kraft.version=0"),
            ("4.1", "groups=1", "unknown feature groups"),
            ("4.1", "group.version", "write NAME=LEVEL"),
        ] {
            let error = features(release, &[feature]).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
