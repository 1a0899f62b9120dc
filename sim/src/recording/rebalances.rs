//! Pure. The rebalances of each group as its coordinator has decided them, for the report's picture of the group.

use crate::time::SimTime;
use collections::SortedMap;
use groups::decision::{Decision, GroupDecision, GroupMember};

/// One rebalance of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedRebalance {
    /// When it first started.
    pub from: SimTime,
    /// The generation or group epoch to which that start led.
    pub epoch: i32,
    /// When it ended, if a coordinator has reported that.
    pub to: Option<SimTime>,
    /// Why it started, and why it started again each time.
    pub reasons: Vec<String>,
    /// What ended its longest wait, as a clause that can follow "until".
    pub waited_until: Option<String>,
}

/// The rebalances of each group, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedRebalances(pub SortedMap<String, Vec<RecordedRebalance>>);

impl RecordedRebalances {
    /// Records a decision, if it starts or ends a rebalance.
    pub fn observe(&mut self, at: SimTime, decision: &GroupDecision, name: impl Fn(&GroupMember) -> String) {
        let all = self.0.entry(decision.group.to_string()).or_default();
        let open = all.last_mut().filter(|last| last.to.is_none());
        match (&decision.what, open) {
            (Decision::RebalanceStarted { reason, .. }, Some(open)) => open.reasons.push(reason.text(&name)),
            (Decision::RebalanceStarted { reason, epoch }, None) => {
                all.push(RecordedRebalance {
                    from: at,
                    epoch: *epoch,
                    to: None,
                    reasons: vec![reason.text(&name)],
                    waited_until: None,
                });
            }
            (Decision::RebalanceEnded { wait, .. }, Some(open)) => {
                open.to = Some(at);
                open.waited_until = (!wait.took.is_zero()).then(|| wait.ended_by.text(&name));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use groups::{
        decision::{RebalanceReason, Wait, WaitEnd},
        shard::GroupType,
    };
    use std::time::Duration;

    #[test]
    fn second_start_belongs_to_the_rebalance_that_has_not_ended() {
        let start = |reason| Decision::RebalanceStarted { epoch: 2, reason };
        let wait = Wait { took: Duration::ZERO, ended_by: WaitEnd::Nothing };
        let end = Decision::RebalanceEnded { epoch: 2, members: 0, took: Duration::ZERO, wait };
        let decisions = [
            start(RebalanceReason::TopicsChanged),
            start(RebalanceReason::Migrated),
            end,
            start(RebalanceReason::Migrated),
        ];

        let mut recorded = RecordedRebalances::default();
        for (at, what) in (1..).map(SimTime::from_nanos).zip(decisions) {
            let decision = GroupDecision { group: "g".into(), group_type: GroupType::Classic, what };
            recorded.observe(at, &decision, GroupMember::to_string);
        }

        let shape = |one: &RecordedRebalance| (one.from.as_nanos(), one.to.map(SimTime::as_nanos), one.reasons.len());
        assert_eq!(Vec::from_iter(recorded.0["g"].iter().map(shape)), [(1, Some(3), 2), (4, None, 1)]);
    }
}
