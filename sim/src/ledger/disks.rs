//! Pure. What became of the replicas on a disk that was lost, copied or restored.

use super::{DiskChange, Ledger, Replica};
use protocol::ids::BrokerId;
use storage::event::LogEvent;

impl Replica {
    /// A log that is gone: its replica counts as one that lost something until it is in sync again.
    pub(super) fn lost(&self) -> Self {
        let lost_below = self.lost_below.max(self.log_end_offset);
        Self { unclean: true, damaged: true, lost_below, ..Self::default() }
    }

    /// As a backup has it: what it had `before` and was appended since is gone.
    fn restored(&self, before: &Self) -> Self {
        let Self { lost_below, .. } = before.lost();
        Self { leading: None, unclean: true, damaged: true, lost_below, ..self.clone() }
    }
}

impl Ledger {
    /// Whether a broker's logs have bytes that are not on the device.
    pub fn has_unsynced(&self, broker: BrokerId) -> bool {
        let replicas = self.nodes.get(&broker).into_iter().flat_map(|node| node.replicas.values());
        replicas.into_iter().any(|replica| replica.log_end_offset > replica.synced)
    }

    pub(super) fn disk_changed(&mut self, broker: BrokerId, change: &DiskChange) {
        let node = self.nodes.entry(broker).or_default();
        match change {
            DiskChange::DirectoryLost(partitions) => {
                for of in partitions {
                    node.deleted.remove(of);
                    let replica = node.replicas.entry(*of).or_default();
                    *replica = replica.lost();
                }
                for of in partitions {
                    self.rot_event(broker, *of, &LogEvent::Deleted { partition: *of });
                }
            }
            DiskChange::PartitionsCopied => node.copied.clone_from(&node.replicas),
            DiskChange::PartitionsRestored => {
                node.deleted.clear();
                let copied = std::mem::take(&mut node.copied);
                for (of, replica) in &mut node.replicas {
                    *replica = copied.get(of).map_or_else(|| replica.lost(), |copy| copy.restored(replica));
                }
                for (of, copy) in &copied {
                    node.replicas.entry(*of).or_insert_with(|| copy.restored(copy));
                }
                self.rot_is_lost(broker);
            }
            // Who has the disk of another node does not start.
            DiskChange::SwappedWith(_) => {}
            DiskChange::MetadataLost | DiskChange::MetadataRestored => drop(self.catching_up.insert(broker)),
        }
    }

    /// Whether anything that a broker keeps has rotted: a backup would bring it back.
    pub fn has_rot(&self, broker: BrokerId) -> bool {
        self.rot.keys().any(|(rotten, _)| *rotten == broker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::WorldEvent,
        invariants::stories::{Nothing, Story, orders},
    };
    use protocol::ids::Offset;
    use storage::event::Origin;

    fn changed(story: Story<Nothing>, change: DiskChange) -> Story<Nothing> {
        story.world(WorldEvent::DiskChanged { broker: 2, change })
    }

    fn end(story: &Story<Nothing>) -> (Offset, bool) {
        let replica = story.ledger.replica(BrokerId(2), orders()).expect("it has one");
        (replica.log.end(), replica.damaged)
    }

    #[test]
    fn a_restored_log_ends_where_its_backup_does() {
        let story = Story::new(Nothing).cluster().append(2, 0, 1, 7, Origin::Follower);
        let story = changed(story, DiskChange::PartitionsCopied).append(2, 1, 1, 8, Origin::Follower);
        assert_eq!(end(&story), (Offset(2), false));
        assert_eq!(end(&changed(story, DiskChange::PartitionsRestored)), (Offset(1), true));
    }

    #[test]
    fn a_directory_takes_only_its_own_logs_with_it() {
        let story = || Story::new(Nothing).cluster().append(2, 0, 1, 7, Origin::Follower);
        assert_eq!(end(&changed(story(), DiskChange::DirectoryLost(vec![]))), (Offset(1), false));
        assert_eq!(end(&changed(story(), DiskChange::DirectoryLost(vec![orders()]))), (Offset::ZERO, true));
    }
}
