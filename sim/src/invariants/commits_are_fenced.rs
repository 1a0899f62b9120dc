//! Pure. No. 55: no commit of an older generation, or of an older epoch of the member, is accepted once a newer one is committed
//! (`ClassicGroup.validateOffsetCommit`, `ConsumerGroup.validateOffsetCommit`).

use super::Invariant;
use crate::{
    event::{Member, MemberDid, MemberEvent},
    ledger::Ledger,
    observed::{Fact, Kinds, Observed},
};
use groups::record::Record;
use std::collections::BTreeMap;

/// The epoch of whoever is no member any more: later than any that it commits in.
const GONE: i32 = i32::MAX;

/// See the module.
#[derive(Default)]
pub struct CommitsAreFenced {
    /// The group's generation or the member's epoch when the commit was invoked, what the member thought that it is, and by which
    /// id its group knew it.
    then: BTreeMap<(Member, u64), (i32, i32, String)>,
    /// The latest generation or epoch in which each member took partitions or invoked a commit: a commit may have waited until then.
    reached: BTreeMap<Member, i32>,
}

impl Invariant for CommitsAreFenced {
    fn name(&self) -> &'static str {
        "commits_are_fenced"
    }

    fn claim(&self) -> &'static str {
        "55: no commit of an older generation or member epoch is accepted"
    }

    fn judges(&self) -> Kinds {
        Kinds::MEMBER
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        let Fact::Member(MemberEvent { member, what }) = observed.fact else { return Ok(()) };
        match what {
            MemberDid::CommitInvoked { attempt, id, generation, .. } => {
                let classic = ledger.committed_generation(&member.group).map(|generation| generation.0);
                let epoch = || ledger.committed_member_epoch(&member.group, id).map(|epoch| epoch.0);
                let then = classic.or_else(epoch).unwrap_or(-1);
                self.then.insert((member.clone(), *attempt), (then, *generation, id.clone()));
                let reached = self.reached.entry(member.clone()).or_insert(*generation);
                *reached = (*reached).max(*generation);
            }
            MemberDid::CommitAcknowledged { attempt, generation } => {
                let Some((then, invoked_in, id)) = self.then.remove(&(member.clone(), *attempt)) else { return Ok(()) };
                let then = then.max(written_in(ledger, member, &id, *attempt).unwrap_or(then));
                // Who has learned meanwhile that it is no member was one in the generation in which it asked, or later.
                let reached = self.reached.get(member).copied().unwrap_or(-1);
                let sent_in = invoked_in.max(*generation).max(reached);
                if then == GONE {
                    return Err(format!(
                        "{member} committed in generation {sent_in}, after it had left or was thrown out"
                    ));
                }
                if sent_in < then {
                    return Err(format!("{member} committed in generation {sent_in}, and {then} was there before"));
                }
            }
            MemberDid::Took { generation, .. } => drop(self.reached.insert(member.clone(), *generation)),
            _ => {}
        }
        Ok(())
    }
}

/// The generation of the group, or the epoch of the member, that stands before its commit in the group's log.
fn written_in(ledger: &Ledger, who: &Member, id: &str, attempt: u64) -> Option<i32> {
    let (text, mut now, mut found) = (who.text(attempt), None, None);
    for (_, record) in ledger.groups.of(&who.group) {
        match record {
            Record::ClassicGroup { value, .. } => now = value.as_ref().map(|value| value.generation.0),
            Record::CurrentAssignment { member, value, .. } if **member == *id => {
                let epoch = value.as_ref().map(|value| value.member_epoch.0);
                // A static member that goes for a while keeps its record.
                now = Some(epoch.filter(|epoch| *epoch >= 0).unwrap_or(GONE));
            }
            Record::Offset { value: Some(value), .. } if *value.metadata == *text => found = now,
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::{
        super::stories::{Story, commit, generation, given, member},
        *,
    };

    fn commits(in_generation: i32, generation: i32) -> [MemberEvent; 2] {
        let (attempt, offsets) = (0, BTreeMap::new());
        let tell = |what| MemberEvent { member: member(1), what };
        let invoked = MemberDid::CommitInvoked { attempt, id: "a".into(), generation: in_generation, offsets };
        [tell(invoked), tell(MemberDid::CommitAcknowledged { attempt, generation })]
    }

    #[test]
    fn a_commit_of_an_older_generation_is_found() {
        let told = |before, after| {
            let story = Story::new(CommitsAreFenced::default()).cluster().groups(0, 1, vec![generation(4)]);
            let story = story.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
            commits(before, after).into_iter().fold(story, Story::member).verdict
        };
        assert!(told(4, 4).is_ok() && told(3, 5).is_ok() && told(4, -1).is_ok());
        assert!(told(3, 3).is_err() && told(3, -1).is_err());
    }

    #[test]
    fn a_commit_of_an_older_epoch_of_its_member_is_found() {
        let told = |epoch, whose: &str| {
            let story = Story::new(CommitsAreFenced::default()).cluster().groups(0, 1, vec![given(whose, 4, &[], &[])]);
            let story = story.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
            commits(epoch, epoch).into_iter().fold(story, Story::member).verdict
        };
        assert!(told(4, "a").is_ok() && told(3, "b").is_ok());
        assert!(told(3, "a").is_err());
    }

    #[test]
    fn a_queued_commit_may_be_sent_in_the_epoch_of_a_later_one() {
        let verdict = |generation| {
            let fixture = Story::new(CommitsAreFenced::default()).cluster().groups(0, 1, vec![given("a", 4, &[], &[])]);
            let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
            let [invoked, acknowledged] = commits(3, -1);
            let what = MemberDid::CommitInvoked { attempt: 1, id: "a".into(), generation, offsets: BTreeMap::new() };
            fixture.member(invoked).member(MemberEvent { member: member(1), what }).member(acknowledged).verdict
        };
        assert!(verdict(4).is_ok());
        assert!(verdict(3).is_err());
    }

    #[test]
    fn a_generation_that_came_while_the_commit_was_on_its_way_fences_nothing() {
        let [invoked, acknowledged] = commits(3, 3);
        let story = Story::new(CommitsAreFenced::default()).cluster().groups(0, 1, vec![generation(3)]);
        let story = story.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(invoked);
        let story = story.groups(1, 1, vec![generation(4)]).high_watermark(1, 1, 2, &[1, 2, 3], &[1, 2, 3]);
        assert!(story.member(acknowledged).verdict.is_ok());
    }

    #[test]
    fn a_commit_that_comes_after_the_next_generation_is_found() {
        let written = |is_late: bool| {
            let story = Story::new(CommitsAreFenced::default()).cluster().groups(0, 1, vec![generation(4)]);
            let [invoked, acknowledged] = commits(4, 4);
            let story = story.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(invoked);
            let (commit, next) = (commit(5, &member(1).text(0)), generation(5));
            let records = if is_late { vec![next, commit] } else { vec![commit, next] };
            story.groups(1, 1, records).member(acknowledged).verdict
        };
        assert!(written(false).is_ok());
        assert!(written(true).is_err());
    }

    #[test]
    fn a_commit_of_whoever_is_no_member_any_more_is_found() {
        let written = |is_late: bool| {
            let story = Story::new(CommitsAreFenced::default()).cluster().groups(0, 1, vec![given("a", 4, &[], &[])]);
            let [invoked, acknowledged] = commits(4, 4);
            let story = story.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]).member(invoked);
            let gone = Record::CurrentAssignment { group: "readers".into(), member: "a".into(), value: None };
            let commit = commit(5, &member(1).text(0));
            let records = if is_late { vec![gone, commit] } else { vec![commit, gone] };
            story.groups(1, 1, records).member(acknowledged).verdict
        };
        assert!(written(false).is_ok());
        assert!(written(true).is_err());
    }
}
