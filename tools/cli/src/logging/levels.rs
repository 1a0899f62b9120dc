//! The log filter as a set of loggers with levels, which `kafka-configs --entity-type broker-loggers` changes.
//!
//! A logger is a target of `tracing`: a prefix of the paths of modules. So `gregor` stands for all of gregor's crates.

use collections::SortedMap;
use runtime::sync::{Lock, LockRank};
use socket_server::log_levels::{Loggers, ROOT_LOGGER};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

/// The loggers that a node always lists: the crates in which it logs. The filter at its start can add others.
const LOGGERS: &[&str] = &[
    ROOT_LOGGER,
    "gregor",
    "gregor_broker",
    "gregor_cli",
    "gregor_connection",
    "gregor_controller",
    "gregor_node",
    "gregor_security",
    "gregor_socket_server",
    "gregor_storage",
    "object_store",
    "openraft",
];

/// Replaces the filter of the running log.
pub(super) type FilterSetter = Box<dyn Fn(EnvFilter) + Send + Sync>;

/// A log filter that can change while the process runs.
pub struct AdjustableFilter {
    directives: Lock<Directives>,
    install: FilterSetter,
}

impl AdjustableFilter {
    pub(super) fn new(filter: &str, install: FilterSetter) -> Self {
        Self { directives: Lock::new(LockRank::Innermost, Directives::parse(filter)), install }
    }
}

impl Loggers for AdjustableFilter {
    fn levels(&self) -> SortedMap<String, String> {
        let directives = self.directives.lock();
        directives.own_levels.keys().map(|logger| (logger.clone(), directives.level_of(logger).to_owned())).collect()
    }

    fn set(&self, logger: &str, level: Option<&str>) {
        // The lock keeps concurrent changes from being installed in another order.
        let mut directives = self.directives.lock();
        directives.own_levels.insert(logger.to_owned(), level.map(str::to_owned));
        (self.install)(EnvFilter::new(directives.to_filter()));
    }
}

/// The parts of a filter.
struct Directives {
    /// The level of each logger in upper case, unless it inherits one.
    own_levels: SortedMap<String, Option<String>>,
    /// The directives about spans and fields, which stay as they are.
    others: Vec<String>,
}

impl Directives {
    /// Takes a filter as `EnvFilter` prints it, in which each directive ends with its level.
    fn parse(filter: &str) -> Self {
        let mut own_levels: SortedMap<_, _> = LOGGERS.iter().map(|logger| ((*logger).to_owned(), None)).collect();
        let mut others = Vec::new();
        for directive in filter.split(',').filter(|directive| !directive.is_empty()) {
            let (logger, level) = directive.rsplit_once('=').unwrap_or((ROOT_LOGGER, directive));
            if level.parse::<LevelFilter>().is_ok() && !logger.contains(['[', ']']) {
                own_levels.insert(logger.to_owned(), Some(level.to_uppercase()));
            } else {
                others.push(directive.to_owned());
            }
        }
        Self { own_levels, others }
    }

    /// Returns the level of the longest prefix that has one, and else that of the root.
    fn level_of(&self, logger: &str) -> &str {
        let prefixes = self.own_levels.iter().rev().filter(|(prefix, _)| logger.starts_with(prefix.as_str()));
        let mut levels = prefixes.map(|(_, level)| level).chain([&self.own_levels[ROOT_LOGGER]]);
        levels.find_map(Option::as_deref).unwrap_or("OFF")
    }

    fn to_filter(&self) -> String {
        let mut directives = self.others.clone();
        for (logger, level) in &self.own_levels {
            let Some(level) = level else { continue };
            // No level of `tracing` is above ERROR.
            let level = if level == "FATAL" { "ERROR" } else { level };
            directives.push(if logger == ROOT_LOGGER { level.to_owned() } else { format!("{logger}={level}") });
        }
        directives.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logger_inherits_level_of_longest_prefix_or_root() {
        let directives = Directives::parse("gregor_broker::replication=trace,gregor=debug,warn");
        let levels = ["gregor_broker::replication", "gregor_broker", "openraft"].map(|name| directives.level_of(name));
        assert_eq!(levels, ["TRACE", "DEBUG", "WARN"]);
        assert_eq!(Directives::parse("gregor=info").level_of("openraft"), "OFF");
    }

    #[test]
    fn changed_filter_keeps_other_directives() {
        let mut directives = Directives::parse("gregor[fetch]=trace,openraft=error,info");
        directives.own_levels.insert(ROOT_LOGGER.to_owned(), Some("FATAL".to_owned()));
        directives.own_levels.insert("openraft".to_owned(), None);
        assert_eq!(directives.to_filter(), "gregor[fetch]=trace,ERROR");
    }
}
