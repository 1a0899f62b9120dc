//! The offsets of groups: the committed offsets of a consumer group, or the start offsets of a share group.

use super::ConsumerGroupService;
use client::{
    ClientError, PartitionName,
    admin::{AdminResults, GroupDescription, GroupListing, GroupType, SharePartitionOffset},
    consumer::group::offset_commit::OffsetMap,
};
use collections::{SortedMap, SortedSet};
use protocol::ids::Offset;
use std::fmt;

/// How a group stores its progress, which decides the APIs for its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// It commits offsets, with either rebalance protocol.
    Consumer,
    /// It acknowledges records (KIP-932).
    Share,
}

impl GroupKind {
    /// Returns the kind of a described group.
    pub fn of(group: &GroupDescription) -> Self {
        if group.group_type == GroupType::Share { Self::Share } else { Self::Consumer }
    }

    /// Returns the kind of a listed group, or `None` for any other group, such as that of Connect's workers.
    pub fn of_listed(group: &GroupListing) -> Option<Self> {
        match group.group_type {
            Some(GroupType::Share) => Some(Self::Share),
            // It commits offsets as consumers do.
            Some(GroupType::Streams) => Some(Self::Consumer),
            _ => group.is_consumer_group().then_some(Self::Consumer),
        }
    }
}

impl fmt::Display for GroupKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Consumer => "consumer group",
            Self::Share => "share group",
        })
    }
}

/// What the coordinators store of a group's progress.
#[derive(Clone, Debug)]
pub enum GroupOffsets {
    /// The committed offsets of a consumer group.
    Committed(OffsetMap),
    /// The start offsets and the lag of a share group.
    Share(SortedMap<PartitionName, SharePartitionOffset>),
}

impl GroupOffsets {
    /// Returns the partitions that have stored progress.
    pub fn partitions(&self) -> SortedSet<PartitionName> {
        match self {
            Self::Committed(offsets) => offsets.keys().cloned().collect(),
            Self::Share(offsets) => offsets.keys().cloned().collect(),
        }
    }

    /// Returns the committed offset or the start offset, if there is one. Fails if that is unknown.
    pub(super) fn get(&self, tp: &PartitionName) -> Result<Option<Offset>, ClientError> {
        match self {
            Self::Committed(offsets) => Ok(offsets.get(tp).map(|committed| committed.offset)),
            Self::Share(offsets) => {
                offsets.get(tp).map_or(Ok(None), |it| it.error.clone().map_or(Ok(it.start_offset), Err))
            }
        }
    }
}

impl ConsumerGroupService {
    /// Returns the offsets of each group.
    ///
    /// # Errors
    /// Errors are returned per group.
    pub async fn offsets(&self, groups: &[(String, GroupKind)]) -> AdminResults<GroupOffsets> {
        let named = |kind: GroupKind| -> SortedSet<String> {
            groups.iter().filter(|group| group.1 == kind).map(|group| group.0.clone()).collect()
        };
        // This may wait for other brokers, and commits that are older than the log end offsets would show as lag.
        let started = Box::pin(self.admin.list_share_group_offsets(&named(GroupKind::Share))).await;
        let committed = Box::pin(self.admin.list_group_offsets(&named(GroupKind::Consumer))).await;
        let committed = committed.into_iter().map(|(group, offsets)| (group, offsets.map(GroupOffsets::Committed)));
        committed.chain(started.into_iter().map(|(group, offsets)| (group, offsets.map(GroupOffsets::Share)))).collect()
    }

    /// Returns the offsets of one group.
    ///
    /// # Errors
    /// Fails if the request to the coordinator fails.
    pub async fn offsets_of(&self, group: &str, kind: GroupKind) -> Result<GroupOffsets, ClientError> {
        self.offsets(&[(group.to_owned(), kind)]).await.remove(group).expect("every requested group has a result")
    }
}
