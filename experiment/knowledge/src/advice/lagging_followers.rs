//! Pure. The scenario that shows what a leader's crash loses without `acks=all`.
//!
//! A simulated follower has a record about a millisecond after its leader, so a crash hardly ever finds it behind. Under
//! load, a real one often is. The added step delays the followers' fetches in the last moment before the crash.

use scenario::{NodeSelector, Scenario, TimeSpan, TimelineStep, fault::FaultKind};
use serde::{Deserialize, Serialize};

/// The id of the open question of a run in which such a crash has lost nothing.
pub const UNREPLICATED_RECORDS: &str = "unreplicated-records";

/// The lags from which one is chosen, in milliseconds. None is long enough for a follower to leave the ISR.
const LAGS_MS: [u64; 3] = [200, 500, 1_000];

/// A crash of leaders that had acknowledged writes without waiting for their followers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderCrash {
    /// The fault.
    pub fault: FaultKind,
    /// Its time, in milliseconds since the start of the timeline.
    pub at_ms: u64,
    /// The leaders that it has struck.
    pub leaders: Vec<i32>,
    /// How long before it they had acknowledged their last batch but one, in milliseconds, if they had.
    pub last_but_one_batch_ms: Option<u64>,
}

impl LeaderCrash {
    /// Returns by how many milliseconds the followers are to lag: as little as covers two batches, because a fetch that
    /// already waits at the leader still gets the first.
    pub fn lag_ms(&self) -> u64 {
        let [.., longest] = LAGS_MS;
        let covers = |lag_ms: &u64| self.last_but_one_batch_ms.is_some_and(|age_ms| age_ms < *lag_ms);
        LAGS_MS.into_iter().find(covers).unwrap_or(longest).min(self.at_ms)
    }

    /// Returns the scenario with followers that lag until this crash, unless it has no time for that.
    pub fn with_lagging_followers(&self, scenario: &Scenario) -> Option<Scenario> {
        let mut changed = scenario.clone();
        self.fix_time(&mut changed.timeline);

        let followers = Vec::from_iter((1..=scenario.cluster.brokers).filter(|id| !self.leaders.contains(id)));
        let lag = TimeSpan::millis(self.lag_ms());
        changed.timeline.push(TimelineStep {
            at: Some(TimeSpan::millis(self.at_ms - self.lag_ms())),
            fault: Some(FaultKind::SlowLink),
            node: Some(if followers.is_empty() { NodeSelector::Brokers } else { NodeSelector::Ids(followers) }),
            other: Some(NodeSelector::Ids(self.leaders.clone())),
            delay: Some(lag),
            duration: Some(lag),
            // One of these brokers may be down.
            optional: true,
            ..TimelineStep::default()
        });
        changed.check().is_ok().then_some(changed)
    }

    /// Gives the step of the crash its time instead of its condition, which may hold only once the followers have caught
    /// up again. It does so only if no other step can have been the crash.
    fn fix_time(&self, timeline: &mut [TimelineStep]) {
        let mut crashes = timeline.iter_mut().filter(|step| step.fault == Some(self.fault));
        let (Some(step), None) = (crashes.next(), crashes.next()) else { return };
        if step.when.is_none() || step.every.is_some() {
            return;
        }

        step.when = None;
        step.after = None;
        step.at = Some(TimeSpan::millis(self.at_ms));
        step.node.get_or_insert_with(|| NodeSelector::Ids(self.leaders.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crash(at_ms: u64, last_but_one_batch_ms: Option<u64>) -> LeaderCrash {
        LeaderCrash { fault: FaultKind::Kill, at_ms, leaders: vec![2], last_but_one_batch_ms }
    }

    #[test]
    fn lag_is_the_shortest_that_covers_two_batches() {
        let lags = [Some(60), Some(300), Some(4_000), None].map(|age_ms| crash(5_000, age_ms).lag_ms());
        assert_eq!(lags, [200, 500, 1_000, 1_000]);
        assert_eq!(crash(150, None).lag_ms(), 150);
    }

    #[test]
    fn followers_lag_until_a_crash_that_no_longer_waits_for_its_condition() {
        let file = "title = 't'\nduration = '9s'\ntopic = [{ name = 'a' }]\nworkload = [{ kind = 'produce', topic = 'a' }]\n\
                    timeline = [{ when = 'high_watermark(a-0) >= 9', fault = 'kill', node = 'leader of a-0' }]";
        let scenario = Scenario::parse(file).unwrap();
        let changed = crash(5_000, Some(60)).with_lagging_followers(&scenario).unwrap();

        let [kill, lag] = &changed.timeline[..] else { panic!("{:?}", changed.timeline) };
        assert_eq!((kill.at, &kill.when), (Some(TimeSpan::millis(5_000)), &None));
        assert_eq!((lag.first_end(), &lag.node), (kill.at, &Some(NodeSelector::Ids(vec![1, 3]))));
        assert_eq!(crash(0, None).with_lagging_followers(&scenario), None);
    }
}
