//! The simulated object store, which all nodes of a run share, and its faults.
//!
//! A write takes effect at its own time, whether or not its sender still waits or lives. No task does that: each request
//! first applies the writes that are due, which no node can tell apart.

use super::{NodeId, between, chance, check_alive, context::sim, draw, now_ns, sleep_until_ns};
use crate::objects::{ObjectError, ObjectListing, ObjectVersion, PutCondition};
use crate::observe::{self, Digest, Event};
use bytes::Bytes;
use collections::SortedMap;
use std::ops::Range;
use tokio::sync::oneshot;

const MILLISECOND: u64 = 1_000_000;
/// The bounds of the time that a request or a response travels, in nanoseconds.
const LATENCY_MIN: u64 = MILLISECOND;
const LATENCY_MAX: u64 = 15 * MILLISECOND;
const RETRANSMISSION: u64 = 1_000 * MILLISECOND;
/// The longest delay that a fault adds, in nanoseconds.
const DELAY_MAX: u64 = 8_000 * MILLISECOND;

/// How the store treats the requests of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    /// No request arrives. Some fail at once, and the others when the fault has ended.
    Outage,
    /// Every PUT is refused.
    Full,
    /// Half of the requests are throttled or delayed, take effect although they fail, or return short or corrupt data.
    Flaky,
}

/// An object was written or deleted.
#[derive(Clone, Debug)]
pub struct ObjectEvent {
    /// The object's key.
    pub key: String,
    /// Its contents from now on, or `None` after a deletion.
    pub contents: Option<Bytes>,
}

impl Event for ObjectEvent {
    fn kind(&self) -> &'static str {
        if self.contents.is_some() { "object-written" } else { "object-deleted" }
    }

    fn digest(&self, into: &mut Digest) {
        into.str(&self.key);
        into.u64(self.contents.as_ref().map_or(0, Bytes::len) as u64);
    }
}

#[derive(Default)]
pub(super) struct SimObjectStore {
    objects: SortedMap<String, Bytes>,
    /// In the order of their arrival.
    in_flight: Vec<Write>,
    faults: Vec<(NodeId, StoreFault)>,
    /// The number of requests for each key that were sent under a fault which applies to them.
    affected: SortedMap<String, u64>,
}

struct Write {
    arrives_at: u64,
    change: ObjectEvent,
    condition: PutCondition,
    result: oneshot::Sender<Result<(), ObjectError>>,
}

/// What happens to a request that reaches the store.
struct Fate {
    arrives_at: u64,
    /// If the connection breaks, when it does. That may be before the request arrives.
    fails_at: Option<u64>,
    corrupts: bool,
}

/// Starts a fault. Faults may overlap.
pub fn add_fault(node: NodeId, fault: StoreFault) {
    with_store(|store| store.faults.push((node, fault)));
}

/// Ends one fault that [`add_fault`] has started.
pub fn remove_fault(node: NodeId, fault: StoreFault) {
    with_store(|store| {
        if let Some(index) = store.faults.iter().position(|active| *active == (node, fault)) {
            store.faults.remove(index);
        }
    });
}

/// Returns how many requests for the selected keys have met a fault.
pub fn affected_requests(is_selected: fn(&str) -> bool) -> u64 {
    with_store(|store| store.affected.iter().filter(|(key, _)| is_selected(key)).map(|(_, count)| *count).sum())
}

fn with_store<T>(access: impl FnOnce(&mut SimObjectStore) -> T) -> T {
    sim(|sim| access(&mut sim.objects.borrow_mut()))
}

fn random(node: NodeId) -> u64 {
    draw("object store", u64::from(node.0), 0)
}

fn after_latency(node: NodeId) -> u64 {
    now_ns() + between(random(node), LATENCY_MIN, LATENCY_MAX)
}

async fn fail_at<T>(at: u64, reason: &str) -> Result<T, ObjectError> {
    sleep_until_ns(at).await;
    Err(ObjectError::Failed(reason.to_owned()))
}

/// Decides the fate of a request, and fails if it never takes effect.
async fn send(node: NodeId, key: &str, needs_space: bool) -> Result<Fate, ObjectError> {
    let has = |fault: StoreFault| with_store(|store| store.faults.contains(&(node, fault)));
    if has(StoreFault::Outage) || has(StoreFault::Flaky) || (needs_space && has(StoreFault::Full)) {
        with_store(|store| *store.affected.entry(key.to_owned()).or_default() += 1);
    }

    let soon = after_latency(node);
    if has(StoreFault::Outage) {
        let hangs = chance(random(node), 300);
        while hangs && has(StoreFault::Outage) {
            sleep_until_ns(now_ns() + RETRANSMISSION).await;
        }
        return fail_at(after_latency(node), "connection refused").await;
    }
    if needs_space && has(StoreFault::Full) {
        return fail_at(soon, "507 Insufficient Storage").await;
    }

    let normal = Fate { arrives_at: soon, fails_at: None, corrupts: false };
    if !has(StoreFault::Flaky) {
        return Ok(normal);
    }
    let late = soon + between(random(node), 0, DELAY_MAX);
    match random(node) % 10 {
        0 => fail_at(soon, "503 Slow Down").await,
        1 => Ok(Fate { arrives_at: late, ..normal }),
        2 => Ok(Fate { fails_at: Some(soon), ..normal }),
        3 => Ok(Fate { arrives_at: late, fails_at: Some(soon), ..normal }),
        4 => Ok(Fate { corrupts: true, ..normal }),
        _ => Ok(normal),
    }
}

impl Fate {
    async fn arrive(&self) -> Result<(), ObjectError> {
        sleep_until_ns(self.fails_at.unwrap_or(self.arrives_at)).await;
        let now = now_ns();
        for change in with_store(|store| store.apply_writes(now)) {
            observe::emit(|| change);
        }
        if self.fails_at.is_some() { Err(ObjectError::Failed("connection reset".to_owned())) } else { Ok(()) }
    }

    async fn respond(&self, node: NodeId, contents: Bytes) -> Bytes {
        sleep_until_ns(after_latency(node)).await;
        if !self.corrupts || contents.is_empty() {
            return contents;
        }
        let position = random(node) as usize % contents.len();
        if chance(random(node), 500) {
            return contents.slice(..position);
        }
        let mut flipped = contents.to_vec();
        flipped[position] ^= 1;
        flipped.into()
    }
}

impl SimObjectStore {
    fn apply_writes(&mut self, now: u64) -> Vec<ObjectEvent> {
        let due = self.in_flight.partition_point(|write| write.arrives_at <= now);
        let mut applied = Vec::new();
        for Write { change, condition, result, .. } in self.in_flight.drain(..due) {
            let checked = condition.check(self.objects.get(&change.key).map(|contents| &contents[..]));
            if checked.is_ok() {
                match &change.contents {
                    Some(contents) => self.objects.insert(change.key.clone(), contents.clone()),
                    None => self.objects.remove(&change.key),
                };
                applied.push(change);
            }
            // The sender may have died.
            let _ = result.send(checked);
        }
        applied
    }

    fn list(&self, folder: &str) -> ObjectListing {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let mut listing = ObjectListing::default();
        for rest in self.objects.keys().filter_map(|key| key.strip_prefix(&prefix)) {
            match rest.split_once('/') {
                Some((name, _)) => listing.folders.push(name.to_owned()),
                None => listing.objects.push(rest.to_owned()),
            }
        }
        listing.folders.dedup();
        listing
    }
}

async fn write(key: &str, contents: Option<Bytes>, condition: PutCondition) -> Result<(), ObjectError> {
    let node = check_alive()?.node;
    let fate = send(node, key, contents.is_some()).await?;
    let (result, mut outcome) = oneshot::channel();
    let change = ObjectEvent { key: key.to_owned(), contents };
    with_store(|store| {
        let index = store.in_flight.partition_point(|other| other.arrives_at <= fate.arrives_at);
        store.in_flight.insert(index, Write { arrives_at: fate.arrives_at, change, condition, result });
    });

    fate.arrive().await?;
    sleep_until_ns(after_latency(node)).await;
    outcome.try_recv().expect("the write has arrived")
}

/// Returns a range of an object as it arrives at the caller, and the whole object as it is stored.
async fn read(key: &str, range: Range<u64>) -> Result<(Bytes, Bytes), ObjectError> {
    let node = check_alive()?.node;
    let fate = send(node, key, false).await?;
    fate.arrive().await?;
    let stored = with_store(|store| store.objects.get(key).cloned()).ok_or(ObjectError::NotFound)?;
    let end = stored.len().min(range.end as usize);
    let part = stored.slice(end.min(range.start as usize)..end);
    Ok((fate.respond(node, part).await, stored))
}

pub(crate) async fn put(key: &str, contents: Bytes, condition: PutCondition) -> Result<ObjectVersion, ObjectError> {
    let version = ObjectVersion::of(&contents);
    write(key, Some(contents), condition).await.map(|()| version)
}

pub(crate) async fn delete(key: &str) -> Result<(), ObjectError> {
    write(key, None, PutCondition::Always).await
}

pub(crate) async fn get(key: &str) -> Result<(Bytes, ObjectVersion), ObjectError> {
    read(key, 0..u64::MAX).await.map(|(received, stored)| (received, ObjectVersion::of(&stored)))
}

pub(crate) async fn get_range(key: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
    read(key, range).await.map(|(received, _)| received)
}

pub(crate) async fn list(folder: &str) -> Result<ObjectListing, ObjectError> {
    let node = check_alive()?.node;
    let fate = send(node, folder, false).await?;
    fate.arrive().await?;
    let listing = with_store(|store| store.list(folder));
    sleep_until_ns(after_latency(node)).await;
    Ok(listing)
}
