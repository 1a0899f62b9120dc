//! Pure. ElectLeaders: preferred and unclean leader elections on request (`ReplicationControlManager.electLeaders`,
//! KIP-183, KIP-460).

use super::{
    ChangeBuilder, Election, change_record, is_electable,
    recovery::{choose_now, has_compared_all_members},
};
use crate::control::configs::ApiError;
use crate::control::draft::MetadataDraft;
use crate::control::recoveries::RecoveryTracker;
use metadata::event::ChangeCause;
use protocol::error_code::ErrorCode;
use protocol::error_message;
use protocol::ids::{PartitionIndex, TopicPartition};
use protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, StrBytes, TopicName, topic_name};

/// The election types of the wire protocol (`ElectionType.java`).
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Runs a preferred or unclean election for the requested partitions. If the list is null, it covers all partitions,
/// and the response omits those that need no election.
///
/// A partition fails with UNKNOWN_TOPIC_OR_PARTITION (3), ELECTION_NOT_NEEDED (84), PREFERRED_LEADER_NOT_AVAILABLE (80)
/// or ELIGIBLE_LEADERS_NOT_AVAILABLE (83). The whole request fails with INVALID_REQUEST (42) for an unknown election
/// type.
pub(in crate::control) fn elect(
    draft: &mut MetadataDraft<'_>,
    recoveries: &RecoveryTracker,
    request: &ElectLeadersRequest,
    version: i16,
) -> ElectLeadersResponse {
    let election = match request.election_type {
        PREFERRED => Election::Preferred,
        UNCLEAN => Election::Unclean,
        other => {
            let why = format!("Unknown election type {other}");
            return error_response(request, version, ErrorCode::InvalidRequest, &why);
        }
    };
    let all = request.topic_partitions.is_none();
    let requested: Vec<(TopicName, Vec<i32>)> = match &request.topic_partitions {
        Some(topics) => topics.iter().map(|topic| (topic.topic.clone(), topic.partitions.clone())).collect(),
        None => {
            let image = draft.image();
            let indexes = |topic: &metadata::image::TopicImage| topic.partitions().map(|(index, _)| index.0).collect();
            image.topics_by_name().map(|topic| (topic_name(&topic.name), indexes(topic))).collect()
        }
    };
    let mut results = Vec::with_capacity(requested.len());
    for (name, partitions) in requested {
        let mut partition_results = Vec::new();
        for partition in partitions {
            let result = PartitionResult::default().with_partition_id(partition);
            partition_results.push(match elect_one(draft, recoveries, (name.as_str(), partition), election) {
                Err((ErrorCode::ElectionNotNeeded, _)) if all => continue,
                Ok(()) => result.with_error_message(None),
                Err((code, why)) => {
                    result.with_error_code(code.code()).with_error_message(Some(error_message::truncated(&why)))
                }
            });
        }
        results.push(ReplicaElectionResult::default().with_topic(name).with_partition_result(partition_results));
    }
    ElectLeadersResponse::default().with_replica_election_results(results)
}

fn elect_one(
    draft: &mut MetadataDraft<'_>,
    recoveries: &RecoveryTracker,
    (name, partition): (&str, i32),
    election: Election,
) -> Result<(), ApiError> {
    let image = draft.image().clone();
    let unknown = |why: String| (ErrorCode::UnknownTopicOrPartition, why);
    let error = |code: ErrorCode| (code, code.message().to_owned());
    let topic = image.topic_by_name(name).ok_or_else(|| unknown(format!("No such topic as {name}")))?;
    let index = PartitionIndex(partition);
    let state = topic.partition(index).ok_or_else(|| unknown(format!("No such partition as {name}-{partition}")))?;
    let (needed, not_available) = match election {
        Election::Unclean => (state.leader.is_none(), ErrorCode::EligibleLeadersNotAvailable),
        Election::Online | Election::Preferred | Election::Recovery(_) => {
            (state.leader.is_none() || state.leader != state.preferred_leader(), ErrorCode::PreferredLeaderNotAvailable)
        }
    };
    if !needed {
        return Err(error(ErrorCode::ElectionNotNeeded));
    }
    let acceptable = |replica| is_electable(&image, state, replica);
    let mut change = ChangeBuilder::new(&image, state, draft.election_config(name), &acceptable);
    let tp = TopicPartition { topic_id: topic.id, partition: index };
    change.election = election;
    if election == Election::Unclean && state.isr.is_empty() && change.config.compares_logs {
        change.election = choose_now(&image, (tp, state), recoveries).ok_or_else(|| {
            let why = format!(
                "The brokers have not yet reported where the logs of {name}-{partition} end: try again in a few seconds"
            );
            (not_available, why)
        })?;
    }
    if let (Election::Recovery(leader), Some(reports)) = (change.election, recoveries.get(&image, tp)) {
        let is_compared = has_compared_all_members(&image, state, reports, leader);
        let cause = if is_compared { ChangeCause::AllMembersCompared } else { ChangeCause::OperatorRequest };
        draft.set_recovery_cause(cause, reports);
    } else {
        draft.set_cause(ChangeCause::OperatorRequest);
    }
    let record = change_record(tp, state, &change.build()).ok_or_else(|| error(not_available))?;
    draft.push(record);
    Ok(())
}

/// Returns a response with the same error at the top level and for every requested partition
/// (`ElectLeadersRequest.getErrorResponse`). Version 0 has no top-level error code.
pub(in crate::control) fn error_response(
    request: &ElectLeadersRequest,
    version: i16,
    code: ErrorCode,
    why: &str,
) -> ElectLeadersResponse {
    let result = |partition: &i32| {
        PartitionResult::default()
            .with_partition_id(*partition)
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_string(why.to_owned())))
    };
    let results = request.topic_partitions.iter().flatten().map(|topic| {
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(topic.partitions.iter().map(result).collect())
    });
    ElectLeadersResponse::default()
        .with_error_code(if version >= 1 { code.code() } else { 0 })
        .with_replica_election_results(results.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::fixture::Fixture;
    use crate::control::operations::ElectLeaders;
    use protocol::messages::elect_leaders_request::TopicPartitions;

    fn named(election_type: i8, topics: &[(&str, &[i32])]) -> ElectLeadersRequest {
        let topic = |(name, partitions): &(&str, &[i32])| {
            TopicPartitions::default().with_topic(topic_name(name)).with_partitions(partitions.to_vec())
        };
        ElectLeadersRequest::default()
            .with_election_type(election_type)
            .with_topic_partitions(Some(topics.iter().map(topic).collect()))
    }

    fn all(election_type: i8) -> ElectLeadersRequest {
        ElectLeadersRequest::default().with_election_type(election_type).with_topic_partitions(None)
    }

    /// Sends the request and returns the top-level error code, followed by one result line per partition.
    fn outcomes(fixture: &mut Fixture, request: ElectLeadersRequest, version: i16) -> String {
        let response = fixture.decide(ElectLeaders { request, version });
        let code = |code| ErrorCode::from_code(code).expect("the error code is known");
        let mut lines = vec![code(response.error_code).to_string()];
        for topic in &response.replica_election_results {
            for result in &topic.partition_result {
                let message = result.error_message.as_deref().unwrap_or_default();
                let name = topic.topic.as_str();
                let error_code = code(result.error_code);
                lines.push(format!("{name}-{} {error_code} {message}", result.partition_id).trim_end().to_owned());
            }
        }
        lines.join("\n")
    }

    #[test]
    fn preferred_election_succeeds_only_when_preferred_replica_is_in_isr() {
        let mut fixture = Fixture::with_brokers(&[], 3);
        fixture.topic("orders", &[&[1, 2, 3], &[2, 1, 3]], &[]);
        fixture.fence(1);
        fixture.send_heartbeat(1);
        let request = || named(PREFERRED, &[("orders", &[0, 1, 2]), ("gone", &[0])]);
        insta::assert_snapshot!(outcomes(&mut fixture, request(), 2), @"
        NONE
        orders-0 PREFERRED_LEADER_NOT_AVAILABLE The preferred leader was not available.
        orders-1 ELECTION_NOT_NEEDED Leader election not needed for topic partition.
        orders-2 UNKNOWN_TOPIC_OR_PARTITION No such partition as orders-2
        gone-0 UNKNOWN_TOPIC_OR_PARTITION No such topic as gone
        ");
        fixture.isr("orders", &[2, 3, 1]);
        insta::assert_snapshot!(outcomes(&mut fixture, request(), 2), @"
        NONE
        orders-0 NONE
        orders-1 ELECTION_NOT_NEEDED Leader election not needed for topic partition.
        orders-2 UNKNOWN_TOPIC_OR_PARTITION No such partition as orders-2
        gone-0 UNKNOWN_TOPIC_OR_PARTITION No such topic as gone
        ");
        insta::assert_snapshot!(fixture.show(), @"
        broker 1  unfenced
        broker 2  unfenced
        broker 3  unfenced
        orders-0  leader 1 epoch 2  isr 2,3,1
        orders-1  leader 2 epoch 0  isr 2,3
        ");
    }

    #[test]
    fn election_for_all_partitions_omits_those_that_need_none() {
        let mut fixture = Fixture::with_brokers(&[], 2);
        fixture.topic("audit", &[&[2, 1]], &[]);
        fixture.topic("orders", &[&[1, 2], &[2, 1]], &[]);
        fixture.fence(1);
        fixture.send_heartbeat(1);
        fixture.isr("orders", &[2, 1]);
        insta::assert_snapshot!(outcomes(&mut fixture, all(PREFERRED), 2), @"
        NONE
        orders-0 NONE
        ");
        insta::assert_snapshot!(outcomes(&mut fixture, all(UNCLEAN), 2), @"NONE");
    }

    #[test]
    fn unclean_election_requires_leaderless_partition_and_reported_active_replica() {
        let mut fixture = Fixture::with_brokers(&[], 2);
        fixture.topic("orders", &[&[1, 2]], &[]);
        let request = || named(UNCLEAN, &[("orders", &[0])]);
        insta::assert_snapshot!(outcomes(&mut fixture, request(), 1), @"
        NONE
        orders-0 ELECTION_NOT_NEEDED Leader election not needed for topic partition.
        ");
        fixture.fence(2);
        fixture.fence(1);
        insta::assert_snapshot!(outcomes(&mut fixture, request(), 1), @"
        NONE
        orders-0 ELIGIBLE_LEADERS_NOT_AVAILABLE Eligible topic partition leaders are not available.
        ");
        fixture.send_heartbeat(2);
        assert_eq!(fixture.partition("orders").leader, None);
        insta::assert_snapshot!(outcomes(&mut fixture, request(), 1), @"
        NONE
        orders-0 ELIGIBLE_LEADERS_NOT_AVAILABLE The brokers have not yet reported where the logs of orders-0 end: try again in a few seconds
        ");
        fixture.report_log_end(2, "orders", (0, 0));
        insta::assert_snapshot!(outcomes(&mut fixture, request(), 1), @"
        NONE
        orders-0 NONE
        ");
        insta::assert_snapshot!(fixture.show(), @"
        broker 1  fenced
        broker 2  unfenced
        orders-0  leader 2 epoch 2  isr 2  recovering
        ");
    }

    #[test]
    fn unknown_election_type_fails_without_top_level_error_in_version_0() {
        let mut fixture = Fixture::with_brokers(&[], 1);
        fixture.topic("orders", &[&[1]], &[]);
        insta::assert_snapshot!(outcomes(&mut fixture, named(7, &[("orders", &[0])]), 2), @"
        INVALID_REQUEST
        orders-0 INVALID_REQUEST Unknown election type 7
        ");
        insta::assert_snapshot!(outcomes(&mut fixture, named(7, &[("orders", &[0])]), 0), @"
        NONE
        orders-0 INVALID_REQUEST Unknown election type 7
        ");
    }

    #[test]
    fn unknown_election_type_fails_with_top_level_error_from_version_1() {
        assert_eq!(outcomes(&mut Fixture::new(&[]), all(7), 1), "INVALID_REQUEST");
    }

    #[test]
    fn preferred_election_never_elects_out_of_sync_replica_of_leaderless_partition() {
        let mut fixture = Fixture::with_brokers(&[], 2);
        fixture.topic("orders", &[&[1, 2]], &[]);
        fixture.fence(1);
        fixture.fence(2);
        fixture.send_heartbeat(1);
        fixture.report_log_end(1, "orders", (0, 0));
        assert!(outcomes(&mut fixture, all(PREFERRED), 2).contains("orders-0 PREFERRED_LEADER_NOT_AVAILABLE"));
        assert_eq!(fixture.partition("orders").leader, None);
    }
}
