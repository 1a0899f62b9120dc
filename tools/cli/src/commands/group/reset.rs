//! `gregor group reset-offsets`: resets the offsets of a consumer group or a share group.

use crate::{
    output::{self, CliError, OutputFormat},
    session::{Access, Dependency, Session},
};
use administration::consumer_groups::{
    ConsumerGroupService, GroupKind, PartitionReset, ResetScope, ResetTarget, TopicScope, other_groups_in_plan,
    parse_plan,
};
use protocol::ids::{Offset, WallMillis};
use serde_json::Value;
use std::path::PathBuf;

/// Reset a group's offsets; prints the plan, and applies it only with --execute
///
/// The group must have no active members, because they would overwrite the new offsets. A group that does not exist is
/// created, so that its first members start at the given offsets. An offset outside the log is clamped to the log start
/// or log end offset, and a time later than every record resolves to the log end offset. The REMARK column shows these
/// adjustments.
///
/// For a share group, this sets the start offsets. Every record from there on is delivered again, even an accepted one.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor group reset-offsets billing --all-topics --to-earliest\n  gregor group reset-offsets billing --topic orders:0,1 --shift-by -100 --execute\n  gregor group reset-offsets billing --topic orders --to-time 2026-11-29T08:30:00.000 --execute\n  gregor group reset-offsets billing --from-file offsets.csv --execute"
)]
pub struct ResetOffsetsArgs {
    /// Group ID
    group: String,
    #[command(flatten)]
    scope: ResetScopeArgs,
    #[command(flatten)]
    target: ResetTargetArgs,
    /// Create a share group instead of a consumer group, if the group does not exist
    #[arg(long)]
    share: bool,
    /// Apply the new offsets
    #[arg(long)]
    pub(super) execute: bool,
}

#[derive(clap::Args)]
#[group(multiple = false)]
struct ResetScopeArgs {
    /// Topic, optionally with a list of partitions; can be repeated
    #[arg(long = "topic", value_name = "TOPIC[:PARTITION,..]", value_parser = TopicScope::parse)]
    topics: Vec<TopicScope>,
    /// Reset every partition for which the group has a committed offset
    #[arg(long)]
    all_topics: bool,
}

#[derive(clap::Args)]
#[group(required = true, multiple = false)]
struct ResetTargetArgs {
    /// Reset to the earliest offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long)]
    to_latest: bool,
    /// Reset every partition to this offset
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Shift the committed offsets by this number; a negative number moves them back
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the first record at or after this time: 2026-11-29T08:30 (UTC unless it ends in an offset such as
    /// +01:00), or an age such as 10m
    #[arg(long, value_name = "TIME", value_parser = administration::times::parse)]
    #[arg(visible_aliases = ["to-datetime", "by-duration"])]
    to_time: Option<WallMillis>,
    /// Commit the current offsets again, which extends their retention; partitions without one get the latest offset
    #[arg(long)]
    to_current: bool,
    /// Reset to the offsets in a CSV file with TOPIC,PARTITION,OFFSET lines, as written by kafka-consumer-groups
    /// --export
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topics", "all_topics"])]
    from_file: Option<PathBuf>,
}

impl ResetTargetArgs {
    fn resolve(self, group: &str) -> Result<ResetTarget, CliError> {
        let ResetTargetArgs { to_latest, to_offset, shift_by, to_time, to_current, from_file, .. } = self;
        if let Some(file) = from_file {
            let text = crate::properties::read_text(&file)?;
            let plan =
                parse_plan(&text, group).map_err(|error| CliError::usage(format!("{}: {error}", file.display())))?;
            if plan.is_empty() {
                return Err(CliError::usage(format!("{}: no offsets found for group {group}", file.display())));
            }
            for other in other_groups_in_plan(&text, group) {
                eprintln!("{}: skipped the rows of group {other}", file.display());
            }
            return Ok(ResetTarget::Plan(plan));
        }
        Ok(match (to_offset, shift_by, to_time) {
            (Some(offset), ..) => ResetTarget::Offset(Offset(offset)),
            (_, Some(by), _) => ResetTarget::Shift(by),
            (.., Some(at)) => ResetTarget::Time(at),
            _ if to_latest => ResetTarget::Latest,
            _ if to_current => ResetTarget::Current,
            // The argument group requires one option, and only `--to-earliest` remains.
            _ => ResetTarget::Earliest,
        })
    }
}

impl ResetOffsetsArgs {
    /// Returns the part of the cluster that the command needs.
    pub fn dependency(&self) -> Dependency {
        Dependency::Groups(vec![self.group.clone()], if self.execute { Access::Change } else { Access::Read })
    }

    /// Prints the reset plan, and with `--execute` commits it first.
    pub async fn run(
        self,
        session: &Session,
        groups: &ConsumerGroupService,
        format: OutputFormat,
    ) -> Result<(), CliError> {
        let target = self.target.resolve(&self.group)?;
        let scope = match (&target, self.scope.all_topics, self.scope.topics) {
            (ResetTarget::Plan(_), ..) => ResetScope::Plan,
            (_, true, _) => ResetScope::Committed,
            (_, false, topics) if !topics.is_empty() => ResetScope::Topics(topics),
            _ => {
                return Err(CliError::usage(
                    "no topics selected: specify --topic TOPIC[:PARTITION,..] or --all-topics",
                ));
            }
        };
        if let ResetScope::Topics(topics) = &scope {
            for topic in topics {
                session.require_topic(&topic.topic, None).await?;
            }
        }
        let kind = groups.check_empty(&self.group, self.share.then_some(GroupKind::Share)).await?;
        let plan = groups.plan(&self.group, kind, &scope, &target).await?;
        if self.execute {
            groups.commit_plan(&self.group, kind, &plan).await?;
        }
        let rows: Vec<Vec<Value>> = plan.iter().map(|reset| row(&self.group, reset)).collect();
        output::print_rows(format, &["GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "NEW-OFFSET", "REMARK"], &rows)?;
        if !self.execute {
            output::advise_execute();
        }
        Ok(())
    }
}

fn row(group: &str, reset: &PartitionReset) -> Vec<Value> {
    let remark = reset.adjustment.map(|adjustment| adjustment.to_string());
    vec![
        group.into(),
        (&*reset.partition.topic).into(),
        reset.partition.partition.0.into(),
        reset.current.map(|offset| offset.0).into(),
        reset.new_offset.0.into(),
        remark.into(),
    ]
}
