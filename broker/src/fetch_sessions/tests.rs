//! Unit tests of the fetch session cache, each a sequence of requests from a fetcher.

use super::*;

const LATER: MonotonicMillis = MonotonicMillis(EVICTION_MS + 1);
const NOW: MonotonicMillis = MonotonicMillis(0);
const BY_NAME: bool = false;
const FOLLOWER: SessionOwner = SessionOwner::Follower(BrokerId(2));

fn tp(index: i32) -> SessionPartition {
    (SessionTopic::Name("events".into()), PartitionIndex(index))
}

fn fetch_from(fetch_offset: i64) -> PartitionFetchParams {
    PartitionFetchParams {
        current_leader_epoch: 3,
        fetch_offset,
        last_fetched_epoch: 3,
        log_start_offset: 0,
        partition_max_bytes: 1 << 20,
        high_watermark: i64::MAX,
        synced_offset: None,
    }
}

fn no_records(high_watermark: i64) -> Result<LastSent, ErrorCode> {
    Ok(LastSent {
        high_watermark: Offset(high_watermark),
        log_start_offset: Offset(0),
        offloaded_start: None,
        is_store_unread: false,
        has_more: false,
    })
}

fn records(high_watermark: i64) -> Result<LastSent, ErrorCode> {
    no_records(high_watermark).map(|result| LastSent { has_more: true, ..result })
}

fn consumer(user: &str) -> SessionOwner {
    SessionOwner::Consumer(Principal::user(user))
}

fn with_room_for(partitions: usize) -> FetchSessionCache {
    FetchSessionCache { bytes_max: partitions * partition_bytes(&tp(0)), ..FetchSessionCache::new(10) }
}

fn open_session(sessions: &mut FetchSessionCache, privileged: bool, partitions: i32, now: MonotonicMillis) -> i32 {
    open_as(sessions, if privileged { FOLLOWER } else { consumer("alice") }, partitions, now)
}

fn open_as(sessions: &mut FetchSessionCache, owner: SessionOwner, partitions: i32, now: MonotonicMillis) -> i32 {
    let mut next = 100;
    let ids = || {
        next += 1;
        next
    };
    sessions.open(owner, BY_NAME, (0..partitions).map(|index| (tp(index), fetch_from(0), no_records(0))), now, ids)
}

fn request(sender: &SessionOwner, (session_id, epoch): (i32, i32)) -> SessionRequest<'_> {
    SessionRequest { sender, session_id, epoch, by_id: BY_NAME, is_cacheable: true }
}

/// Sends an incremental request as the session's owner, and returns the resulting partitions with their fetch offsets.
fn incremental(
    sessions: &mut FetchSessionCache,
    id_and_epoch: (i32, i32),
    requested: &[(i32, i64)],
    forgotten: &[i32],
) -> Result<Vec<(i32, i64)>, ErrorCode> {
    let mut requested: Vec<_> = requested.iter().map(|(index, offset)| (tp(*index), fetch_from(*offset))).collect();
    let forgotten: Vec<_> = forgotten.iter().map(|index| tp(*index)).collect();
    let owner = sessions.sessions.get(&id_and_epoch.0).map_or(FOLLOWER, |session| session.owner.clone());
    sessions.new_context(request(&owner, id_and_epoch), &mut requested, &forgotten, NOW)?;
    Ok(requested.into_iter().map(|((_, index), params)| (index.0, params.fetch_offset)).collect())
}

/// Keeps a session from being idle at [`LATER`].
fn use_later(sessions: &mut FetchSessionCache, id: i32) {
    sessions.sessions.get_mut(&id).expect("the session exists").last_used = LATER;
}

#[test]
fn incremental_request_reads_all_session_partitions() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 3, NOW);
    assert_eq!(incremental(&mut sessions, (id, 1), &[(1, 7)], &[]), Ok(vec![(0, 0), (1, 7), (2, 0)]));
    assert_eq!(incremental(&mut sessions, (id, 2), &[(5, 9)], &[0]), Ok(vec![(1, 7), (2, 0), (5, 9)]));
    assert_eq!((sessions.len(), sessions.partitions()), (1, 3));
}

#[test]
fn incremental_request_ends_session_and_reads_last_partition_when_it_names_and_forgets_it() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 1, NOW);
    assert_eq!(incremental(&mut sessions, (id, 1), &[(0, 7)], &[0]), Ok(vec![(0, 7)]));
    assert!(sessions.is_empty());
}

#[test]
fn incremental_response_omits_unchanged_partitions() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 3, NOW);
    incremental(&mut sessions, (id, 1), &[], &[]).expect("the session epoch matches");
    let results = [(tp(0), no_records(0)), (tp(1), no_records(4)), (tp(2), records(0))];
    assert_eq!(sessions.filter_response(id, 2, results), Some(vec![false, true, true]));
    // Partition 2 returned records, so the others are read before it.
    assert_eq!(incremental(&mut sessions, (id, 2), &[], &[]), Ok(vec![(0, 0), (1, 0), (2, 0)]));
    let results = [(tp(0), records(0)), (tp(1), no_records(4)), (tp(2), no_records(0))];
    assert_eq!(sessions.filter_response(id, 3, results), Some(vec![true, false, false]));
    assert_eq!(incremental(&mut sessions, (id, 3), &[], &[]), Ok(vec![(1, 0), (2, 0), (0, 0)]));
}

#[test]
fn response_includes_partition_when_log_start_offset_changes() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 1, NOW);
    incremental(&mut sessions, (id, 1), &[], &[]).expect("the session epoch matches");
    let moved = no_records(0).map(|result| LastSent { log_start_offset: Offset(2), ..result });
    assert_eq!(sessions.filter_response(id, 2, [(tp(0), moved)]), Some(vec![true]));
}

#[test]
fn response_repeats_log_start_offset_until_follower_reports_it() {
    for is_follower in [true, false] {
        let mut sessions = FetchSessionCache::new(10);
        let id = open_session(&mut sessions, is_follower, 1, NOW);
        let moved = no_records(0).map(|result| LastSent { log_start_offset: Offset(2), ..result });
        for (epoch, is_sent) in [(1, true), (2, is_follower)] {
            incremental(&mut sessions, (id, epoch), &[], &[]).expect("the session epoch matches");
            assert_eq!(sessions.filter_response(id, epoch + 1, [(tp(0), moved)]), Some(vec![is_sent]));
        }
    }
}

#[test]
fn response_includes_partition_on_each_error_and_once_after_it_clears() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 1, NOW);
    for (epoch, result, sent) in [
        (1, Err(ErrorCode::NotLeaderOrFollower), true),
        (2, Err(ErrorCode::NotLeaderOrFollower), true),
        (3, no_records(0), true),
        (4, no_records(0), false),
    ] {
        incremental(&mut sessions, (id, epoch), &[], &[]).expect("the session epoch matches");
        assert_eq!(sessions.filter_response(id, epoch + 1, [(tp(0), result)]), Some(vec![sent]), "epoch {epoch}");
    }
}

#[test]
fn response_includes_partition_when_follower_high_watermark_lags() {
    let mut sessions = FetchSessionCache::new(10);
    let known = |high_watermark| PartitionFetchParams { high_watermark, ..fetch_from(9) };
    let id = sessions.open(FOLLOWER, BY_NAME, [(tp(0), known(9), no_records(9))], NOW, || 7);
    let mut requested = vec![(tp(0), known(5))];
    sessions.new_context(request(&FOLLOWER, (id, 1)), &mut requested, &[], NOW).expect("the session epoch matches");
    assert_eq!(sessions.filter_response(id, 2, [(tp(0), no_records(9))]), Some(vec![true]));
    let mut requested = vec![(tp(0), known(9))];
    sessions.new_context(request(&FOLLOWER, (id, 2)), &mut requested, &[], NOW).expect("the session epoch matches");
    assert_eq!(sessions.filter_response(id, 3, [(tp(0), no_records(9))]), Some(vec![false]));
}

#[test]
fn session_accepts_each_epoch_once() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 1, NOW);
    assert!(incremental(&mut sessions, (id, 1), &[], &[]).is_ok());
    assert_eq!(incremental(&mut sessions, (id, 1), &[], &[]), Err(ErrorCode::InvalidFetchSessionEpoch));
    assert_eq!(incremental(&mut sessions, (id, 3), &[], &[]), Err(ErrorCode::InvalidFetchSessionEpoch));
    assert_eq!(incremental(&mut sessions, (id + 1, 2), &[], &[]), Err(ErrorCode::FetchSessionIdNotFound));
    assert_eq!(incremental(&mut sessions, (0, 2), &[], &[]), Err(ErrorCode::FetchSessionIdNotFound));
    // No response is built for a request whose epoch is not the session's current one.
    assert_eq!(sessions.filter_response(id, 3, [(tp(0), no_records(1))]), None);
}

#[test]
fn session_epoch_wraps_to_one() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 1, NOW);
    sessions.sessions.get_mut(&id).expect("the session exists").epoch = i32::MAX;
    assert!(incremental(&mut sessions, (id, i32::MAX), &[], &[]).is_ok());
    assert!(incremental(&mut sessions, (id, 1), &[], &[]).is_ok());
}

#[test]
fn session_rejects_switch_from_topic_names_to_ids() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 1, NOW);
    let alice = consumer("alice");
    let result =
        sessions.new_context(SessionRequest { by_id: true, ..request(&alice, (id, 1)) }, &mut Vec::new(), &[], NOW);
    assert_eq!(result, Err(ErrorCode::FetchSessionTopicIdError));
}

#[test]
fn full_request_closes_existing_session() {
    for (epoch, context) in [(INITIAL_EPOCH, FetchContext::Full), (FINAL_EPOCH, FetchContext::Sessionless)] {
        let mut sessions = FetchSessionCache::new(10);
        let id = open_session(&mut sessions, false, 4, NOW);
        assert_eq!(
            sessions.new_context(request(&consumer("alice"), (id, epoch)), &mut Vec::new(), &[], NOW),
            Ok(context)
        );
        assert_eq!((sessions.len(), sessions.partitions()), (0, 0));
    }
}

#[test]
fn session_closes_when_it_has_no_partitions() {
    let mut sessions = FetchSessionCache::new(10);
    let id = open_session(&mut sessions, false, 1, NOW);
    assert_eq!(incremental(&mut sessions, (id, 1), &[], &[0]), Ok(vec![]));
    assert_eq!((sessions.len(), sessions.partitions()), (0, 0));
    assert_eq!(open_session(&mut sessions, false, 0, NOW), 0);
}

#[test]
fn full_cache_evicts_only_stale_or_lower_priority_sessions() {
    // The new session (is a follower's, partitions, time), and whether it evicts a consumer session of 3 partitions.
    for (privileged, partitions, now, finds_room) in [
        (false, 9, NOW, false),
        (false, 9, MonotonicMillis(EVICTION_MS), false),
        (false, 1, LATER, true),
        (true, 1, NOW, true),
    ] {
        let mut sessions = FetchSessionCache::new(1);
        open_session(&mut sessions, false, 3, NOW);
        let id = open_session(&mut sessions, privileged, partitions, now);
        assert_eq!(id != 0, finds_room, "privileged {privileged}, {partitions} partitions, at {now:?}");
        assert_eq!((sessions.len(), sessions.evictions()), (1, u64::from(finds_room)));
    }
    // An old session that is still in use is evicted only for a larger one.
    for (partitions, finds_room) in [(3, false), (4, true)] {
        let mut sessions = FetchSessionCache::new(1);
        let id = open_session(&mut sessions, false, 3, NOW);
        use_later(&mut sessions, id);
        assert_eq!(open_session(&mut sessions, false, partitions, LATER) != 0, finds_room, "{partitions} partitions");
    }
    // An active follower session is never evicted for a consumer session.
    let mut sessions = FetchSessionCache::new(1);
    let id = open_session(&mut sessions, true, 1, NOW);
    use_later(&mut sessions, id);
    assert_eq!(open_session(&mut sessions, false, 50, LATER), 0);
}

#[test]
fn session_closes_when_it_exceeds_memory_limit() {
    let mut sessions = with_room_for(4);
    assert_eq!(open_session(&mut sessions, false, 5, NOW), 0);
    let id = open_session(&mut sessions, false, 3, NOW);
    assert_eq!(incremental(&mut sessions, (id, 1), &[(3, 0)], &[]).map(|partitions| partitions.len()), Ok(4));
    assert_eq!(incremental(&mut sessions, (id, 2), &[(4, 0)], &[]), Err(ErrorCode::FetchSessionIdNotFound));
    assert_eq!((sessions.len(), sessions.partitions()), (0, 0));
}

#[test]
fn session_ids_are_positive_and_unique() {
    let mut sessions = FetchSessionCache::new(10);
    let mut ids = [0, -4, 8, 8, 9].into_iter();
    let mut open = |sessions: &mut FetchSessionCache| {
        sessions.open(consumer("alice"), BY_NAME, [(tp(0), fetch_from(0), no_records(0))], NOW, || {
            ids.next().expect("enough ids")
        })
    };
    assert_eq!((open(&mut sessions), open(&mut sessions)), (8, 9));
}

#[test]
fn cache_evicts_idle_sessions_or_consumers_for_follower_at_memory_limit() {
    for (privileged, now, evictions) in [(false, NOW, 0), (false, LATER, 1), (true, NOW, 1)] {
        let mut sessions = with_room_for(4);
        open_session(&mut sessions, false, 2, NOW);
        open_session(&mut sessions, false, 2, NOW);
        assert_eq!(
            (open_session(&mut sessions, privileged, 5, now), sessions.len()),
            (0, 2),
            "the session exceeds the memory limit"
        );
        assert_eq!(open_session(&mut sessions, privileged, 2, now) != 0, evictions > 0);
        assert_eq!((sessions.evictions(), sessions.partitions()), (evictions, 4));
    }
}

#[test]
fn follower_session_evicts_consumer_when_it_grows_past_memory_limit() {
    let mut sessions = with_room_for(4);
    open_session(&mut sessions, false, 2, NOW);
    let id = open_session(&mut sessions, true, 2, NOW);
    assert_eq!(incremental(&mut sessions, (id, 1), &[(2, 0)], &[]).map(|partitions| partitions.len()), Ok(3));
    assert_eq!((sessions.len(), sessions.partitions()), (1, 3));
}

#[test]
fn cache_keeps_two_sessions_per_follower_after_repeated_reconnects() {
    let mut sessions = FetchSessionCache::new(100);
    open_session(&mut sessions, false, 3, NOW);
    let ids: Vec<i32> = (0..10).map(|millis| open_session(&mut sessions, true, 3, MonotonicMillis(millis))).collect();
    assert_eq!((sessions.len(), sessions.partitions()), (3, 9));
    assert!(incremental(&mut sessions, (ids[8], 1), &[], &[]).is_ok());
}

#[test]
fn session_is_neither_used_nor_closed_by_other_owner() {
    let mut sessions = FetchSessionCache::new(10);
    let eve = consumer("eve");
    for privileged in [false, true] {
        let id = open_session(&mut sessions, privileged, 1, NOW);
        let mut send = |epoch| sessions.new_context(request(&eve, (id, epoch)), &mut Vec::new(), &[], NOW);
        assert_eq!([send(1), send(7)], [const { Err(ErrorCode::FetchSessionIdNotFound) }; 2]);
        assert!(send(FINAL_EPOCH).is_ok() && send(INITIAL_EPOCH).is_ok());
        assert_eq!(incremental(&mut sessions, (id, 1), &[], &[]), Ok(vec![(0, 0)]));
    }
}

#[test]
fn new_session_removes_expired_ones_although_cache_has_room() {
    for (now, remaining) in [(EXPIRY_MS, 2), (EXPIRY_MS + 1, 1)] {
        let mut sessions = FetchSessionCache::new(10);
        open_session(&mut sessions, false, 3, NOW);
        open_session(&mut sessions, false, 3, MonotonicMillis(now));
        assert_eq!((sessions.len(), sessions.evictions()), (remaining, 0));
    }
}

#[test]
fn uncacheable_request_reads_all_partitions_and_ends_its_session_without_evicting() {
    let mut sessions = with_room_for(4);
    open_session(&mut sessions, false, 3, NOW);
    let eve = consumer("eve");
    let id = open_as(&mut sessions, eve.clone(), 1, NOW);
    let mut requested = vec![(tp(1), fetch_from(0))];
    let denied = SessionRequest { is_cacheable: false, ..request(&eve, (id, 1)) };
    assert_eq!(sessions.new_context(denied, &mut requested, &[], NOW), Ok(FetchContext::Sessionless));
    assert_eq!((requested.len(), sessions.partitions(), sessions.evictions()), (2, 3, 0));
    assert_eq!((sessions.bytes, sessions.shares.len()), (3 * partition_bytes(&tp(0)), 1));
}

#[test]
fn principals_get_equal_shares_of_slots_and_memory_and_never_evict_follower() {
    for mut sessions in [FetchSessionCache::new(8), with_room_for(8)] {
        let follower = open_session(&mut sessions, true, 1, NOW);
        let mut open_all = |user| (0..20).take_while(|_| open_as(&mut sessions, consumer(user), 1, NOW) != 0).count();
        assert_eq!(["eve", "bob", "eve", "carol"].map(&mut open_all), [7, 3, 0, 2]);
        assert!(sessions.sessions.contains_key(&follower));
    }
}

#[test]
fn larger_session_does_not_evict_active_one_of_other_principal() {
    let mut sessions = FetchSessionCache::new(1);
    let id = open_session(&mut sessions, false, 1, NOW);
    use_later(&mut sessions, id);
    assert_eq!(open_as(&mut sessions, consumer("eve"), 50, LATER), 0);
}

#[test]
fn charge_for_partition_covers_its_entries() {
    let bytes = 2 * (size_of::<(u64, CachedPartition)>() + size_of::<(SessionPartition, u64)>());
    assert!(bytes <= PARTITION_BYTES, "raise PARTITION_BYTES to {bytes}");
}
