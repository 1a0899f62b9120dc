//! `gregor group reset-offsets`: puts a group where it is to go on.

use crate::{
    consumer_groups::{
        ConsumerGroupService, OffsetAdjustment, PartitionReset, ResetScope, ResetTarget, TopicScope, iso8601,
        parse_plan,
    },
    output::{self, CliError, OutputFormat},
};
use protocol::ids::{Offset, WallMillis};
use runtime::time;
use serde_json::Value;
use std::path::PathBuf;

/// Puts a group where it is to go on: shows what that would come to, and with --execute does it
///
/// Only while the group has no members: they would commit over it. A group that is not there yet is made, so that its first
/// members begin where you say. An offset before the first record, or beyond the last, becomes the nearest one in the log; a
/// time that no record reaches becomes the end of the log; the table says where that is so.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor group reset-offsets billing --all-topics --to-earliest\n  gregor group reset-offsets billing --topic orders:0,1 --shift-by -100 --execute\n  gregor group reset-offsets billing --topic orders --to-datetime 2026-11-29T08:30:00.000 --execute\n  gregor group reset-offsets billing --from-file offsets.csv --execute"
)]
pub struct ResetOffsetsArgs {
    /// The group
    group: String,
    #[command(flatten)]
    whose: ResetScopeArgs,
    #[command(flatten)]
    where_to: ResetTargetArgs,
    /// Shows what would be done, and does nothing: so it is without --execute, too
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Does it
    #[arg(long)]
    execute: bool,
}

#[derive(clap::Args)]
#[group(multiple = false)]
struct ResetScopeArgs {
    /// A topic, or some of its partitions; may stand more than once
    #[arg(long = "topic", value_name = "TOPIC[:PARTITION,..]", value_parser = TopicScope::parse)]
    topics: Vec<TopicScope>,
    /// Every partition of which the group has committed something
    #[arg(long)]
    all_topics: bool,
}

#[derive(clap::Args)]
#[group(required = true, multiple = false)]
struct ResetTargetArgs {
    /// At the first record that is left
    #[arg(long)]
    to_earliest: bool,
    /// Behind the last record
    #[arg(long)]
    to_latest: bool,
    /// At this offset of each partition
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// So many offsets further on, or back if below zero
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// At the first record of this time or later: 2026-11-29T08:30:00.000, UTC unless it ends in an offset as +01:00
    #[arg(long, value_name = "TIME", value_parser = iso8601::time)]
    to_datetime: Option<WallMillis>,
    /// At the first record that is not older than this: P1D, PT2H30M, PT45S
    #[arg(long, value_name = "DURATION", value_parser = iso8601::duration_ms)]
    by_duration: Option<i64>,
    /// Where it is: the offsets are kept for longer, and partitions without one get the end of their log
    #[arg(long)]
    to_current: bool,
    /// At the offsets in a file: TOPIC,PARTITION,OFFSET a line, as kafka-consumer-groups --export writes them
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topics", "all_topics"])]
    from_file: Option<PathBuf>,
}

impl ResetTargetArgs {
    fn target(self, group: &str) -> Result<ResetTarget, CliError> {
        let ResetTargetArgs { to_latest, to_offset, shift_by, to_datetime, by_duration, to_current, from_file, .. } =
            self;
        if let Some(file) = from_file {
            let text = crate::properties::read_text(&file)?;
            let plan =
                parse_plan(&text, group).map_err(|error| CliError::usage(format!("{}: {error}", file.display())))?;
            if plan.is_empty() {
                return Err(CliError::usage(format!("{}: it says nothing of group {group}", file.display())));
            }
            return Ok(ResetTarget::Plan(plan));
        }
        let ago = |ms: i64| WallMillis(time::wall_now().saturating_sub(ms).max(0));
        Ok(match (to_offset, shift_by, to_datetime.or(by_duration.map(ago))) {
            (Some(offset), ..) => ResetTarget::Offset(Offset(offset)),
            (_, Some(by), _) => ResetTarget::Shift(by),
            (.., Some(at)) => ResetTarget::Time(at),
            _ if to_latest => ResetTarget::Latest,
            _ if to_current => ResetTarget::Current,
            // One of them is there.
            _ => ResetTarget::Earliest,
        })
    }
}

impl ResetOffsetsArgs {
    /// Runs the command.
    pub async fn run(self, groups: &ConsumerGroupService, format: OutputFormat) -> Result<(), CliError> {
        let target = self.where_to.target(&self.group)?;
        let scope = match (&target, self.whose.all_topics, self.whose.topics) {
            (ResetTarget::Plan(_), ..) => ResetScope::Plan,
            (_, true, _) => ResetScope::Committed,
            (_, false, topics) if !topics.is_empty() => ResetScope::Topics(topics),
            _ => return Err(CliError::usage("which topics? write --topic TOPIC[:PARTITION,..] or --all-topics")),
        };
        groups.check_empty(&self.group).await?;
        let plan = groups.plan(&self.group, &scope, &target).await?;
        if self.execute {
            groups.commit_plan(&self.group, &plan).await?;
        }
        let rows: Vec<Vec<Value>> = plan.iter().map(|reset| row(&self.group, reset)).collect();
        output::print_values(
            format,
            &["GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "NEW-OFFSET", "REMARK"],
            &rows,
        )?;
        if !self.execute {
            eprintln!("nothing was changed: this is what --execute would do");
        }
        Ok(())
    }
}

fn row(group: &str, reset: &PartitionReset) -> Vec<Value> {
    let remark = reset.adjustment.map(|correction| match correction {
        OffsetAdjustment::AboveEnd { requested } => format!("{requested} is beyond the end of the log"),
        OffsetAdjustment::BelowStart { requested } => format!("{requested} is before the first record"),
        OffsetAdjustment::NoRecordAfterTime => "no record is that late: the end of the log".to_owned(),
        OffsetAdjustment::NoCommittedOffset => "nothing was committed: the end of the log".to_owned(),
    });
    vec![
        group.into(),
        (&*reset.partition.topic).into(),
        reset.partition.partition.0.into(),
        reset.current.map(|offset| offset.0).into(),
        reset.new_offset.0.into(),
        remark.into(),
    ]
}
