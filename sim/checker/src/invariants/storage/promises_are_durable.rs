//! Pure. When a node answers, or deletes something, on the strength of durable state, that state is durable at that instant.
//!
//! The simulated disk knows which bytes and which directory entries are synced. So a missing fsync fails the first run in
//! which a node relies on it, and no power loss has to follow. `sim/checker/audit.md` lists the promises, and what needs no sync.
//!
//! | File | Whose promises |
//! |---|---|
//! | [`raft`] | A controller's votes, acknowledgements and deletions |
//! | [`logs`] | Those that concern one log of a broker |
//! | [`journal`] | What the journal of its log directory adds to those |
//! | This one | Those that concern a whole disk, and every rename of a file |
//!
//! A file that an injected fault has hit is exempt from the rules that read it. The clean shutdown file promises nothing
//! about a future log, because the next start deletes that without reading it.

mod journal;
mod logs;
mod raft;
#[cfg(test)]
mod tests;

use crate::{
    event::{DirectoryImage, FileImage, Inspection, Promise},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};
use collections::SortedMap;
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::{Checkpoint, EpochEntry, checkpoint, directory, event::LogEvent};

/// Detects a node that relies on state which a power loss could take.
pub const INVARIANT: Invariant = Invariant {
    name: "promises_are_durable",
    description: "when a node answers or deletes something on the strength of durable state, that state is synced",
    ..Invariant::stateful::<PromisesAreDurable>(&[EventKind::Log, EventKind::Files])
};

/// The files that a node can do without, and whose older versions are as good.
const HINTS: [&str; 2] = [checkpoint::HIGH_WATERMARK, "controller-addresses"];

#[derive(Default)]
struct PromisesAreDurable {
    /// The leader epoch cache of each log in use, which `epoch_cache_matches_log` has compared with its batches.
    epochs: SortedMap<(BrokerId, TopicPartition), Vec<EpochEntry>>,
    recovery_points: SortedMap<BrokerId, LastCheckpoint>,
}

/// The checkpoint that was read last. Each log of a disk reads the same one, which has a line for each of them.
#[derive(Default)]
struct LastCheckpoint(Option<(Vec<u8>, Option<Checkpoint>)>);

impl LastCheckpoint {
    fn parse(&mut self, file: &FileImage) -> Option<&Checkpoint> {
        self.0.take_if(|(bytes, _)| *bytes != file.stable_bytes());
        let (_, parsed) = self.0.get_or_insert_with(|| (file.stable_bytes().to_vec(), parse_checkpoint(file)));
        parsed.as_ref()
    }
}

impl Check for PromisesAreDurable {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let node = observed.broker;
        match observed.event {
            AnyEvent::Log(LogEvent::Epochs { partition, entries }) => {
                self.epochs.insert((node, *partition), entries.clone());
                Ok(())
            }
            AnyEvent::Log(LogEvent::Journaled { .. }) if !ledger.metadata.image.features.has_journal() => {
                fail!(
                    Node(node),
                    "node {node} relies on its journal, which the earlier build that it may return to ignores"
                )
            }
            AnyEvent::Inspection(Inspection::Promise(promise)) => {
                self.judge(node, promise).map_err(|what| failure!(Node(node), "node {node} {what}"))
            }
            _ => Ok(()),
        }
    }
}

impl PromisesAreDurable {
    fn judge(&mut self, node: BrokerId, promise: &Promise) -> Result<(), String> {
        match promise {
            Promise::Raft(action, durable) => raft::judge(action, durable),
            Promise::AppliesEntry(root) => require_if_present(root, &["meta.properties", "quorum-identity"])
                .map_err(|lack| format!("applies a Raft entry, but {lack}")),
            Promise::RenamesFile(file, new_name) => judge_rename(file, new_name),
            Promise::Log { action, in_use, log } => {
                let epochs = in_use.and_then(|tp| self.epochs.get(&(node, tp)));
                logs::judge(
                    action,
                    log,
                    epochs.map_or(&[], Vec::as_slice),
                    self.recovery_points.entry(node).or_default(),
                )
            }
            Promise::CheckpointsRecoveryPoints { checkpoint, unsynced } => judge_recovery_points(checkpoint, unsynced),
            Promise::ShutsDownCleanly(unsynced) => judge_clean_shutdown(unsynced),
        }
    }
}

/// A rename may reach the disk before the contents do, and would then replace a good file with a torn one.
fn judge_rename(file: &FileImage, new_name: &str) -> Result<(), String> {
    if file.is_synced() || new_name.ends_with(".deleted") || HINTS.contains(&new_name) {
        return Ok(());
    }
    Err(format!("renames {} to {new_name}, but its contents are not synced", file.name))
}

/// Log recovery takes an invalid batch below the checkpointed recovery point for damage (`LogLoader.recoverLog` skips it).
fn judge_recovery_points(checkpoint: &FileImage, unsynced: &[DirectoryImage]) -> Result<(), String> {
    let points = parse_checkpoint(checkpoint).ok_or("writes a malformed checkpoint of its recovery points")?;
    for log in unsynced {
        let Some(point) = entry_of(&points, log) else { continue };
        let point = logs::truncated_to(log).map_or(point, |truncated| truncated.min(point));
        logs::require_records_below(log, point)
            .map_err(|lack| format!("checkpoints recovery point {point} of {}, but {lack}", log.path))?;
    }
    Ok(())
}

/// The next start trusts every log that is not marked `unrecovered`, and the broker stays eligible as leader (KIP-966).
fn judge_clean_shutdown(unsynced: &[DirectoryImage]) -> Result<(), String> {
    for log in unsynced {
        let is_log = directory::parse_name(&log.path).is_some() && !logs::is_unfinished(log);
        if is_log && log.durable_file("unrecovered").is_none() {
            logs::require_all(log)
                .map_err(|lack| format!("writes the clean shutdown file, but in {} {lack}", log.path))?;
        }
    }
    Ok(())
}

/// Requires that the file has its name and its contents after any power loss.
fn require(directory: &DirectoryImage, name: &str) -> Result<(), String> {
    match directory.durable_file(name) {
        None => Err(format!("the directory entry of {name} is not synced")),
        Some(file) if !file.is_synced() => Err(format!("the contents of {name} are not synced")),
        Some(_) => Ok(()),
    }
}

fn require_if_present(directory: &DirectoryImage, names: &[&str]) -> Result<(), String> {
    let mut present = names.iter().filter(|name| directory.file(name).is_some());
    present.try_for_each(|name| require(directory, name))
}

fn parse_checkpoint(file: &FileImage) -> Option<Checkpoint> {
    Checkpoint::parse(std::str::from_utf8(file.stable_bytes()).ok()?).ok()
}

fn entry_of(checkpoint: &Checkpoint, log: &DirectoryImage) -> Option<Offset> {
    let (topic, partition) = directory::parse_name(&log.path)?;
    checkpoint.get(topic, partition)
}
