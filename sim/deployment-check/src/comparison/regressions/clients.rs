//! Pure. What a change of a client's settings makes worse in ways that no standard failure shows: those have small
//! records, a quick handler, no aborted transaction, and members that all have the same settings.

use super::{Setbacks, limit, quantity};
use crate::{
    comparison::pairing::ClientPair,
    model::{Client, ClientRole},
    plan::{CheckPlan, Weakness, may_use_librdkafka, some_names},
};
use collections::SortedSet;
use scenario::{ClientOptions, Scenario};

/// A client, with a scenario that has its library and its properties.
struct ClientValues<'a> {
    client: &'a Client,
    scenario: &'a Scenario,
}

impl<'a> ClientValues<'a> {
    fn of(plan: &'a CheckPlan, client: &'a Client) -> Option<Self> {
        let name = client.name.to_string();
        let subject = plan.subjects.iter().find(|subject| subject.scope.clients.contains(&name))?;
        Some(Self { client, scenario: &subject.template })
    }

    /// Returns a setting as Java names and writes it, if the library has a key for it.
    fn text(&self, setting: &str) -> Option<String> {
        self.scenario.values_of(setting).pop().map(|value| value.to_lowercase())
    }

    fn is(&self, setting: &str, value: &str) -> bool {
        self.text(setting).is_some_and(|own| own == value)
    }

    fn limit(&self, setting: &str) -> Option<u64> {
        self.text(setting).map(|value| limit(&value))
    }

    /// Returns the time that a handler has for each record of a full poll.
    fn handler_ms(&self) -> Option<u64> {
        self.limit("consumer.max.poll.interval.ms")?.checked_div(self.limit("consumer.max.poll.records").unwrap_or(1))
    }

    /// Returns the assignors of a classic member, spelled alike for a class and for a protocol name.
    fn assignors(&self) -> Option<SortedSet<String>> {
        if self.is("consumer.group.protocol", "consumer") {
            return None;
        }
        let list = self.text("consumer.partition.assignment.strategy")?;
        let list =
            list.replace("org.apache.kafka.clients.consumer.", "").replace("assignor", "").replace(['-', ' '], "");
        Some(list.split(',').map(String::from).collect())
    }

    fn consumer_options(&self) -> Option<ClientOptions> {
        let consumer = self.scenario.workloads.iter().find(|workload| workload.kind().consumes())?;
        Some(consumer.options(self.scenario.cluster.defaults))
    }

    /// Returns a list with the assignors of both, if the library is known, and accepts one.
    fn assignors_shared_with(&self, new: &ClientValues<'_>) -> Option<String> {
        if may_use_librdkafka(self.client) && may_use_librdkafka(new.client) {
            return None;
        }
        self.consumer_options()?.assignors_shared_with(&new.consumer_options()?)
    }
}

pub(super) fn regressions(old: &CheckPlan, new: &CheckPlan) -> Vec<Weakness> {
    let mut setbacks = Setbacks::default();
    for pair in ClientPair::between(&old.layout.deployment, &new.layout.deployment) {
        let Some(before) = ClientValues::of(old, pair.old) else { continue };
        let Some(after) = ClientValues::of(new, pair.new) else { continue };
        let name = pair.name().to_string();
        match pair.new.role {
            ClientRole::Producer => setbacks.compare_producers(&before, &after, &name),
            ClientRole::Consumer => setbacks.compare_consumers(&before, &after, &name),
        }
        // A profile that only one side has may be for another environment, so its group is only an open question.
        if pair.new.role == ClientRole::Consumer && pair.has_same_profile() {
            setbacks.compare_groups(&before, &after, &name);
        }
    }

    let mut found = Vec::new();
    for ((id, what), clients) in setbacks.0 {
        found.push(Weakness::new(id, format!("{}: {what}.", some_names(&clients)), "", []));
    }
    found
}

/// Says how a timeout grows, if it does by more than a fifth.
fn growth(old: &ClientValues<'_>, new: &ClientValues<'_>, key: &str) -> Option<String> {
    let before = old.limit(key)?;
    let after = new.limit(key)?;
    (after.saturating_sub(before) > before / 5)
        .then(|| format!("grows from {} to {}", quantity(key, before), quantity(key, after)))
}

impl Setbacks {
    fn compare_producers(&mut self, old: &ClientValues<'_>, new: &ClientValues<'_>, name: &str) {
        if old.client.is_transactional() && !new.client.is_transactional() {
            let what = "the producer has no transactional id any more. A crash leaves a part of its writes visible";
            self.add("no-transactions", what, name);
        }

        let key = "producer.transaction.timeout.ms";
        if let Some(growth) = growth(old, new, key) {
            self.add(
                key,
                format!("the transaction timeout {growth}. After a crash, read_committed consumers wait so long"),
                name,
            );
        }

        for (key, subject, consequence) in [
            ("producer.delivery.timeout.ms", "the delivery timeout", "Sends fail in a longer outage"),
            ("producer.max.request.size", "the limit on the bytes of a request", "Larger records fail"),
        ] {
            if let Some((before, after)) = old.limit(key).zip(new.limit(key))
                && after < before
            {
                let [before, after] = [before, after].map(|value| quantity(key, value));
                self.add(key, format!("{subject} falls from {before} to {after}. {consequence}"), name);
            }
        }
    }

    fn compare_consumers(&mut self, old: &ClientValues<'_>, new: &ClientValues<'_>, name: &str) {
        for (key, harmful, what) in [
            (
                "consumer.isolation.level",
                "read_uncommitted",
                "the consumer now reads the records of aborted transactions",
            ),
            (
                "consumer.commit.on.delivery",
                "true",
                "offsets are now stored before the handler runs. A crash skips records",
            ),
        ] {
            if new.is(key, harmful) && !old.is(key, harmful) {
                self.add(key, what, name);
            }
        }

        let key = "consumer.session.timeout.ms";
        if let Some(growth) = growth(old, new, key) {
            self.add(
                key,
                format!("the session timeout {growth}. The partitions of a member that crashes wait so long"),
                name,
            );
        }

        let key = "consumer.max.poll.interval.ms";
        if let Some((before, after)) = old.handler_ms().zip(new.handler_ms())
            && after < before / 2
        {
            let [before, after] = [before, after].map(|value| quantity(key, value));
            let what = format!(
                "the time for each record of a full poll falls from {before} to {after}. With a slower handler, the \
                 group keeps rebalancing"
            );
            self.add(key, what, name);
        }
    }

    /// Finds the harm that the step from one configuration to the other does, even if each is sound.
    fn compare_groups(&mut self, old: &ClientValues<'_>, new: &ClientValues<'_>, name: &str) {
        if let Some((before, after)) = old.client.group_id().zip(new.client.group_id())
            && before != after
        {
            let consequence = match new.text("consumer.auto.offset.reset").as_deref() {
                Some("earliest") => "processes all records again",
                Some("none") => "fails",
                _ => "skips the records that are still unread",
            };
            let what =
                format!("the group {before} becomes {after}. Unless you copy its offsets first, it {consequence}");
            self.add("group-renamed", what, name);
        } else if old.assignors().zip(new.assignors()).is_some_and(|(before, after)| before.is_disjoint(&after)) {
            let other_way = old.assignors_shared_with(new).map(|list| format!(", or deploy {list} in between"));
            let what = format!(
                "old and new members share no assignor, so no new one can join while an old one runs. Stop all members \
                 first{}",
                other_way.unwrap_or_default()
            );
            self.add("no-common-assignor", what, name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        comparison::changes::SettingChange,
        plan::{
            CheckOptions,
            tests::{deployment_in, plan},
        },
        readers::{FileRole, InputFile, ReadOptions},
    };

    fn ids(library: &str, old: &str, new: &str) -> Vec<&'static str> {
        found(library, old, new).iter().map(|weakness| weakness.id).collect()
    }

    fn found(library: &str, old: &str, new: &str) -> Vec<Weakness> {
        let options = ReadOptions { library: Some(library.into()), ..ReadOptions::default() };
        let [old, new] = [old, new].map(|line| {
            let text = format!("acks=all\ngroup.id=billing\n{line}");
            let file = InputFile { path: "client.properties".into(), text, role: FileRole::Named, mark: None };
            let deployment = crate::readers::read(&[file], &options, &|_| None).unwrap().deployment;
            CheckPlan::new(&deployment, &CheckOptions::default()).unwrap()
        });
        regressions(&old, &new)
    }

    #[test]
    fn client_regresses_when_it_gives_up_guarantee_and_not_when_it_gains_one() {
        for (library, safe, harmful, id) in [
            ("java", "transactional.id=a", "", "no-transactions"),
            ("java", "", "delivery.timeout.ms=60000", "producer.delivery.timeout.ms"),
            ("java", "session.timeout.ms=10000", "", "consumer.session.timeout.ms"),
            ("java", "isolation.level=read_committed", "", "consumer.isolation.level"),
            ("java", "", "max.poll.interval.ms=30000", "consumer.max.poll.interval.ms"),
            ("librdkafka", "enable.auto.offset.store=false", "", "consumer.commit.on.delivery"),
        ] {
            assert_eq!(ids(library, safe, harmful), [id]);
            assert!(ids(library, harmful, safe).is_empty(), "{id}");
        }
    }

    #[test]
    fn group_regresses_when_new_members_cannot_take_over() {
        let key = "partition.assignment.strategy";
        let class = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
        assert_eq!(ids("java", "", "group.id=billing-2"), ["group-renamed"]);
        assert_eq!(ids("librdkafka", "", &format!("{key}=cooperative-sticky")), ["no-common-assignor"]);
        assert!(ids("java", "", &format!("{key}={class}")).is_empty());
    }

    #[test]
    fn list_with_both_assignors_is_advised_only_if_library_accepts_it() {
        let advice = |new: &str| {
            let [old, new] = ["range", new].map(|list| format!("partition.assignment.strategy={list}"));
            format!("{:?}", found("librdkafka", &old, &new))
        };
        assert!(advice("roundrobin").contains("or deploy roundrobin,range in between."));
        assert!(advice("cooperative-sticky").contains("Stop all members first."));
    }

    #[test]
    fn profile_with_only_addresses_is_compared_with_itself() {
        let plain = "spring.kafka.consumer.group-id=a\n#---\nspring.profiles=prod\nspring.kafka.bootstrap-servers=k:1";
        let renamed = deployment_in(&format!("{plain}\nspring.kafka.consumer.group-id=b"));
        let plain = deployment_in(plain);
        for (old, new) in [(&plain, &renamed), (&renamed, &plain)] {
            let found = regressions(&plan(old), &plan(new));
            assert_eq!(Vec::from_iter(found.iter().map(|weakness| weakness.id)), ["group-renamed"]);
            assert_eq!(Vec::from_iter(SettingChange::between(old, new).into_iter().map(|one| one.key)), ["group.id"]);
        }
    }
}
