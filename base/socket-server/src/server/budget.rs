//! The memory budget of requests (`queued.max.request.bytes`, KIP-72). A connection is charged for a request from its
//! first byte until the last byte of its response: for the frame, for the estimate of `protocol::cost` while it is
//! handled or waits, and for the response. The budget allocates nothing: connections report what they hold.
//!
//! How far a request may fill the budget depends on its size, so that larger requests cannot keep smaller ones out:
//!
//! | Size | Is read and started while the usage is below |
//! |---|---|
//! | Up to 64 KiB | Always |
//! | Up to 2 MiB | The limit |
//! | More | Half the limit |
//!
//! Otherwise it waits in a queue, and the connection is not read. One request of each size may overdraw the budget, so
//! that unfinished requests cannot deadlock. Delayed requests, such as long polls, do not count for this: their senders
//! choose how long they last, so waiting for them would not end.
//!
//! Waiting alone would let a peer keep memory for ever, so the budget also closes connections:
//!
//! - While a request waits, those that hold memory and have stalled, the longest stall first. A connection stalls after
//!   a second in which its peer moved neither 64 KiB nor a tenth of what it holds, or after a longer wait for the node.
//! - Small requests never wait, but they can have large responses, and delayed ones add up. Well above the limit, at
//!   the ceiling, the largest holders are therefore closed too.
//!
//! Writes that wait for a slow disk are counted apart, so that they take no room from those for other disks:
//!
//! | If they fill | Then |
//! |---|---|
//! | A sixteenth of the limit, on one connection | That connection is not read |
//! | A quarter, on all connections | Nor is any other that has such a write |
//! | Half | No Produce request starts |
//!
//! A connection that waits for the node does not stall meanwhile. Closing it would drop the records that a producer with
//! `acks=0` has sent.

use super::ServerLimits;
use crate::metrics::BudgetGauges;
use collections::SortedMap;
use runtime::{
    sync::{Lock, LockRank, Notify, OwnedSemaphorePermit, Semaphore},
    time::{self, Instant},
};
use std::{
    cmp::Reverse,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

/// Requests up to this size never wait, because one socket read can return as much.
pub(super) const SMALL_BYTES: usize = 64 << 10;
/// The upper end of the middle size class, which has the requests of a producer with default settings.
const MEDIUM_BYTES: usize = 2 << 20;
/// A connection that holds less is not charged, so that ordinary requests touch no shared state.
const CHARGED_BYTES_MIN: usize = 32 << 10;
/// The least distance between the limit and the ceiling.
const HEADROOM_BYTES_MIN: usize = 64 << 20;
/// At this usage many large requests are arriving concurrently, and copying a chunk of each would delay small requests.
const BUSY_BYTES: usize = 8 << 20;
/// After how long a connection has stalled if it waits for its peer, and if it waits for the node. A large holder keeps
/// only other large requests waiting, and gets the time after which a client gives up (`request.timeout.ms`).
const PEER_STALL: Duration = Duration::from_secs(1);
const NODE_STALL: Duration = Duration::from_secs(5);
const NODE_STALL_LARGE: Duration = Duration::from_secs(30);
/// How often the first waiting request looks for stalled connections.
const RECLAIM_INTERVAL: Duration = Duration::from_millis(100);

/// The memory that a group of connections shares.
pub(super) struct RequestBudget {
    medium: SizeClass,
    large: SizeClass,
    ceiling: usize,
    /// The gauge `used` is the running total of all usage.
    gauges: BudgetGauges,
    /// The part that is not in delayed requests.
    active: AtomicI64,
    /// The bytes of the writes that wait for a slow disk, which are not part of the usage.
    queued: AtomicUsize,
    /// The monotonic time, in nanoseconds, until which connections may still be catching up with the last such write.
    catches_up_until_ns: AtomicU64,
    holders: Lock<Holders>,
    released: Notify,
}

struct SizeClass {
    limit: usize,
    /// Held by the first waiting request, so that a release wakes one task and not all.
    queue: Semaphore,
    overdraft: Arc<Semaphore>,
}

#[derive(Default)]
struct Holders {
    next: u64,
    by_id: SortedMap<u64, Arc<Holder>>,
}

/// What the budget knows of one connection.
struct Holder {
    /// `None` once the connection is evicted.
    holding: Lock<Option<Holding>>,
    /// Whether the connection's task is in the handler of a write, where the disk may block it.
    is_writing: AtomicBool,
    stop: Arc<Notify>,
}

#[derive(Clone, Copy)]
struct Holding {
    usage: MemoryUsage,
    waiting_for: WaitingFor,
    stalls_at: Instant,
    /// If the connection has an overdraft, whether it is that of the large requests.
    overdraft: Option<bool>,
}

/// The memory of one connection, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MemoryUsage {
    /// Requests that are arriving or running, and responses.
    pub(super) active: usize,
    /// Requests that have started and wait for an event.
    pub(super) delayed: usize,
}

/// One connection's part of a budget. Dropping it releases the bytes.
pub(super) struct BudgetShare {
    budget: Arc<RequestBudget>,
    id: u64,
    holder: Arc<Holder>,
    charged: MemoryUsage,
    /// When the connection last made progress, and the bytes that it has moved since.
    progress: (Instant, usize),
    overdraft: Option<Overdraft>,
}

/// The memory of one write that waits for a slow disk. Dropping it releases the bytes.
pub(super) struct QueuedBytes {
    budget: Arc<RequestBudget>,
    bytes: usize,
}

/// The right of one request to exceed the limit of its size class.
struct Overdraft {
    _permit: OwnedSemaphorePermit,
    is_large: bool,
    has_started: bool,
}

/// Memory that a request needs in order to continue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// The size of the request, as far as it is known.
    pub(super) total_bytes: usize,
    /// The part that is not charged yet.
    pub(super) extra_bytes: usize,
}

/// Who has to act before a connection can release its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitingFor {
    Peer,
    Node,
}

/// The budget has taken a connection's share back, and the connection must close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Evicted;

impl RequestBudget {
    pub(super) fn new(limits: &ServerLimits, gauges: BudgetGauges) -> Arc<Self> {
        let limit = limits.queued_bytes_max;
        gauges.limit.set(signed(limit));
        let class = |limit| SizeClass { limit, queue: Semaphore::new(1), overdraft: Arc::new(Semaphore::new(1)) };
        Arc::new(Self {
            medium: class(limit),
            large: class(limit / 2),
            ceiling: limit.saturating_add((limit / 2).max(limits.request_bytes_max).max(HEADROOM_BYTES_MIN)),
            gauges,
            active: AtomicI64::new(0),
            queued: AtomicUsize::new(0),
            catches_up_until_ns: AtomicU64::new(0),
            holders: Lock::new(LockRank::Server, Holders::default()),
            released: Notify::new(),
        })
    }

    /// Returns an empty share for a connection, whose `stop` is notified if it is evicted.
    pub(super) fn share(self: &Arc<Self>, stop: Arc<Notify>) -> BudgetShare {
        let now = time::now();
        let holding =
            Holding { usage: MemoryUsage::default(), waiting_for: WaitingFor::Peer, stalls_at: now, overdraft: None };
        let holder = Arc::new(Holder {
            holding: Lock::new(LockRank::MemoryHolding, Some(holding)),
            is_writing: AtomicBool::new(false),
            stop,
        });
        let mut holders = self.holders.lock();
        let id = holders.next;
        holders.next += 1;
        holders.by_id.insert(id, holder.clone());
        BudgetShare { budget: self.clone(), id, holder, charged: holding.usage, progress: (now, 0), overdraft: None }
    }

    /// Returns whether usage has reached the limit.
    pub(super) fn is_exhausted(&self) -> bool {
        self.active() >= self.medium.limit
    }

    /// Returns whether reads of large requests should yield to small requests.
    pub(super) fn is_busy(&self) -> bool {
        self.active() >= BUSY_BYTES
    }

    /// Returns the most that a request is charged for its estimate, so that no connection holds the whole budget. A
    /// request whose estimate does not fit still waits for the overdraft, and so runs without another of its size.
    pub(super) fn working_bytes_max(&self) -> usize {
        MEDIUM_BYTES.max(self.medium.limit / 4)
    }

    /// Charges a write that waits for a slow disk.
    pub(super) fn queue(self: &Arc<Self>, bytes: usize) -> QueuedBytes {
        self.queued.fetch_add(bytes, Ordering::Relaxed);
        QueuedBytes { budget: self.clone(), bytes }
    }

    /// Returns the memory of all writes that wait for a slow disk.
    pub(super) fn queued_bytes(&self) -> usize {
        self.queued.load(Ordering::Relaxed)
    }

    /// Returns whether a connection may start another write, if it has `own_bytes` of those that wait for a slow disk.
    #[inline]
    pub(super) fn has_room_to_queue(&self, own_bytes: usize) -> bool {
        let limit = self.medium.limit;
        match own_bytes {
            0 => self.queued_bytes() <= limit / 2,
            _ => own_bytes < limit / 16 && self.queued_bytes() < limit / 4,
        }
    }

    /// Returns whether a slow disk may be the reason why the node keeps connections waiting.
    fn waits_for_disk(&self, now: Instant) -> bool {
        self.queued_bytes() > 0 || now.as_nanos() < self.catches_up_until_ns.load(Ordering::Relaxed)
    }

    fn used(&self) -> usize {
        usize::try_from(self.gauges.used.get()).unwrap_or(0)
    }

    fn active(&self) -> usize {
        usize::try_from(self.active.load(Ordering::Relaxed)).unwrap_or(0)
    }

    fn class(&self, is_large: bool) -> &SizeClass {
        if is_large { &self.large } else { &self.medium }
    }

    fn fits(&self, demand: Demand) -> bool {
        self.active() + demand.extra_bytes < self.class(demand.is_large()).limit
    }

    fn change(&self, before: MemoryUsage, after: MemoryUsage) {
        let active = signed(after.active) - signed(before.active);
        self.gauges.used.inc_by(active + signed(after.delayed) - signed(before.delayed));
        self.active.fetch_add(active, Ordering::Relaxed);
        if active < 0 && [&self.medium, &self.large].iter().any(|class| class.queue.available_permits() == 0) {
            self.released.notify_waiters();
        }
    }

    /// Waits until the demand fits, and meanwhile evicts stalled connections other than `waiter`.
    async fn make_room(&self, demand: Demand, waiter: u64) {
        let mut next_reclaim = time::sleep(RECLAIM_INTERVAL);
        loop {
            let mut released = pin!(self.released.notified());
            released.as_mut().enable();
            if self.fits(demand) {
                return;
            }
            runtime::select! {
                () = &mut next_reclaim => {
                    self.evict_stalled(demand, waiter);
                    next_reclaim.reset(time::now() + RECLAIM_INTERVAL);
                }
                () = released => {}
            }
        }
    }

    /// Frees more than `demand` needs, so that the room lasts. A large request never displaces a smaller one that the
    /// node keeps waiting.
    fn evict_stalled(&self, demand: Demand, waiter: u64) {
        let limit = self.class(demand.is_large()).limit;
        let now = time::now();
        let target = limit.saturating_sub(demand.extra_bytes.min(self.working_bytes_max()));
        let waits_for_disk = self.waits_for_disk(now);
        let has_stalled = |it: Holding| it.stalls_at < now && (it.waiting_for == WaitingFor::Peer || !waits_for_disk);
        let rank = |id, holding @ Holding { usage, waiting_for, stalls_at, .. }| {
            let may_go = waiting_for == WaitingFor::Peer || !demand.is_large() || usage.active > MEDIUM_BYTES;
            (may_go && usage.active > 0 && has_stalled(holding) && id != waiter).then_some((stalls_at, 0))
        };
        self.evict(rank, || self.active() >= target - target / 8);
        // A request that exceeds its limit alone needs the overdraft, however little its holder has.
        if !self.fits(demand) {
            let blocks = |it: Holding| it.overdraft == Some(demand.is_large()) && has_stalled(it);
            self.evict(|id, holding| (blocks(holding) && id != waiter).then_some((now, 0)), || true);
        }
    }

    /// Takes from the kind of usage that there is more of. Stalled connections go first, and then the largest.
    fn evict_largest(&self) {
        let is_mostly_active = 2 * self.active() >= self.used();
        let now = time::now();
        let rank = |_, Holding { usage, stalls_at, .. }| {
            let (since, bytes) =
                if is_mostly_active { (stalls_at.min(now), usage.active) } else { (now, usage.delayed) };
            (bytes > 0).then_some((since, bytes))
        };
        self.evict(rank, || self.used() >= self.ceiling - self.ceiling / 8);
    }

    /// Evicts the connections that have a `rank` while memory `is_short`: by earliest time, most bytes, and newest.
    /// One that is in the middle of a write could free nothing before the disk answers.
    fn evict(&self, rank: impl Fn(u64, Holding) -> Option<(Instant, usize)>, is_short: impl Fn() -> bool) {
        let holders = self.holders.lock();
        let mut candidates: Vec<_> = (holders.by_id.iter())
            .filter(|(_, holder)| !holder.is_writing.load(Ordering::Relaxed))
            .filter_map(|(id, holder)| {
                let (since, bytes) = rank(*id, (*holder.holding.lock())?)?;
                Some(((since, Reverse((bytes, *id))), holder))
            })
            .collect();
        candidates.sort_by_key(|(order, _)| *order);
        let mut count = 0;
        for (_, holder) in candidates.iter().take_while(|_| is_short()) {
            self.release(holder);
            holder.stop.notify_one();
            count += 1;
        }
        if count > 0 {
            tracing::warn!(connections = count, "closing connections: queued.max.request.bytes is exhausted");
        }
    }

    fn release(&self, holder: &Holder) {
        let holding = holder.holding.lock().take();
        self.change(holding.map(|holding| holding.usage).unwrap_or_default(), MemoryUsage::default());
    }
}

impl QueuedBytes {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for QueuedBytes {
    fn drop(&mut self) {
        self.budget.catches_up_until_ns.store((time::now() + NODE_STALL).as_nanos(), Ordering::Relaxed);
        self.budget.queued.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Demand {
    fn is_large(self) -> bool {
        self.total_bytes > MEDIUM_BYTES
    }
}

impl BudgetShare {
    pub(super) fn budget(&self) -> &Arc<RequestBudget> {
        &self.budget
    }

    /// Moves the connection to `budget`, unless it is there. The next [`Self::set`] charges it.
    pub(super) fn move_to(&mut self, budget: &Arc<RequestBudget>) {
        if !Arc::ptr_eq(&self.budget, budget) {
            *self = budget.share(self.holder.stop.clone());
        }
    }

    /// Reports how many bytes the connection holds, and whom it is about to wait for.
    ///
    /// # Errors
    /// The connection has been evicted, possibly because of these bytes.
    #[inline]
    pub(super) fn set(&mut self, usage: MemoryUsage, waiting_for: WaitingFor) -> Result<(), Evicted> {
        let charged = |bytes| if bytes < CHARGED_BYTES_MIN { 0 } else { bytes };
        let usage = MemoryUsage { active: charged(usage.active), delayed: charged(usage.delayed) };
        let none = MemoryUsage::default();
        if usage == none && self.charged == none { Ok(()) } else { self.charge(usage, waiting_for) }
    }

    fn charge(&mut self, usage: MemoryUsage, waiting_for: WaitingFor) -> Result<(), Evicted> {
        if self.charged.active == 0 {
            self.progress = (time::now(), 0);
        }
        let patience = match waiting_for {
            WaitingFor::Peer => PEER_STALL,
            WaitingFor::Node if usage.active > MEDIUM_BYTES => NODE_STALL_LARGE,
            WaitingFor::Node => NODE_STALL,
        };
        let overdraft = self.overdraft.as_ref().map(|overdraft| overdraft.is_large);
        let holding = Holding { usage, waiting_for, stalls_at: self.progress.0 + patience, overdraft };
        *self.holder.holding.lock().as_mut().ok_or(Evicted)? = holding;
        self.budget.change(std::mem::replace(&mut self.charged, usage), usage);
        if self.budget.used() >= self.budget.ceiling {
            self.budget.evict_largest();
            self.holder.holding.lock().ok_or(Evicted)?;
        }
        Ok(())
    }

    /// Reports bytes that the connection has received or sent.
    #[inline]
    pub(super) fn moved(&mut self, bytes: usize, now: Instant) {
        self.progress.1 += bytes;
        if self.progress.1 >= SMALL_BYTES.max(self.charged.active / 10) {
            self.advanced(now);
        }
    }

    /// Reports progress other than moved bytes: the node has produced or sent a response.
    #[inline]
    pub(super) fn advanced(&mut self, now: Instant) {
        self.progress = (now, 0);
    }

    /// Reports that the handler of a write is about to run on the connection's task.
    #[inline]
    pub(super) fn begin_write(&self) {
        self.holder.is_writing.store(true, Ordering::Relaxed);
    }

    /// Reports that this handler has returned. The time that the disk took is not the peer's stall.
    #[inline]
    pub(super) fn end_write(&mut self, now: Instant) {
        self.advanced(now);
        if self.charged != MemoryUsage::default()
            && let Some(holding) = self.holder.holding.lock().as_mut()
        {
            holding.stalls_at = holding.stalls_at.max(now + PEER_STALL);
        }
        self.holder.is_writing.store(false, Ordering::Relaxed);
    }

    /// Returns the bytes of started requests at which the connection starts no further one.
    pub(super) fn in_flight_bytes_max(&self) -> usize {
        let is_short = self.overdraft.is_some() || self.budget.is_exhausted();
        if is_short { SMALL_BYTES } else { SMALL_BYTES.max(self.budget.medium.limit / 8) }
    }

    /// Returns whether a request may continue now.
    #[inline]
    pub(super) fn has_room(&self, demand: Demand) -> bool {
        demand.total_bytes <= SMALL_BYTES
            || self.budget.fits(demand)
            || self.overdraft.as_ref().is_some_and(|it| it.is_large == demand.is_large() && !it.has_started)
    }

    /// Waits for the turn of a request that has no room. Cancel safe.
    pub(super) async fn wait_for_room(&mut self, demand: Demand) {
        // The request has outgrown its size class.
        self.end_overdraft_if(|overdraft, _| !overdraft.has_started);
        let budget = &*self.budget;
        let is_large = demand.is_large();
        let _first = budget.class(is_large).queue.acquire().await;
        runtime::select! {
            () = budget.make_room(demand, self.id) => {}
            permit = budget.class(is_large).overdraft.clone().acquire_owned() => {
                let permit = permit.expect("the semaphore is never closed");
                self.overdraft = Some(Overdraft { _permit: permit, is_large, has_started: false });
            }
        }
        self.progress = (time::now(), 0);
    }

    /// Reports that a request starts. An overdraft covers only one.
    #[inline]
    pub(super) fn start_request(&mut self) {
        if let Some(overdraft) = &mut self.overdraft {
            overdraft.has_started = true;
        }
    }

    /// Passes the overdraft on if its request can be read without it, or has started and now holds few `running_bytes`,
    /// which include its unsent response.
    #[inline]
    pub(super) fn settle(&mut self, running_bytes: usize) {
        self.end_overdraft_if(|overdraft, budget| match overdraft.has_started {
            true => running_bytes <= SMALL_BYTES,
            false => budget.active() < budget.class(overdraft.is_large).limit,
        });
    }

    #[inline]
    fn end_overdraft_if(&mut self, is_over: impl FnOnce(&Overdraft, &RequestBudget) -> bool) {
        if self.overdraft.take_if(|overdraft| is_over(overdraft, &self.budget)).is_some()
            && let Some(holding) = self.holder.holding.lock().as_mut()
        {
            holding.overdraft = None;
        }
    }
}

impl Drop for BudgetShare {
    fn drop(&mut self) {
        self.budget.holders.lock().by_id.remove(&self.id);
        self.budget.release(&self.holder);
    }
}

fn signed(bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
