use super::{
    Fixture, Messages, OK, assert_violation, commits, expire, group, messages, offset, operate, readers, serve, write,
};
use crate::invariants::fixture::streams::{current, group_epoch, target, target_epoch, thread, topology};
use groups::record::{Record, StreamsRecord};
use protocol::{error_code::ErrorCode, messages::*};

/// Returns a stable group in epoch 5, whose member `a` has run its only task since epoch 4.
fn stable() -> Fixture {
    group(vec![topology(None), group_epoch(5, 0, 0), thread("a"), target("a", "A"), target_epoch(5), current("a", "A")])
}

fn request(epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default().with_group_id(readers()).with_member_id("a".into()).with_member_epoch(epoch)
}

fn accepted() -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse::default().with_member_epoch(5)
}

fn heartbeat() -> Messages {
    messages(1, &request(5), Some(accepted()))
}

#[test]
fn check_fails_when_member_is_fenced_wrongly() {
    let fenced = || Some(accepted().with_error_code(ErrorCode::FencedMemberEpoch.code()));
    assert_eq!(stable().serve(1, heartbeat()).verdict, Ok(()));
    assert_eq!(stable().serve(1, messages(1, &request(3), fenced())).verdict, Ok(()));
    assert_violation(stable().serve(1, messages(1, &request(0), fenced())).verdict, "instead of NONE");
}

#[test]
fn commit_with_older_epoch_succeeds_only_since_task_was_assigned() {
    assert_eq!(serve(stable(), commits("a", 4, OK), vec![offset(7)]).verdict, Ok(()));
    assert_violation(serve(stable(), commits("a", 3, OK), vec![offset(7)]).verdict, "instead of STALE_MEMBER_EPOCH");
    assert_violation(stable().serve(1, commits("a", 4, ErrorCode::StaleMemberEpoch)).verdict, "instead of NONE");
}

#[test]
fn check_fails_when_status_or_endpoint_is_wrong() {
    let without_changelog = write(stable(), vec![topology(Some("changelog"))]);
    assert_violation(without_changelog.serve(1, heartbeat()).verdict, "returned the statuses {} instead of {3}");

    let response = accepted().with_partitions_by_user_endpoint(Some(vec![Default::default()]));
    assert_violation(stable().serve(1, messages(1, &request(5), Some(response))).verdict, "returned the endpoints");
}

#[test]
fn check_fails_when_task_is_taken_withheld_or_not_sent_again() {
    assert_violation(serve(stable(), heartbeat(), vec![current("a", "")]).verdict, "released 0_0");
    assert_violation(write(stable(), vec![current("a", "")]).serve(1, heartbeat()).verdict, "the free task 0_0");

    let idle =
        request(5).with_active_tasks(Some(vec![])).with_standby_tasks(Some(vec![])).with_warmup_tasks(Some(vec![]));
    assert_violation(stable().serve(1, messages(1, &idle, Some(accepted()))).verdict, "returned the tasks");
}

#[test]
fn check_fails_when_stable_group_is_described_as_not_ready() {
    let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![readers()]);
    let described = streams_group_describe_response::DescribedGroup::default().with_group_id(readers());
    let response =
        StreamsGroupDescribeResponse::default().with_groups(vec![described.with_group_state("NotReady".into())]);
    assert_violation(stable().serve(1, messages(1, &request, Some(response))).verdict, "returned the state");
}

#[test]
fn check_fails_when_valid_heartbeat_is_rejected_as_invalid() {
    let invalid = || Some(accepted().with_error_code(ErrorCode::InvalidRequest.code()));
    let with_one_list = request(5).with_active_tasks(Some(vec![]));
    assert_eq!(stable().serve(1, messages(1, &with_one_list, invalid())).verdict, Ok(()));
    assert_violation(stable().serve(1, messages(1, &request(5), invalid())).verdict, "for a valid heartbeat");
}

#[test]
fn member_is_removed_exactly_when_its_session_ends() {
    let removal = || vec![Record::Streams { group: "readers".into(), record: StreamsRecord::Member("a".into(), None) }];
    let renewed = || operate(stable().wait(10), heartbeat(), vec![], vec![]);
    assert_eq!(expire(renewed().wait(45), removal(), vec![], 0).verdict, Ok(()));
    assert_violation(expire(renewed().wait(44), removal(), vec![], 0).verdict, "removed a, which is not due");
    assert_violation(expire(renewed().wait(45), vec![], vec![], 0).verdict, "did not end the session of a");

    let fenced = messages(1, &request(3), Some(accepted().with_error_code(ErrorCode::FencedMemberEpoch.code())));
    let not_renewed = operate(stable().wait(10), fenced, vec![], vec![]);
    assert_violation(expire(not_renewed.wait(35), vec![], vec![], 0).verdict, "did not end the session of a");
}
