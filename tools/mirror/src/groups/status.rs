//! Pure. Where a group stands in its move, in the words of the copier's note.
//!
//! An operator moves the consumers on the word "ready", so it needs every offset of the group in a selected topic.

use super::{GroupPlan, SourceGroup};
use crate::MirrorPurpose;

/// What the copier says about a group.
pub(super) struct GroupStatus {
    /// What follows the group's name. It has no offsets, because each change gets a note.
    pub summary: String,
    /// A partition in which the group's offsets differ.
    difference: Option<String>,
}

impl GroupStatus {
    /// Returns the status after the target has taken the plan's commits, unless it is not known yet.
    pub fn after_commit(group: &SourceGroup, plan: &GroupPlan, purpose: MirrorPurpose) -> Option<Self> {
        if let Some(ahead) = Self::ahead(group, plan) {
            return Some(ahead);
        }
        let summary = match purpose {
            MirrorPurpose::ContinuousCopy => readiness(group, plan)?,
            MirrorPurpose::OneTimeCopy | MirrorPurpose::Promotion => outcome(group),
        };
        Some(Self { summary, difference: None })
    }

    /// Returns the status after the target has refused the commits, because the group has members there.
    pub fn in_use(group: &SourceGroup, plan: &GroupPlan) -> Self {
        Self::ahead(group, plan).unwrap_or_else(|| Self {
            summary: "has members in the target, and keeps its offsets there".to_owned(),
            difference: plan.behind.as_ref().map(ToString::to_string),
        })
    }

    fn ahead(group: &SourceGroup, plan: &GroupPlan) -> Option<Self> {
        let difference = plan.ahead.as_ref()?;
        let summary = if group.has_members {
            "is ahead in the target although it has members in the source, and would skip records if it moved now"
        } else {
            "is ahead in the target, which is expected if it has moved, and keeps its offsets there"
        };
        Some(Self { summary: summary.to_owned(), difference: Some(difference.to_string()) })
    }

    pub fn describe(&self, group: &str) -> String {
        match &self.difference {
            Some(difference) => format!("the group {group} {}: it is {difference}", self.summary),
            None => format!("the group {group} {}", self.summary),
        }
    }
}

fn readiness(group: &SourceGroup, plan: &GroupPlan) -> Option<String> {
    let causes = causes_to_wait(group, plan);
    if !causes.is_empty() {
        return Some(format!("is not ready to move: {}", causes.join("; ")));
    }
    if plan.is_incomplete {
        return None;
    }

    let copied = if plan.skipping.is_some() { "copied, or raised to the start of their mirror" } else { "copied" };
    if group.other_topics.is_empty() {
        return Some(format!("is ready to move: it has no members in the source, and its offsets are {copied}"));
    }
    let others = group.other_topics.join(", ");
    Some(format!(
        "is ready to move, except for {others}, which this command does not copy: it has no members in the source, and \
         its other offsets are {copied}"
    ))
}

fn causes_to_wait(group: &SourceGroup, plan: &GroupPlan) -> Vec<String> {
    let mut causes = Vec::new();
    if group.has_members {
        causes.push("it has members in the source".to_owned());
    }
    for topic in &group.waiting_topics {
        causes.push(format!("it has offsets in {topic}, which is not being copied"));
    }
    for pattern in &group.unmatched_patterns {
        causes.push(format!("it may have offsets in '{pattern}', which matches no topic that the copier can see"));
    }
    if let Some(name) = &group.stopped {
        causes.push(format!("the copy of {name} has stopped"));
    }
    if group.may_be_committing {
        causes.push("its offsets in the source have yet to stay the same for ten seconds".to_owned());
    }
    // Running consumers pass the copy all the time, and each change would get a note.
    if let Some(name) = plan.past_end.as_ref().filter(|_| !group.has_members && !group.may_be_committing) {
        causes.push(format!("it has read records that {} does not have yet", name.topic));
    }
    causes
}

/// Returns the summary for a command that copies the offsets for the last time.
fn outcome(group: &SourceGroup) -> String {
    let waiting = group.waiting_topics.join(", ");
    if waiting.is_empty() {
        "has its offsets in the target now".to_owned()
    } else {
        format!("lacks its offsets of {waiting} in the target")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::OffsetDifference;
    use client::PartitionName;
    use protocol::ids::{Offset, PartitionIndex};

    fn orders() -> PartitionName {
        PartitionName::new("orders", PartitionIndex(0))
    }

    fn line(group: &SourceGroup, plan: &GroupPlan) -> Option<String> {
        GroupStatus::after_commit(group, plan, MirrorPurpose::ContinuousCopy).map(|status| status.describe("ship"))
    }

    #[test]
    fn group_that_is_not_ready_gets_its_actual_causes() {
        let idle = SourceGroup::default;
        let put_off = || GroupPlan { is_incomplete: true, ..GroupPlan::default() };
        let past_end = || GroupPlan { past_end: Some(orders()), ..GroupPlan::default() };
        for (group, plan, causes) in [
            (SourceGroup { has_members: true, ..idle() }, past_end(), "it has members in the source"),
            (
                SourceGroup { may_be_committing: true, ..idle() },
                GroupPlan::default(),
                "its offsets in the source have yet to stay the same for ten seconds",
            ),
            (idle(), past_end(), "it has read records that orders does not have yet"),
            (SourceGroup { stopped: Some(orders()), ..idle() }, put_off(), "the copy of orders-0 has stopped"),
            (
                SourceGroup { waiting_topics: vec!["a2".to_owned()], ..idle() },
                GroupPlan::default(),
                "it has offsets in a2, which is not being copied",
            ),
            (
                SourceGroup { has_members: true, unmatched_patterns: vec!["a2".to_owned()], ..idle() },
                GroupPlan::default(),
                "it has members in the source; it may have offsets in 'a2', which matches no topic that the \
                 copier can see",
            ),
        ] {
            assert_eq!(line(&group, &plan), Some(format!("the group ship is not ready to move: {causes}")));
        }
    }

    #[test]
    fn group_gets_no_note_while_partition_is_put_off() {
        assert_eq!(line(&SourceGroup::default(), &GroupPlan { is_incomplete: true, ..GroupPlan::default() }), None);
    }

    #[test]
    fn ready_line_names_topics_that_are_not_selected() {
        let mut group = SourceGroup::default();
        assert!(line(&group, &GroupPlan::default()).unwrap().contains("is ready to move: "));
        group.other_topics.push("b".to_owned());
        assert!(line(&group, &GroupPlan::default()).unwrap().contains("is ready to move, except for b, "));
    }

    #[test]
    fn ready_line_says_that_offsets_are_raised_only_if_one_is() {
        let group = SourceGroup::default();
        let raised = GroupPlan { skipping: Some(orders()), ..GroupPlan::default() };
        assert!(line(&group, &raised).unwrap().ends_with("or raised to the start of their mirror"));
        assert!(line(&group, &GroupPlan::default()).unwrap().ends_with("its offsets are copied"));
    }

    #[test]
    fn lead_in_target_is_expected_only_without_members_in_source() {
        let ahead = OffsetDifference { name: orders(), in_target: Offset(9), in_source: Some(Offset(5)) };
        let plan = GroupPlan { ahead: Some(ahead), ..GroupPlan::default() };
        for has_members in [false, true] {
            let line = line(&SourceGroup { has_members, ..SourceGroup::default() }, &plan).unwrap();
            assert_eq!(line.contains("is expected"), !has_members, "{line}");
            assert_eq!(line.contains("would skip records"), has_members, "{line}");
        }
    }

    #[test]
    fn one_time_copy_names_topic_whose_offsets_it_has_left_out() {
        let group = SourceGroup { waiting_topics: vec!["a2".to_owned()], ..SourceGroup::default() };
        let status = GroupStatus::after_commit(&group, &GroupPlan::default(), MirrorPurpose::OneTimeCopy).unwrap();
        assert_eq!(status.describe("ship"), "the group ship lacks its offsets of a2 in the target");
    }
}
