//! Advice for offline partitions: why a partition has no leader, and what an operator can do about it.

use crate::shell;
use client::admin::PartitionDescription;
use protocol::wording::comma_list;

/// Returns one line of advice, or `None` if the partition has a leader.
pub fn advise(topic: &str, partition: &PartitionDescription) -> Option<String> {
    if partition.leader.is_some() {
        return None;
    }
    let index = partition.partition;
    let offline = &partition.offline_replicas;
    let prefix = format!("{topic}-{index} has no leader");
    let eligible = partition.eligible_leader_replicas.as_deref().unwrap_or_default();
    if !eligible.is_empty() {
        return Some(format!(
            "{prefix}: waiting for an eligible leader replica: start one of these brokers: {}",
            comma_list(eligible)
        ));
    }
    let options = ["--partition", &index.to_string(), "--unclean"];
    let elect = format!("run `{}`", shell::command("topic elect", topic, &options, &[]));
    let last_known = partition.last_known_eligible_leader_replicas.as_deref();
    if let ([only], [], Some([])) = (&partition.replicas[..], &offline[..], last_known) {
        return Some(format!(
            "{prefix}: broker {only} has the only replica, and has missed its log. Stop it, put the disk back or \
             replace its empty directory {topic}-{index} with the original, and start it. To go on with the log that it \
             has now, even an empty one, {elect}"
        ));
    }
    if offline.len() == partition.replicas.len() {
        return Some(format!(
            "{prefix} and no replica to elect: start brokers {} with all their log directories. If a broker is gone \
             for good, accept the loss of its records with Apache Kafka's `kafka-cluster.sh unregister --id N`",
            comma_list(offline)
        ));
    }
    let mut awaited = last_known.unwrap_or_default().to_vec();
    awaited.retain(|replica| offline.contains(replica));
    if awaited.is_empty() {
        // The LastKnownELR is empty or has lost records, or else the election is a matter of seconds.
        awaited.clone_from(offline);
    }
    Some(match awaited.is_empty() {
        true => format!(
            "{prefix} and no eligible leader replica: unclean recovery elects the most complete replica within \
             seconds. If unclean.recovery.strategy is None, or a broker cannot find or open its log and you accept \
             possible data loss, {elect}"
        ),
        false => format!(
            "{prefix} and no eligible leader replica: waiting for the offline replicas on brokers {}. Start \
             them with all their log directories, or to accept possible data loss, {elect}",
            comma_list(&awaited)
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex};

    #[test]
    fn advice_names_brokers_that_leaderless_partition_waits_for() {
        let broker = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let partition = |leader: Option<i32>, eligible: &[i32], offline: &[i32]| PartitionDescription {
            partition: PartitionIndex(2),
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(3),
            replicas: broker(&[1, 2, 3]),
            isr: Vec::new(),
            eligible_leader_replicas: Some(broker(eligible)),
            last_known_eligible_leader_replicas: None,
            offline_replicas: broker(offline),
        };
        let advice =
            |leader, eligible: &[i32], offline: &[i32]| advise("orders", &partition(leader, eligible, offline));
        assert_eq!(advice(Some(1), &[], &[2]), None);
        let mut in_maintenance = partition(None, &[], &[1, 3]);
        in_maintenance.last_known_eligible_leader_replicas = Some(broker(&[2, 3]));
        assert!(advise("orders", &in_maintenance).unwrap().contains("the offline replicas on brokers 3. Start"));
        let mut without_log = partition(None, &[], &[]);
        without_log.replicas = broker(&[3]);
        without_log.last_known_eligible_leader_replicas = Some(Vec::new());
        insta::assert_snapshot!(
            advise("orders", &without_log).unwrap(),
            @"orders-2 has no leader: broker 3 has the only replica, and has missed its log. Stop it, put the disk back or \
                 replace its empty directory orders-2 with the original, and start it. To go on with the log that it has \
                 now, even an empty one, run `gregor topic elect orders --partition 2 --unclean`"
        );
        insta::assert_snapshot!(
            advice(None, &[2], &[2]).unwrap(),
            @"orders-2 has no leader: waiting for an eligible leader replica: start one of these brokers: 2"
        );
        insta::assert_snapshot!(
            advice(None, &[], &[2, 3]).unwrap(),
            @"orders-2 has no leader and no eligible leader replica: waiting for the offline replicas on brokers \
                 2,3. Start them with all their log directories, or to accept possible data loss, run \
                 `gregor topic elect orders --partition 2 --unclean`"
        );
        insta::assert_snapshot!(
            advice(None, &[], &[1, 2, 3]).unwrap(),
            @"orders-2 has no leader and no replica to elect: start brokers 1,2,3 with all their log directories. If \
                 a broker is gone for good, accept the loss of its records with Apache Kafka's \
                 `kafka-cluster.sh unregister --id N`"
        );
        insta::assert_snapshot!(
            advice(None, &[], &[]).unwrap(),
            @"orders-2 has no leader and no eligible leader replica: unclean recovery elects the most complete \
                 replica within seconds. If unclean.recovery.strategy is None, or a broker cannot find or open its \
                 log and you accept possible data loss, run `gregor topic elect orders --partition 2 --unclean`"
        );
    }
}
