//! Pure. The table of a partition: what is committed, and what each replica has reported.

use super::{NO_VALUE, StateRow, StateTable, cell, host_name, number_list};
use groups::decision::Escaped;
use protocol::wording::comma_list;
use sim::recording::cluster_state::{ClusterState, PartitionLabel, PartitionState, ReplicaRole, ReplicaState};

pub(super) fn replicas(state: &ClusterState, label: &PartitionLabel) -> StateTable {
    let columns = &["REPLICA", "ROLE", "EPOCH", "LOG END", "HIGH WATERMARK", "ISR, AS IT KNOWS"];
    let Some(partition) = state.partitions.get(label) else { return StateTable { columns, ..StateTable::default() } };
    let rows = partition.replicas.iter().map(|(id, replica)| StateRow::of(*id, cells(host_name(state, *id), replica)));
    StateTable { heading: heading(label, partition), columns, rows: rows.collect() }
}

fn heading(label: &PartitionLabel, PartitionState { committed, offsets, .. }: &PartitionState) -> String {
    let Some(committed) = committed else { return format!("{label}: deleted.") };
    let leader = committed.leader.map_or("no leader".to_owned(), |leader| format!("leader {leader}"));
    let mut parts =
        vec![format!("{leader} in epoch {}", committed.leader_epoch), format!("ISR {}", number_list(&committed.isr))];
    let lists = [
        ("ELR", &committed.elr),
        ("last known ELR", &committed.last_known_elr),
        ("replicas", &committed.replicas),
        ("adding", &committed.adding),
        ("removing", &committed.removing),
    ];
    let lists = lists.into_iter().filter(|(_, brokers)| !brokers.is_empty());
    parts.extend(lists.map(|(title, brokers)| format!("{title} {}", comma_list(brokers))));
    let mut text =
        format!("{label}: the controller has committed {}, minimum ISR {}.", parts.join(", "), committed.min_isr);

    if offsets.log_start_offset > 0 {
        text += &format!(" Log start offset {}.", offsets.log_start_offset);
    }
    let open = Vec::from_iter(offsets.open_transactions.iter().map(|open| {
        let producer = || format!("producer id {}", open.producer_id);
        let owner = open.transactional_id.as_ref().map_or_else(producer, |id| Escaped(id).to_string());
        format!("{owner} from offset {}", open.first_offset)
    }));
    if !open.is_empty() {
        text += &format!(" Last stable offset {}. Open transactions: {}.", offsets.last_stable_offset, open.join(", "));
    }
    text
}

fn cells(name: String, replica: &ReplicaState) -> Vec<String> {
    let (mut role, leader_epoch, isr) = match &replica.role {
        Some(ReplicaRole::Leader { leader_epoch, isr, proposed_isr }) => {
            let proposed =
                proposed_isr.as_ref().map_or(String::new(), |new| format!(" (proposed {})", number_list(new)));
            ("leader".to_owned(), Some(leader_epoch), number_list(isr) + &proposed)
        }
        Some(ReplicaRole::Follower { leader_epoch, leader }) => {
            let role = leader.map_or("follower, no leader".to_owned(), |leader| format!("follower of {leader}"));
            (role, Some(leader_epoch), String::new())
        }
        None => (NO_VALUE.to_owned(), None, String::new()),
    };
    if replica.is_of_deleted_topic {
        role += " (deleted topic)";
    }
    vec![name, role, cell(leader_epoch), cell(replica.log_end_offset), cell(replica.high_watermark), isr]
}
