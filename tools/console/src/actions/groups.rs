//! The actions on a group: a reset of its offsets, whose plan is its preview, and its deletion.

use super::{Action, ActionForm, ActionKind, ActionOutcome, TIMEOUT, admin};
use crate::{
    Console,
    pages::{
        format::{self, counted, number},
        widgets::{self, field, table},
    },
    parameters::Parameters,
    shell,
    snapshot::ClusterSnapshot,
};
use administration::{
    changes::{ChangeFailure, explain},
    consumer_groups::{
        ConsumerGroupService, GroupKind, PartitionReset, ResetError, ResetScope, ResetTarget, TopicScope,
    },
    times,
};
use client::{ErrorCode, Offset, PartitionIndex};
use collections::SortedSet;
use futures_util::future::BoxFuture;
use maud::{Html, html};
use runtime::time;

/// The most partitions that a preview lists.
const ROWS_MAX: usize = 100;

pub(super) static KINDS: [ActionKind; 2] = [
    ActionKind { name: "reset-offsets", form: reset_form, parse: parse_reset },
    ActionKind { name: "delete-group", form: delete_form, parse: parse_delete },
];

struct Reset {
    group: String,
    /// `None` is every topic with a committed offset.
    topic: Option<TopicScope>,
    target: ResetTarget,
    /// The target as an option of the command.
    option: String,
}

fn reset_form(console: &Console, _: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let groups = console.monitor.groups();
    let name = given.text("group");
    let group = groups.groups.get(name).ok_or_else(|| format!("the group '{name}' does not exist"))?;
    let topics: SortedSet<&str> = group.partitions.iter().map(|row| &*row.partition.topic).collect();
    let body = html! {
        p { "The members of " b { (name) } " will skip records, or process them again." }
        @if group.is_share_group() {
            p { "Every record from the new start offset on is delivered again, even one that was accepted." }
        }
        div.pair {
            (field("Topic", html! {
                select name="topic" { option value="" { "All topics" } @for topic in topics { option { (topic) } } }
            }))
            (field("Move to", html! {
                select name="to" {
                    option value="earliest" { "The oldest record" }
                    option value="latest" { "The end" }
                    option value="offset" { "An offset" }
                    option value="shift" { "Forward or back by" }
                    option value="time" { "A time" }
                }
            }))
        }
        (field("Partition of that topic", html! { input name="partition" type="number" min="0" placeholder="All"; }))
        div data-when="to=offset" { (field("Offset", html! { input name="offset" type="number" value="0"; })) }
        div data-when="to=shift" {
            (field("Records; negative to go back", html! { input name="shift" type="number" value="-10"; }))
        }
        div data-when="to=time" {
            (field("Time in UTC, or an age", html! { input name="time" value="10m" spellcheck="false"; }))
        }
    };
    Ok(ActionForm::new("Reset offsets?", "Reset offsets", body).destructive())
}

fn parse_reset(_: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    let number = |name: &str| given.number::<i64>(name)?.ok_or_else(|| format!("write the {name}"));
    let (target, option) = match given.text("to") {
        "earliest" => (ResetTarget::Earliest, "--to-earliest".to_owned()),
        "latest" => (ResetTarget::Latest, "--to-latest".to_owned()),
        "offset" => {
            number("offset").map(|offset| (ResetTarget::Offset(Offset(offset)), format!("--to-offset={offset}")))?
        }
        "shift" => number("shift").map(|shift| (ResetTarget::Shift(shift), format!("--shift-by={shift}")))?,
        "time" => {
            let at = times::parse(given.text("time"))?;
            (ResetTarget::Time(at), format!("--to-time={}", time::format_wall(at.0)))
        }
        other => return Err(format!("invalid target '{other}': write earliest, latest, offset, shift or time")),
    };
    let partitions = SortedSet::from_iter(given.number::<i32>("partition")?.map(PartitionIndex));
    if !partitions.is_empty() && !given.has("topic") {
        return Err("choose the topic of the partition".to_owned());
    }
    let topic = given.has("topic").then(|| TopicScope { topic: given.text("topic").to_owned(), partitions });
    Ok(Box::new(Reset { group: given.text("group").to_owned(), topic, target, option }))
}

impl Reset {
    async fn plan(&self, service: &ConsumerGroupService) -> Result<(GroupKind, Vec<PartitionReset>), ResetError> {
        let only = |topic: TopicScope| ResetScope::Topics(vec![topic]);
        let kind = Box::pin(service.check_empty(&self.group, None)).await?;
        let scope = self.topic.clone().map_or(ResetScope::Committed, only);
        Ok((kind, Box::pin(service.plan(&self.group, kind, &scope, &self.target)).await?))
    }
}

/// Leaves out the advice for the command line.
fn describe(error: ResetError) -> String {
    match error {
        ResetError::HasMembers { .. } => {
            "the group has members, which would overwrite the new offsets: stop them first".into()
        }
        ResetError::NoCommittedOffsets(_) => "the group has no committed offsets".into(),
        ResetError::Client(error) => explain(&error),
        other => other.to_string(),
    }
}

impl Action for Reset {
    fn command(&self, console: &Console) -> String {
        let scope = self.topic.as_ref().map_or("--all-topics".to_owned(), |TopicScope { topic, partitions }| {
            format!("--topic={topic}{}", partitions.first().map(|index| format!(":{index}")).unwrap_or_default())
        });
        let options = [&*scope, &*self.option, "--execute"];
        shell::command("group reset-offsets", &self.group, &options, &console.options.command_arguments)
    }

    fn preview<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<Html, String>> {
        Box::pin(async {
            let service = ConsumerGroupService::new(console.monitor.client_options(), TIMEOUT);
            let (kind, plan) = self.plan(&service).await.map_err(describe)?;
            let headings = html! { th { "Partition" } th.number { "Now" } th.number { "After" } th { "Effect" } };
            Ok(html! {
                (table("Planned offsets", headings, html! {
                    @for reset in plan.iter().take(ROWS_MAX) { (row(kind, reset)) }
                }))
                (widgets::omitted(plan.len(), ROWS_MAX, "partition"))
            })
        })
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async {
            let service = ConsumerGroupService::new(console.monitor.client_options(), TIMEOUT);
            let (kind, plan) = self.plan(&service).await.map_err(describe)?;
            Box::pin(service.commit_plan(&self.group, kind, &plan)).await.map_err(|error| match error {
                ResetError::CommitFailed { failure, .. } => failure,
                refusal => describe(refusal).into(),
            })?;
            Ok(format!("Reset the offsets in {}.", counted(plan.len(), "partition")).into())
        })
    }
}

fn row(kind: GroupKind, reset: &PartitionReset) -> Html {
    html! {
        tr {
            td.name { (reset.partition) }
            td.number { (format::known(reset.current.map(|offset| number(offset.0)))) }
            td.number { (number(reset.new_offset.0)) }
            td {
                @match reset.current.map(|current| reset.new_offset.0.saturating_sub(current.0)) {
                    None => "first offset",
                    Some(0) if kind == GroupKind::Share => "same start",
                    Some(0) => "no change",
                    Some(skipped @ 1..) => { "skips " (number(skipped)) },
                    Some(repeated) => { "repeats " (number(repeated.saturating_neg())) },
                }
                @if let Some(adjustment) = reset.adjustment { small { (adjustment) } }
            }
        }
    }
}

struct Delete(String);

fn delete_form(console: &Console, _: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let groups = console.monitor.groups();
    let name = given.text("group");
    let group = groups.groups.get(name).ok_or_else(|| format!("the group '{name}' does not exist"))?;
    let offsets = group.partitions.iter().filter(|row| row.offset().is_some()).count();
    let members = group.description.as_ref().map_or(0, |described| described.members.len());
    let reset_key = if group.is_share_group() { "share.auto.offset.reset" } else { "auto.offset.reset" };
    let body = html! {
        p {
            "This deletes " b { (name) } " with its offsets in " (counted(offsets, "partition"))
            ", and cannot be undone. Members that join it later start where " code { (reset_key) } " says."
        }
        @if members > 0 { div.notice.warning { "The group has " (counted(members, "member")) ", which must stop first." } }
    };
    Ok(ActionForm::new("Delete this group?", "Delete group", body).destructive())
}

fn parse_delete(_: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    Ok(Box::new(Delete(given.text("group").to_owned())))
}

impl Action for Delete {
    fn command(&self, console: &Console) -> String {
        shell::command("group delete", &self.0, &[], &console.options.command_arguments)
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async {
            let results = admin(console).delete_groups(&SortedSet::from([self.0.clone()])).await;
            if let Some(error) = results.into_values().find_map(Result::err) {
                return Err(match error.code() {
                    Some(ErrorCode::NonEmptyGroup) => ChangeFailure::not_done("the group has members: stop them first"),
                    Some(ErrorCode::GroupIdNotFound) => ChangeFailure::not_done("the group no longer exists"),
                    _ => error.into(),
                });
            }
            Ok(ActionOutcome { message: format!("Deleted the group {}.", self.0), location: Some("/groups".into()) })
        })
    }
}
