use super::*;
use crate::metrics::ServerMetrics;
use futures_util::FutureExt;
use metadata::config::Properties;

const MIB: usize = 1 << 20;

/// Returns the default budget: a limit of 256 MiB, and a ceiling of 384 MiB.
fn budget() -> Arc<RequestBudget> {
    RequestBudget::new(&ServerLimits::new(&Properties::new()), ServerMetrics::default().budget("clients"))
}

fn active(bytes: usize) -> MemoryUsage {
    MemoryUsage { active: bytes, delayed: 0 }
}

fn holding(budget: &Arc<RequestBudget>, bytes: usize, waiting_for: WaitingFor) -> BudgetShare {
    let mut share = budget.share(Arc::default());
    share.set(active(bytes), waiting_for).unwrap();
    share
}

fn demand(bytes: usize) -> Demand {
    Demand { total_bytes: bytes, extra_bytes: bytes }
}

fn is_evicted(share: &BudgetShare) -> bool {
    share.holder.stop.notified().now_or_never().is_some()
}

/// Makes the share's last progress seem `age` old.
fn age(share: &mut BudgetShare, age: Duration, waiting_for: WaitingFor) {
    share.progress.0 = Instant::from_nanos(time::now().as_nanos() - age.as_nanos() as u64);
    share.set(share.charged, waiting_for).unwrap();
}

#[test]
fn budget_sums_all_shares_and_releases_each_on_drop() {
    let budget = budget();
    let mut one = holding(&budget, 200 * MIB, WaitingFor::Peer);
    let two = holding(&budget, 56 * MIB, WaitingFor::Node);
    assert!(budget.is_exhausted());
    one.set(active(MIB), WaitingFor::Peer).unwrap();
    assert_eq!(budget.used(), 57 * MIB);
    drop((one, two));
    assert_eq!((budget.used(), budget.holders.lock().by_id.len()), (0, 0));
}

#[test]
fn larger_requests_lose_their_room_before_smaller_ones() {
    let budget = budget();
    let mut full = holding(&budget, 100 * MIB, WaitingFor::Node);
    let asking = budget.share(Arc::default());
    let room = || [SMALL_BYTES, MIB, 30 * MIB].map(|bytes| asking.has_room(demand(bytes)));
    assert_eq!(room(), [true, true, false]);
    full.set(active(256 * MIB), WaitingFor::Node).unwrap();
    assert_eq!(room(), [true, false, false]);
}

#[test]
fn overdraft_covers_one_request_until_it_has_released_its_memory() {
    runtime::task::block_on_real(async {
        let budget = budget();
        let _full = holding(&budget, 256 * MIB, WaitingFor::Node);
        let mut first = budget.share(Arc::default());
        let mut second = budget.share(Arc::default());
        first.wait_for_room(demand(MIB)).await;
        assert!(first.has_room(demand(MIB)) && !first.has_room(demand(3 * MIB)));
        first.start_request();
        first.settle(MIB);
        assert!(!first.has_room(demand(MIB)));
        assert!(second.wait_for_room(demand(MIB)).now_or_never().is_none());
        first.settle(0);
        second.wait_for_room(demand(MIB)).await;
        assert!(second.has_room(demand(MIB)));
    });
}

#[test]
fn waiting_request_evicts_only_stalled_holders_and_only_as_many_as_needed() {
    runtime::task::block_on_real(async {
        let budget = budget();
        let mut shares = [60, 60, 60, 80].map(|mib| holding(&budget, mib * MIB, WaitingFor::Node));
        time::sleep(PEER_STALL + Duration::from_millis(20)).await;
        // In this order, a delay between the two cannot change which is older.
        age(&mut shares[1], PEER_STALL + Duration::from_millis(15), WaitingFor::Peer);
        age(&mut shares[0], PEER_STALL + Duration::from_millis(1), WaitingFor::Peer);
        budget.make_room(demand(MIB), u64::MAX).await;
        assert_eq!(shares.each_ref().map(is_evicted), [false, true, false, false]);
        assert_eq!(shares[1].set(active(MIB), WaitingFor::Peer), Err(Evicted));
        assert_eq!(budget.used(), 200 * MIB);
    });
}

#[test]
fn trickle_is_no_progress() {
    let mut share = holding(&budget(), 10 * MIB, WaitingFor::Peer);
    let start = share.progress.0;
    let later = share.progress.0 + PEER_STALL;
    share.moved(MIB - 1, later);
    assert_eq!(share.progress.0, start);
    share.moved(1, later);
    assert_eq!(share.progress.0, later);
}

#[test]
fn ceiling_evicts_largest_holder_even_if_it_is_the_caller() {
    let budget = budget();
    let mut shares = [90, 150, 100].map(|mib| holding(&budget, mib * MIB, WaitingFor::Node));
    let _last = holding(&budget, 50 * MIB, WaitingFor::Node);
    assert_eq!(shares.each_ref().map(is_evicted), [false, true, false]);
    assert_eq!(shares[0].set(active(300 * MIB), WaitingFor::Node), Err(Evicted));
    assert_eq!(budget.used(), 150 * MIB);
}

#[test]
fn delayed_requests_take_no_room_and_are_evicted_at_the_ceiling_before_larger_active_ones() {
    let budget = budget();
    let delayed = [60; 5].map(|mib| {
        let mut share = budget.share(Arc::default());
        share.set(MemoryUsage { active: 0, delayed: mib * MIB }, WaitingFor::Node).unwrap();
        share
    });
    assert!(budget.share(Arc::default()).has_room(demand(100 * MIB)));
    let large = holding(&budget, 100 * MIB, WaitingFor::Peer);
    assert_eq!(delayed.each_ref().map(is_evicted), [false, false, false, true, true]);
    assert!(!is_evicted(&large));
}

#[test]
fn request_that_never_fits_evicts_stalled_holder_of_overdraft_although_usage_is_low() {
    runtime::task::block_on_real(async {
        let budget = budget();
        let mut unread = budget.share(Arc::default());
        let mut next = budget.share(Arc::default());
        unread.wait_for_room(demand(200 * MIB)).await;
        unread.start_request();
        unread.set(active(MIB), WaitingFor::Peer).unwrap();
        let closing = async move {
            unread.holder.stop.notified().await;
            drop(unread);
        };
        let both = futures_util::future::join(closing, next.wait_for_room(demand(200 * MIB)));
        time::timeout(Duration::from_secs(60), both).await.expect("the overdraft is passed on");
    });
}

#[test]
fn queued_writes_stop_their_own_connection_first_and_take_no_room_from_other_requests() {
    let budget = budget();
    let room = || [0, MIB, 16 * MIB].map(|own_bytes| budget.has_room_to_queue(own_bytes));
    let first = budget.queue(20 * MIB);
    assert_eq!(room(), [true, true, false]);
    let second = budget.queue(50 * MIB);
    assert_eq!(room(), [true, false, false]);
    let third = budget.queue(60 * MIB);
    assert_eq!(room(), [false; 3]);
    assert!(budget.fits(demand(100 * MIB)));
    drop((first, second, third));
    assert_eq!(budget.queued_bytes(), 0);
}

#[test]
fn waiting_request_evicts_no_connection_that_slow_disk_keeps_waiting() {
    runtime::task::block_on_real(async {
        let budget = budget();
        let stalled = |waiting_for| {
            let share = holding(&budget, 100 * MIB, waiting_for);
            share.holder.holding.lock().as_mut().unwrap().stalls_at = Instant::from_nanos(0);
            share
        };
        let shares = [WaitingFor::Node, WaitingFor::Peer, WaitingFor::Peer].map(stalled);
        let _queued = budget.queue(MIB);
        shares[2].begin_write();
        budget.evict_stalled(demand(MIB), u64::MAX);
        assert_eq!(shares.each_ref().map(is_evicted), [false, true, false]);
    });
}
