//! Pure. How fast each producer sends, if steps of the timeline change its rate, start it or stop it.

use crate::{InvalidValue, Scenario, TimelineStep, Workload, WorkloadKind, fault::FaultKind};
use std::time::Duration;

pub(crate) const RATE_PER_S_MAX: u32 = 100_000;

impl TimelineStep {
    /// Returns whether the step makes producers send at another rate.
    pub fn changes_rate(&self) -> bool {
        self.fault == Some(FaultKind::ClientRate)
    }

    /// Returns the earliest time of the step, from the start of the timeline.
    pub(crate) fn earliest_time(&self) -> Duration {
        self.at.unwrap_or_default().0 + self.after.unwrap_or_default().0
    }

    fn lasts_to_the_end(&self) -> bool {
        self.duration.is_none() && self.until.is_none()
    }
}

impl Scenario {
    /// Returns the steps that change the rate of the client with this number, each with that rate.
    fn rate_changes(&self, client: i32) -> impl Iterator<Item = (&TimelineStep, u32)> {
        let changes = self.timeline.iter().filter_map(|step| Some((step, step.rate_per_s?)));
        changes.filter(move |(step, _)| self.selected(step.node.as_ref()).contains(&client))
    }

    /// Returns whether a step changes the rate of the client with this number.
    pub fn changes_rate_of(&self, client: i32) -> bool {
        self.rate_changes(client).next().is_some()
    }

    /// Returns the most records that a client can send in the timeline, if `usual` is the rate of its workload.
    pub(crate) fn records_at_rates(&self, client: i32, usual: u32) -> f64 {
        let mut records = f64::from(usual) * self.duration.0.as_secs_f64();
        for (step, rate) in self.rate_changes(client) {
            let rest = self.duration.0.saturating_sub(step.earliest_time());
            let lasts = step.duration.filter(|_| step.every.is_none()).map_or(rest, |duration| duration.0);
            records += f64::from(rate.saturating_sub(usual)) * lasts.as_secs_f64();
        }
        records.ceil()
    }

    /// Returns the rate that the last step without an end gives a client, or 0 if a step stops it. Without either,
    /// the client ends the timeline at the rate of its workload.
    pub fn lasting_rate(&self, client: i32) -> Option<u32> {
        if self.stops_early(client) {
            return Some(0);
        }
        let lasting = self.rate_changes(client).filter(|(step, _)| step.lasts_to_the_end());
        lasting.max_by_key(|(step, _)| step.earliest_time()).map(|(_, rate)| rate)
    }

    /// Returns for how long all producers have their [lasting rates](Self::lasting_rate) before the timeline ends.
    pub fn time_at_lasting_rates(&self) -> Duration {
        let producers = (1..).zip(self.clients()).filter(|(_, client)| client.kind() == WorkloadKind::Produce);
        let starts = producers.map(|(number, _)| self.earliest_start(number));
        let changes = self.timeline.iter().filter(|step| step.changes_rate() && step.lasts_to_the_end());
        let since = starts.chain(changes.map(TimelineStep::earliest_time)).max().unwrap_or_default();
        self.duration.0.saturating_sub(since)
    }

    /// Returns whether a workload [is heavy](Workload::is_heavy), at least while a step raises its rate.
    pub fn has_heavy_load(&self) -> bool {
        let is_heavy_at = |client: &Workload, rate| {
            let mut faster = client.clone();
            if let Workload::Produce(producers) = &mut faster {
                producers.traffic.rate_per_s = rate;
            }
            faster.is_heavy()
        };
        (1..).zip(self.clients()).any(|(number, client)| {
            client.is_heavy() || self.rate_changes(number).any(|(_, rate)| is_heavy_at(client, rate))
        })
    }

    /// Checks the rate and the producers of `client-rate`, and that no other step has a rate.
    pub(crate) fn check_rate_change(&self, step: &TimelineStep) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        match (step.changes_rate(), step.rate_per_s) {
            (false, None) => return Ok(()),
            (false, Some(_)) => {
                return fail("rate_per_s", "'rate_per_s' has no effect on this step: write fault = \"client-rate\"");
            }
            _ if self.service().is_some() => {
                return fail("fault", "gregor cannot change the rate of a service's input: remove the step");
            }
            (true, None) => return fail("fault", "'client-rate' needs the new rate: write rate_per_s = 200"),
            (true, Some(rate)) if rate > RATE_PER_S_MAX => {
                return fail("rate_per_s", &format!("'rate_per_s' must be from 0 to {RATE_PER_S_MAX}"));
            }
            (true, Some(_)) => {}
        }

        let Some(selector) = &step.node else {
            return fail("fault", "'client-rate' needs a target: write node = \"producer 1\"");
        };
        self.check_selector(selector).map_err(|message| InvalidValue::at(&["node"], message))?;
        let clients = self.selected(Some(selector));
        if clients.is_empty() || clients.iter().any(|client| self.client(*client).kind() != WorkloadKind::Produce) {
            return fail("node", "gregor can change only the rate of a \"produce\" workload: name one of its clients");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(steps: &str) -> Result<Scenario, String> {
        let text = format!(
            "title = 't'\nduration = '30s'\ntopic = [{{ name = 'a' }}]\ntimeline = [{steps}]\n\
             workload = [{{ kind = 'produce', topic = 'a', clients = 2, record_bytes = 1000 }}, \
                         {{ kind = 'group', topic = 'a' }}]"
        );
        Scenario::parse(&text).map_err(|error| error.message)
    }

    const STEP: &str = "at = '10s', fault = 'client-rate', node = 'producer 1'";

    #[test]
    fn burst_adds_records_and_load_but_leaves_the_lasting_rate() {
        let scenario = parse(&format!("{{ {STEP}, rate_per_s = 200, duration = '10s' }}")).unwrap();
        assert_eq!([1, 2].map(|client| scenario.records_at_rates(client, 20)), [2_400.0, 600.0]);
        assert_eq!((scenario.lasting_rate(1), scenario.time_at_lasting_rates().as_secs()), (None, 30));
        assert!(scenario.has_heavy_load() && !parse("").unwrap().has_heavy_load());
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
    }

    #[test]
    fn rate_lasts_when_its_step_has_no_end_or_stops_the_producer() {
        let stop = "{ at = '5s', fault = 'client-stop', node = 'producer 2' }";
        let scenario = parse(&format!("{{ {STEP}, rate_per_s = 50 }}, {stop}")).unwrap();
        assert_eq!([1, 2].map(|client| scenario.lasting_rate(client)), [Some(50), Some(0)]);
        assert_eq!(scenario.time_at_lasting_rates().as_secs(), 20);
    }

    #[test]
    fn mistake_in_change_of_rate_says_what_to_write() {
        for (keys, expected) in [
            (STEP.to_owned(), "write rate_per_s = 200"),
            (format!("{STEP}, rate = 200"), "write 'rate_per_s'"),
            (format!("{STEP}, rate_per_s = 100001, duration = '1s'"), "from 0 to 100000"),
            (format!("{STEP}, rate_per_s = 100000"), "the replicas would store"),
            ("at = '1s', fault = 'client-rate', rate_per_s = 5".into(), "needs a target"),
            ("at = '1s', fault = 'client-rate', rate_per_s = 5, node = 'consumer 1'".into(), "only the rate of"),
            ("at = '1s', fault = 'client-pause', rate_per_s = 5".into(), "write fault = \"client-rate\""),
        ] {
            let error = parse(&format!("{{ {keys} }}")).unwrap_err();
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }
}
