//! The DNS resolver of a process, through which every connection finds the addresses of its host.
//!
//! A lookup runs in a task of its own, so it completes even if its caller gives up, and there is at most one for each
//! name. Only the first lookup of a name keeps connections waiting. Later ones get [`REFRESH_WAIT`], and then the last
//! answer serves, also while lookups fail (as in RFC 8767), unless DNS says that the name is gone. Lookups start only
//! when a connection needs the name.

use crate::LOG_TARGET;
use collections::SortedMap;
use runtime::{
    net, process,
    sync::{Lock, LockRank, watch},
    task,
    time::{self, Instant},
};
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// How long an answer is used without another lookup. It is short, because a restarted pod has a new address.
const ANSWER_LIFETIME: Duration = Duration::from_secs(1);
/// How long a repeated lookup may keep connections waiting. An old address may belong to another node by now.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
/// The age up to which an answer outlives its name. The address of a deleted container soon belongs to another one.
const DELETED_NAME_GRACE: Duration = Duration::from_secs(5);
/// The pause after a failed lookup. It doubles with each failure, up to [`ANSWER_LIFETIME`].
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// A lookup that takes this long is logged.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
/// The least time between two warnings about one name.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Beyond this number of names, the least recently used one is forgotten.
const NAMES_MAX: usize = 4_096;

struct Resolver(Lock<SortedMap<String, Arc<HostName>>>);

/// The DNS lookups of this process that had trouble.
#[derive(Debug, Default)]
pub struct LookupCounts {
    /// Those that returned an error.
    pub failed: AtomicU64,
    /// Those that succeeded, but took a second or more.
    pub slow: AtomicU64,
}

/// Returns the counters of this process.
pub fn lookup_counts() -> Arc<LookupCounts> {
    process::local()
}

impl Default for Resolver {
    fn default() -> Self {
        Self(Lock::new(LockRank::Resolver, SortedMap::new()))
    }
}

/// A host name, and what this process knows about it.
pub(crate) struct HostName {
    name: String,
    state: Lock<NameState>,
}

#[derive(Default)]
struct NameState {
    /// The answer of the last successful lookup.
    addresses: Vec<SocketAddr>,
    answered_at: Option<Instant>,
    /// The error of the last lookup, if it failed.
    error: Option<Arc<io::Error>>,
    /// When the latest lookup started, and a channel that closes when it ends.
    lookup: Option<(Instant, watch::Receiver<()>)>,
    /// The earliest start of the next lookup; `None` until the first one has ended.
    due_at: Option<Instant>,
    backoff: Duration,
    warned_at: Option<Instant>,
    connections: usize,
}

impl HostName {
    /// Returns this process's entry for `name`.
    pub(crate) fn get(name: &str) -> Arc<Self> {
        let resolver = process::local::<Resolver>();
        let mut names = resolver.0.lock();
        if let Some(known) = names.get(name) {
            return known.clone();
        }
        if names.len() >= NAMES_MAX
            && let Some(oldest) = names.values().min_by_key(|host| host.state.lock().due_at).cloned()
        {
            names.remove(&oldest.name);
        }
        let state = Lock::new(LockRank::HostName, NameState::default());
        let host = Arc::new(Self { name: name.to_owned(), state });
        names.insert(name.to_owned(), host.clone());
        host
    }

    /// Waits until the addresses are as current as they can be without holding up a connection. Returns the number of
    /// earlier connections.
    ///
    /// # Errors
    /// That of the last lookup, if no address is known.
    pub(crate) async fn resolve(self: &Arc<Self>) -> io::Result<usize> {
        if let Some((started_at, mut ended)) = self.refresh() {
            let is_first = self.state.lock().due_at.is_none();
            if is_first {
                let _ = ended.changed().await;
            } else {
                let _ = time::timeout_at(started_at + REFRESH_WAIT, ended.changed()).await;
            }
        }
        let mut state = self.state.lock();
        if let Some(error) = state.error.as_ref().filter(|_| state.addresses.is_empty()) {
            return Err(io::Error::new(error.kind(), error.clone()));
        }
        let earlier = state.connections;
        state.connections = earlier.wrapping_add(1);
        Ok(earlier)
    }

    /// Returns the last known addresses, with port 0, and starts a lookup if one is due.
    pub(crate) fn addresses(self: &Arc<Self>) -> Vec<SocketAddr> {
        self.refresh();
        self.state.lock().addresses.clone()
    }

    /// Starts a lookup if one is due, and returns the one that is running.
    fn refresh(self: &Arc<Self>) -> Option<(Instant, watch::Receiver<()>)> {
        let now = time::now();
        let mut state = self.state.lock();
        state.lookup.take_if(|(_, ended)| ended.is_closed());
        if state.lookup.is_none() && state.due_at.is_none_or(|due_at| due_at <= now) {
            let (running, ended) = watch::channel(());
            state.lookup = Some((now, ended));
            task::spawn("name-lookup", self.clone().look_up(running));
        }
        state.lookup.clone()
    }

    async fn look_up(self: Arc<Self>, _running: watch::Sender<()>) {
        let started_at = time::now();
        let answer = net::lookup(&self.name).await;
        let took = started_at.elapsed();
        if answer.is_err() {
            lookup_counts().failed.fetch_add(1, Ordering::Relaxed);
        } else if took >= SLOW_LOOKUP {
            lookup_counts().slow.fetch_add(1, Ordering::Relaxed);
        }

        let host = self.name.as_str();
        let mut state = self.state.lock();
        match answer {
            Ok(addresses) => {
                if took >= SLOW_LOOKUP && state.may_warn() {
                    tracing::warn!(target: LOG_TARGET, host, ?took, "DNS lookup is slow: check the name servers");
                }
                if addresses.iter().any(|address| !state.addresses.contains(address)) {
                    tracing::debug!(target: LOG_TARGET, host, addresses = list(&addresses), "host has a new address");
                }
                state.addresses = addresses;
                state.answered_at = Some(time::now());
                state.error = None;
                state.backoff = Duration::ZERO;
                state.due_at = Some(time::now() + ANSWER_LIFETIME);
            }
            Err(error) => {
                let is_old = state.answered_at.is_some_and(|at| at.elapsed() >= DELETED_NAME_GRACE);
                if is_old && error.kind() == io::ErrorKind::NotFound {
                    state.addresses.clear();
                }
                if state.may_warn() {
                    let last_known = list(&state.addresses);
                    tracing::warn!(target: LOG_TARGET, host, %error, last_known, "DNS lookup failed");
                }
                state.error = Some(Arc::new(error));
                state.backoff = (2 * state.backoff).clamp(BACKOFF_MIN, ANSWER_LIFETIME);
                state.due_at = Some(time::now() + state.backoff);
            }
        }
    }
}

impl NameState {
    /// Returns whether a warning is due, and if so takes it as given.
    fn may_warn(&mut self) -> bool {
        let is_due = self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            self.warned_at = Some(time::now());
        }
        is_due
    }
}

fn list(addresses: &[SocketAddr]) -> String {
    let ips: Vec<String> = addresses.iter().map(|address| address.ip().to_string()).collect();
    ips.join(",")
}
