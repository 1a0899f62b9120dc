//! Pure. The expectations about one topic or one group: `[expect.topic.NAME]` and `[expect.group.ID]`.
//!
//! They apply in addition to all that `[expect]` states. But a scope that states a harm, such as `lost`, replaces the
//! default of 0 for its own records. So a scenario can allow losses in one topic, and none in the others.

use super::{Bounds, Expect, MissedExpectation};
use crate::{InvalidValue, Scenario, Workload, error::unknown};
use collections::SortedSet;
use history::outcomes::{Measurements, OutcomeName, Outcomes, Scope};

impl Expect {
    /// Returns the tables about topics, and then those about groups.
    pub fn scoped(&self) -> impl Iterator<Item = (Scope, &Self)> {
        let topics = self.topic.iter().map(|(name, table)| (Scope::Topic(name.clone()), table));
        topics.chain(self.group.iter().map(|(id, table)| (Scope::Group(id.clone()), table)))
    }

    /// Returns the table about a scope, which it adds if there is none.
    pub fn scope_mut(&mut self, scope: &Scope) -> &mut Self {
        match scope {
            Scope::Topic(name) => self.topic.entry(name.clone()).or_default(),
            Scope::Group(id) => self.group.entry(id.clone()).or_default(),
        }
    }

    /// Takes over what another table states, also in its scopes. Returns the path of each such key.
    pub(crate) fn replace_with(&mut self, other: &Self) -> Vec<Vec<String>> {
        let mut paths = Vec::new();
        for name in OutcomeName::ALL.into_iter().filter(|name| other.get(*name).is_some()) {
            self.set(name, other.get(name));
            paths.push(vec![name.key().to_owned()]);
        }
        if other.settles_within.is_some() {
            self.settles_within = other.settles_within;
            paths.push(vec!["settles_within".to_owned()]);
        }
        for (scope, table) in other.scoped() {
            for inner in self.scope_mut(&scope).replace_with(table) {
                paths.push([vec![scope.key().to_owned(), scope.name().to_owned()], inner].concat());
            }
        }
        paths
    }
}

impl Scenario {
    /// Returns the topics and the groups that have expectations of their own.
    pub fn scopes(&self) -> Vec<Scope> {
        self.expect.scoped().map(|(scope, _)| scope).collect()
    }

    /// Returns the outcomes of each of [`Self::scopes`], given a function that measures one.
    pub fn measure_scopes(&self, measure: impl Fn(&Scope) -> Measurements) -> Vec<(Scope, Outcomes)> {
        let of_scope = |scope: Scope| {
            let Measurements { mut outcomes, fates, .. } = measure(&scope);
            let part = self.with_clients_of(&scope);
            part.retain_measured(&mut outcomes);
            if let Some(fates) = &fates {
                part.retain_tested(fates, &mut outcomes);
            }
            (scope, outcomes)
        };
        self.scopes().into_iter().map(of_scope).collect()
    }

    /// Returns the scenario with the expectations about a scope in the place of those about the whole run.
    #[must_use]
    pub fn with_expectations_of(&self, scope: &Scope) -> Self {
        Self { expect: self.expect.clone().scope_mut(scope).clone(), ..self.clone() }
    }

    /// Returns the scenario without the clients that have no part in the outcomes of a scope.
    fn with_clients_of(&self, scope: &Scope) -> Self {
        let has_pattern = |load: &Workload| matches!(load, Workload::Group(members) if members.pattern.is_some());
        let mut part = self.clone();
        part.workloads.retain(|load| match scope {
            Scope::Topic(name) => load.topics().any(|topic| topic == name) || has_pattern(load),
            Scope::Group(id) if load.kind().joins_group() => load.group() == *id || load.kind().produces(),
            Scope::Group(_) => load.kind().produces(),
        });
        part
    }

    /// Returns all bounds of an outcome: those of the whole run, and those of each scope that states some.
    pub fn all_bounds(&self, name: OutcomeName) -> impl Iterator<Item = Bounds> {
        std::iter::once(self.expectation(name))
            .chain(self.expect.scoped().filter_map(move |(_, table)| table.get(name)))
    }

    /// Returns the topics and the groups that state an outcome.
    pub fn scopes_stating(&self, name: OutcomeName) -> Vec<Scope> {
        self.expect.scoped().filter(|(_, table)| table.get(name).is_some()).map(|(scope, _)| scope).collect()
    }

    /// Returns the topics and the groups whose records do not count for the whole run's expectation of an outcome.
    pub fn scopes_replacing_default(&self, name: OutcomeName) -> Vec<Scope> {
        let is_default_harm = self.is_zero_by_default(name) && self.expect.get(name).is_none();
        if is_default_harm { self.scopes_stating(name) } else { Vec::new() }
    }

    /// Like [`Self::missed_expectations`], and then those of the scopes.
    pub fn missed_with_scopes(&self, measured: &Measurements) -> Vec<MissedExpectation> {
        self.missed_in(&measured.outcomes, &measured.scoped, |name, scopes| measured.count_in(name, scopes))
    }

    fn missed_in(
        &self,
        outcomes: &Outcomes,
        scoped: &[(Scope, Outcomes)],
        count_in: impl Fn(OutcomeName, &[Scope]) -> u64,
    ) -> Vec<MissedExpectation> {
        let mut rest = *outcomes;
        let mut of_scopes = Vec::new();
        for name in OutcomeName::ALL {
            let in_scopes = count_in(name, &self.scopes_replacing_default(name));
            rest.set(name, outcomes.get(name).map(|all| all - in_scopes));

            for (scope, table) in self.expect.scoped() {
                let Some(expected) = table.get(name) else { continue };
                let actual = scope.value_in(scoped, name);
                of_scopes.push(MissedExpectation { name, actual, expected, scope: Some(scope) });
            }
        }

        let mut missed = self.missed_expectations(&rest);
        missed.extend(of_scopes.into_iter().filter(MissedExpectation::is_missed));
        missed
    }

    /// Rejects a table about a topic or a group that does not exist, or with an outcome that the scope lacks.
    pub(super) fn check_scopes(&self) -> Result<(), InvalidValue> {
        for (scope, table) in self.expect.scoped() {
            self.check_scope(&scope, table).map_err(|invalid| invalid.within(scope.name()).within(scope.key()))?;
        }
        Ok(())
    }

    fn check_scope(&self, scope: &Scope, table: &Expect) -> Result<(), InvalidValue> {
        let fail = |path: &[&str], message: String| Err(InvalidValue::at(path, message));
        if self.service().is_some() {
            return fail(&[], "a service has outcomes only as a whole: move these keys to [expect]".into());
        }
        let known: SortedSet<String> = match scope {
            Scope::Topic(_) => self.topics.iter().map(|topic| topic.name.clone()).collect(),
            Scope::Group(_) => {
                self.workloads.iter().filter(|load| load.kind().joins_group()).map(Workload::group).collect()
            }
        };
        if known.is_empty() {
            return fail(&[], "the scenario has no group: add a [[workload]] of kind \"group\"".into());
        }
        if !known.contains(scope.name()) {
            return fail(&[], unknown(scope.key(), scope.name(), known.iter().map(String::as_str)));
        }
        if let Some((inner, _)) = table.scoped().next() {
            return fail(
                &[inner.key()],
                "an expectation is about one topic or one group: write a table for each".into(),
            );
        }
        if table.settles_within.is_some() {
            return fail(&["settles_within"], "'settles_within' is about the cluster: move it to [expect]".into());
        }

        let part = self.with_clients_of(scope);
        for name in OutcomeName::ALL {
            let Some(bounds) = table.get(name) else { continue };
            let key = name.key();
            if !scope.has(name) {
                return fail(&[key], format!("'{key}' is not measured for one {}: move it to [expect]", scope.key()));
            }
            if bounds != Bounds::ANY && !part.measures(name) {
                return fail(&[key], format!("'{key}' cannot be measured for {scope}: add {}", part.needs_for(name)));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(tables: &str) -> Result<Scenario, String> {
        let text = format!(
            "title = 't'
             duration = '9s'
             topic = [{{ name = 'a' }}, {{ name = 'b' }}, {{ name = 'idle' }}]
             workload = [
               {{ kind = 'produce', topic = 'a' }},
               {{ kind = 'produce', topic = 'b' }},
               {{ kind = 'group', topic = ['a', 'b'], properties.group.id = 'g' }},
             ]
             {tables}"
        );
        Scenario::parse(&text).map_err(|error| error.to_string())
    }

    /// Returns what a run misses that has lost and delayed this much in all, and in topic `a`.
    fn missed(tables: &str, all: u64, in_a: u64) -> Vec<String> {
        let with = |count| Outcomes { lost: Some(count), read_outage_ms: Some(count * 1_000), ..Outcomes::default() };
        let count_in = |_: OutcomeName, scopes: &[Scope]| if scopes.is_empty() { 0 } else { in_a };
        let missed = parse(tables).unwrap().missed_in(&with(all), &[(Scope::Topic("a".into()), with(in_a))], count_in);
        let relevant = missed.iter().filter(|it| matches!(it.name, OutcomeName::Lost | OutcomeName::ReadOutage));
        relevant.map(ToString::to_string).collect()
    }

    #[test]
    fn harm_that_a_topic_allows_is_still_missed_in_other_topics() {
        let tables = "expect.topic.a.lost = 'any'";
        assert_eq!(missed(tables, 5, 5), [""; 0]);
        assert_eq!(missed(tables, 5, 3), ["lost is 2, expected 0"]);
        assert_eq!(missed("expect.topic.a.lost = 0", 5, 5), ["lost of topic a is 5, expected 0"]);
    }

    #[test]
    fn stated_harm_of_the_whole_run_counts_the_records_of_all_topics() {
        assert_eq!(missed("expect = { lost = 0, topic.a.lost.max = 9 }", 5, 5), ["lost is 5, expected 0"]);
        assert_eq!(missed("expect = { lost.min = 1, topic.a.lost.min = 1 }", 5, 5), [""; 0]);
    }

    #[test]
    fn generated_scenario_keeps_the_default_that_a_topic_replaces() {
        let mut scenario = parse("expect.topic.a.lost = 'any'").unwrap();
        scenario.generated = Some(crate::Generated { budget: crate::Budget::Within, pinned: false });
        let expected = [OutcomeName::Lost, OutcomeName::Skipped].map(|name| scenario.expectation(name));
        assert_eq!(expected, [Bounds::exactly(0), Bounds::ANY]);
    }

    #[test]
    fn outage_of_a_topic_is_compared_with_both_limits() {
        let tables = "expect = { lost = 'any', read_outage = '4s', topic.a.read_outage = '2s' }";
        assert_eq!(missed(tables, 3, 2), [""; 0]);
        assert_eq!(missed(tables, 3, 3), ["read_outage of topic a is 3.0 s, expected at most 2.0 s"]);
        assert_eq!(missed(tables, 5, 1), ["read_outage is 5.0 s, expected at most 4.0 s"]);
    }

    #[test]
    fn scope_that_was_not_measured_misses_its_expectation() {
        let missed = missed("expect.topic.b.lost = 0", 0, 0);
        assert_eq!(missed, ["lost of topic b is not measured, expected 0"]);
    }

    #[test]
    fn mistake_in_scope_is_reported_with_its_line() {
        for (table, expected) in [
            ("expect.topic.c.lost = 0", "unknown topic 'c'"),
            ("expect.group.h.lag = 0", "unknown group 'h'"),
            ("expect.group.g.lost = 0", "'lost' is not measured for one group"),
            ("expect.topic.a.rebalances = 0", "'rebalances' is not measured for one topic"),
            ("expect.topic.idle.lost = 0", "'lost' cannot be measured for topic idle: add a \"produce\" workload"),
            ("expect.group.g.topic.a.lag = 0", "write a table for each"),
            ("expect.topic.a.settles_within = '1s'", "move it to [expect]"),
        ] {
            let error = parse(table).unwrap_err();
            assert!(error.starts_with("line 9: ") && error.contains(expected), "{table}: {error}");
        }
    }

    #[test]
    fn variant_replaces_only_the_scoped_expectations_that_it_states() {
        let text = parse("expect.group.g = { lag = 1, rebalances = 0 }").unwrap().to_toml()
            + "[matrix]\ntopic.partitions = [1, 2]\n[expect_with.'topic.partitions=2'.group.g]\nlag = 2";
        let file = crate::load(&text, &crate::FileContext::default()).unwrap();
        let stated = |name| Vec::from_iter(file.variants.iter().map(|it| it.scenario.expect.group["g"].get(name)));
        assert_eq!(stated(OutcomeName::Lag), [1, 2].map(|lag| Some(Bounds::exactly(lag))));
        assert_eq!(stated(OutcomeName::Rebalances), [Some(Bounds::exactly(0)); 2]);
    }
}
