//! Pure. Whether the runs of a service may overlap. Two that share a table would hide each other's losses, because their
//! inputs have the same ids.

use scenario::{DatabaseAddress, Scenario};

/// PostgreSQL accepts 100 connections by default, and a pool usually opens 10.
const RUNS_WITH_DATABASE_MAX: usize = 8;

/// How many runs of a service can be under way at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// One, for this reason.
    Impossible(&'static str),
    /// A few, each with its own state in a shared server.
    Limited,
    /// As many as the host has room for.
    Unlimited,
}

impl Overlap {
    /// Decides by the ports and the state that a scenario's service names.
    pub fn of(scenario: &Scenario) -> Self {
        let Some(service) = scenario.service() else { return Self::Unlimited };
        let has_fixed_proxy = service.database_addresses().iter().any(|address| address.fixed_port.is_some());
        if service.has_fixed_port() || has_fixed_proxy {
            return Self::Impossible("the service needs a fixed port");
        }
        if service.setup.is_empty() && service.databases.is_empty() {
            return Self::Unlimited;
        }

        let is_numbered = |text: &String| text.contains("{run}");
        let addresses = service.database_addresses();
        let own = service.databases.iter().zip(&addresses);
        match own.filter(|(text, address)| is_numbered(text) || service.template_of(address).is_some()).count() {
            0 if service.setup.iter().any(is_numbered) => Self::Limited,
            0 if addresses.iter().any(DatabaseAddress::can_be_copied) => {
                Self::Impossible("they share a database without --copy-database")
            }
            0 => Self::Impossible("neither --setup nor --database has {run}"),
            numbered if numbered < service.databases.len() => Self::Impossible("one --database lacks {run}"),
            _ => Self::Limited,
        }
    }

    /// Returns the most runs that gregor starts at once by itself.
    pub fn runs_max(self) -> usize {
        match self {
            Self::Impossible(_) => 1,
            Self::Limited => RUNS_WITH_DATABASE_MAX,
            Self::Unlimited => usize::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scenario::{ServiceWorkload, Workload};

    #[test]
    fn runs_overlap_only_when_each_database_is_copied_or_numbered() {
        for (databases, copy_database, overlaps) in [
            (&["postgres://db/shop"][..], false, false),
            (&["postgres://db/shop"], true, true),
            (&["postgres://db/shop", "redis://db/1"], true, false),
            (&["postgres://db/shop", "redis://db/{run}"], true, true),
        ] {
            let databases = databases.iter().copied().map(String::from).collect();
            let service = ServiceWorkload { databases, copy_database, ..ServiceWorkload::new("in") };
            let scenario = Scenario { workloads: vec![Workload::Service(service)], ..Scenario::default() };
            assert_eq!(Overlap::of(&scenario) == Overlap::Limited, overlaps, "{:?}", scenario.service());
        }
    }
}
