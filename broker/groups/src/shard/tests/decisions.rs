//! Tests of the decisions of a consumer group, and their reasons.

use super::*;

fn expire(shard: &mut GroupShard, now: u64) {
    let effects = shard.expire(clock(now), &Orders);
    apply_effects(shard, effects, now);
}

#[test]
fn rebalance_names_dead_member_that_it_waited_for() {
    let mut shard = shard();
    assert_eq!(send(&mut shard, &heartbeat("a", 0), 0).0, Ok(2));
    shard.take_decisions();
    assert_eq!(send(&mut shard, &heartbeat("b", 0), 5_000).0, Ok(3));
    expire(&mut shard, 45_000);
    assert_eq!(send(&mut shard, &heartbeat("b", 3), 47_000).0, Ok(4));

    let expiry = "expired after 45.0 s without a heartbeat (group.consumer.session.timeout.ms)";
    assert_eq!(
        decided(&mut shard),
        [
            "adds b to group g",
            "starts a rebalance of group g for group epoch 3: b joined",
            &format!("removes a from group g: its session {expiry}"),
            &format!("starts a rebalance of group g for group epoch 4: the session of a {expiry}"),
            &format!(
                "completes the rebalance of group g in 42.0 s, with 1 member in group epoch 4: it waited 40.0 s, until \
                 the session of a {expiry}"
            ),
        ]
    );

    assert_eq!(send(&mut shard, &heartbeat("b", 4), 50_000).0, Ok(4));
    assert_eq!(shard.take_decisions(), []);
}

#[test]
fn nothing_is_decided_when_append_fails() {
    let mut shard = shard();
    assert_eq!(send(&mut shard, &heartbeat("a", 0), 0).0, Ok(2));
    shard.take_decisions();

    let dropped = shard.expire(clock(45_000), &Orders);
    shard.on_append_failed(&dropped.records);
    assert_eq!(shard.take_decisions(), []);

    expire(&mut shard, 45_500);
    let names: Vec<&str> = shard.take_decisions().iter().map(|decision| decision.what.name()).collect();
    assert_eq!(names, ["member-removed", "rebalance-started", "rebalance-ended"]);
}

#[test]
fn static_member_leaves_and_is_replaced_without_rebalance() {
    let mut shard = shard();
    let timeouts = GroupTimeouts { session_timeout: Some(Duration::from_secs(50)), ..GroupTimeouts::default() };
    shard.configure_group("g".into(), timeouts);
    let of_instance = |member, epoch| HeartbeatRequest { instance: Some("i".into()), ..heartbeat(member, epoch) };
    assert_eq!(send(&mut shard, &of_instance("a", 0), 0).0, Ok(2));
    shard.take_decisions();

    assert_eq!(send(&mut shard, &of_instance("a", -2), 1).0, Ok(-2));
    assert_eq!(send(&mut shard, &of_instance("b", 0), 2).0, Ok(2));
    assert_eq!(
        decided(&mut shard),
        [
            "keeps the assignment of a in group g for up to 50.0 s (consumer.session.timeout.ms): the static member \
             left temporarily",
            "replaces a in group g with b, which has the same group.instance.id",
        ]
    );
}

#[test]
fn new_coordinator_resumes_only_unfinished_rebalance() {
    let load = |log: &[Record]| {
        let mut loaded = GroupShard::new(GroupCoordinatorConfig::default());
        log.iter().for_each(|record| loaded.load(record.clone()));
        loaded.loaded(clock(0));
        decided(&mut loaded)
    };
    let mut first = shard();
    let mut log = send(&mut first, &heartbeat("a", 0), 0).1;
    assert_eq!(load(&log), [""; 0]);

    log.extend(send(&mut first, &heartbeat("b", 0), 0).1);
    assert_eq!(load(&log), ["resumes the rebalance of group g for group epoch 3, which it has loaded from the log"]);
}
