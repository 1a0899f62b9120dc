//! Samples the cluster in the background, and keeps the latest snapshots and their history.
//!
//! The topics, the groups and the backlog each have a task, so that a coordinator that has failed does not delay the
//! news of its failure. A larger cluster is sampled less often. Sampling starts with the first visit, and ends some
//! time after the last one, so a console that is not in use costs the cluster nothing.

mod backlog;
mod cluster;
mod groups;
mod nodes;

use crate::{
    ConsoleOptions,
    history::ClusterHistory,
    snapshot::{BacklogSnapshot, ClusterSnapshot, GroupsSnapshot},
};
use client::{BrokerId, ClusterOptions};
use futures_util::future::BoxFuture;
use runtime::{
    sync::{Lock, LockRank, Shutdown, watch},
    task,
    time::{self, Instant},
};
use std::{collections::VecDeque, sync::Arc, time::Duration};

/// How long sampling goes on after the last visit.
const IDLE_AFTER: Duration = Duration::from_secs(15 * 60);
/// How long a request waits for a fresh snapshot, before it shows the one that there is.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that a broker gets to respond to a sample's request.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two samples grows by this for each partition or group, up to [`INTERVAL_MAX`].
const INTERVAL_PER_ITEM: Duration = Duration::from_micros(600);
const INTERVAL_MAX: Duration = Duration::from_secs(30);
/// The number of recently viewed groups whose lag in time is looked up.
const VIEWED_GROUPS_MAX: usize = 4;

/// The snapshots, and the state of their tasks.
pub(crate) struct Monitor {
    options: Arc<ConsoleOptions>,
    cluster: watch::Sender<Arc<ClusterSnapshot>>,
    groups: watch::Sender<Arc<GroupsSnapshot>>,
    backlog: watch::Sender<Arc<BacklogSnapshot>>,
    pub(crate) history: Lock<ClusterHistory>,
    last_visit: Lock<Option<Instant>>,
    viewed_groups: Lock<VecDeque<String>>,
    /// Changes when the tasks should take their next sample at once.
    refreshes: watch::Sender<()>,
}

/// Lets a task wait for its next sample.
struct Pacer {
    monitor: Arc<Monitor>,
    refreshes: watch::Receiver<()>,
}

impl Pacer {
    /// Waits until a sample of this many partitions or groups is due. Returns whether a refresh was requested.
    async fn wait(&mut self, items: usize) -> bool {
        let least = Duration::from_millis(if self.monitor.options.local.is_some() { 500 } else { 1_500 });
        let interval = INTERVAL_PER_ITEM.saturating_mul(u32::try_from(items).unwrap_or(u32::MAX));
        let is_requested = time::timeout(interval.clamp(least, INTERVAL_MAX), self.refreshes.changed()).await.is_ok();
        if is_requested || !self.monitor.is_idle() {
            return is_requested;
        }
        self.refreshes.changed().await.is_ok()
    }
}

impl Monitor {
    /// Starts the tasks, which wait for the first visit.
    pub(crate) fn start(options: Arc<ConsoleOptions>, stop: &Shutdown) -> Arc<Self> {
        let monitor = Arc::new(Self {
            options,
            cluster: watch::channel(Arc::default()).0,
            groups: watch::channel(Arc::default()).0,
            backlog: watch::channel(Arc::default()).0,
            history: Lock::new(LockRank::Console, ClusterHistory::default()),
            last_visit: Lock::new(LockRank::Console, None),
            viewed_groups: Lock::new(LockRank::Console, VecDeque::new()),
            refreshes: watch::channel(()).0,
        });
        let pacer = || Pacer { monitor: monitor.clone(), refreshes: monitor.refreshes.subscribe() };
        let tasks: [BoxFuture<'static, ()>; 3] =
            [Box::pin(cluster::run(pacer())), Box::pin(groups::run(pacer())), Box::pin(backlog::run(pacer()))];
        for sampling in tasks {
            let stop = stop.clone();
            task::spawn("console-monitor", async move {
                runtime::select! {
                    () = stop.requested() => {}
                    () = sampling => {}
                }
            });
        }
        monitor
    }

    /// Returns whether the console has had no visit for so long that sampling has ended.
    pub(crate) fn is_idle(&self) -> bool {
        self.last_visit.lock().is_none_or(|at| at.elapsed() >= IDLE_AFTER)
    }

    /// Keeps the sampling going, or starts it with a new history. Returns the latest snapshot.
    pub(crate) async fn visit(&self) -> Arc<ClusterSnapshot> {
        let was_idle = self.is_idle();
        *self.last_visit.lock() = Some(time::now());
        if was_idle {
            *self.history.lock() = ClusterHistory::default();
            self.cluster.send_replace(Arc::default());
            self.groups.send_replace(Arc::default());
            self.refreshes.send_replace(());
        }
        self.wait_for_snapshots(1, |_| true).await;
        self.cluster()
    }

    /// Samples at once, and waits a short time for snapshots from after this call. That of the cluster must also show
    /// a change, which reaches the brokers a moment after the controller has made it.
    pub(crate) async fn refresh(&self, shows_change: impl Fn(&ClusterSnapshot) -> bool) {
        let since = time::wall_now();
        self.refreshes.send_replace(());
        self.wait_for_snapshots(since, shows_change).await;
    }

    async fn wait_for_snapshots(&self, since: i64, shows_change: impl Fn(&ClusterSnapshot) -> bool) {
        let mut cluster = self.cluster.subscribe();
        let mut groups = self.groups.subscribe();
        let fresh = async {
            cluster.wait_for(|snapshot| snapshot.at >= since && shows_change(snapshot)).await.map(drop)?;
            groups.wait_for(|snapshot| snapshot.at >= since).await.map(drop)
        };
        time::timeout(REFRESH_TIMEOUT, fresh).await.ok();
    }

    pub(crate) fn options(&self) -> &ConsoleOptions {
        &self.options
    }

    pub(crate) fn cluster(&self) -> Arc<ClusterSnapshot> {
        self.cluster.borrow().clone()
    }

    pub(crate) fn groups(&self) -> Arc<GroupsSnapshot> {
        self.groups.borrow().clone()
    }

    pub(crate) fn backlog(&self) -> Arc<BacklogSnapshot> {
        self.backlog.borrow().clone()
    }

    /// Has the lag in time of this group looked up from now on.
    pub(crate) fn view_group(&self, name: &str) {
        let mut viewed = self.viewed_groups.lock();
        viewed.retain(|other| other != name);
        viewed.push_front(name.to_owned());
        viewed.truncate(VIEWED_GROUPS_MAX);
    }

    /// Returns the options of a client that first tries the brokers that are known to run.
    pub(crate) fn client_options(&self) -> ClusterOptions {
        let cluster = self.cluster();
        let mut options = self.options.client.clone();
        let running = cluster.nodes.values().filter(|node| node.takes_part());
        let addresses = running.filter_map(|node| cluster.address_of(BrokerId(node.id)).ok());
        options.bootstrap = addresses.map(String::from).chain(options.bootstrap).collect();
        options
    }
}
