//! Client quotas: finds the quotas of a client, and measures its usage (KIP-13, KIP-55, KIP-124, KIP-599, KIP-612).
//!
//! Kafka averages usage over `quota.window.num` windows. gregor uses a token bucket that holds the quota of all but
//! one of those windows, which allows the same burst and the same rate.

use collections::SortedMap;
use metadata::{
    config::{BrokerKey, Properties, broker_keys},
    image::SecurityImage,
};
use protocol::quota::{EntityName, QuotaEntity, QuotaKind};
use runtime::{
    sync::{Lock, LockRank},
    time::{self, Instant},
};
use std::{net::IpAddr, sync::Arc, time::Duration};

/// Unused buckets are removed when the table has doubled, and has at least this size.
const SWEEP_SIZE_MIN: usize = 64;
/// Ids that agree in this many characters share a bucket. A client chooses its id, which is also a metric's label.
const CLIENT_ID_CHARS_MAX: usize = 256;
/// The longest throttle time that a response can express.
const THROTTLE_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// The longest pause for `request_percentage` (`ClientRequestQuotaManager`).
const REQUEST_THROTTLE_MAX: Duration = Duration::from_secs(1);

/// The usage of the clients that share a quota.
#[derive(Debug)]
struct Bucket {
    /// The usage that the rate has not yet paid off.
    used: f64,
    rate: f64,
    updated_at: Instant,
    throttled: Duration,
}

impl Bucket {
    fn refill(&mut self, now: Instant) -> f64 {
        let now = now.max(self.updated_at);
        self.used = (self.used - self.rate * (now - self.updated_at).as_secs_f64()).max(0.0);
        self.updated_at = now;
        self.used
    }
}

/// A rate limit, in units per second. Clones share the usage.
#[derive(Clone, Debug)]
pub struct Quota {
    burst: Duration,
    bucket: Arc<Lock<Bucket>>,
}

impl Quota {
    fn new(rate: f64, burst: Duration) -> Self {
        let bucket = Bucket { used: 0.0, rate, updated_at: time::now(), throttled: Duration::ZERO };
        Self { burst, bucket: Arc::new(Lock::new(LockRank::QuotaBucket, bucket)) }
    }

    /// Records usage, and returns how long the client must pause to be within the quota again.
    pub fn charge(&self, amount: f64) -> Duration {
        let mut bucket = self.bucket.lock();
        let before = bucket.refill(time::now());
        bucket.used = (before + amount).max(0.0);
        let before = self.pause(before, bucket.rate);
        let after = self.pause(bucket.used, bucket.rate);
        bucket.throttled = bucket.throttled.saturating_add(after.saturating_sub(before));
        after
    }

    /// Runs `work`, and records its time as usage of `request_percentage`. The pause that this causes is limited, so
    /// that one stall of the broker does not punish a client for long.
    pub fn time<T>(&self, work: impl FnOnce() -> T) -> T {
        let started = time::now();
        let result = work();
        let bucket = self.bucket.lock();
        let room = bucket.rate * (self.burst + REQUEST_THROTTLE_MAX).as_secs_f64() - bucket.used;
        drop(bucket);
        self.charge((100.0 * started.elapsed().as_secs_f64()).min(room));
        result
    }

    /// Records usage unless the quota is already exceeded.
    ///
    /// # Errors
    /// How long the client must pause.
    pub fn try_charge(&self, amount: f64) -> Result<Duration, Duration> {
        match self.charge(0.0) {
            Duration::ZERO => Ok(self.charge(amount)),
            pause => Err(pause),
        }
    }

    /// Returns the most that a client can use at once without a pause.
    pub fn burst_size(&self) -> f64 {
        self.bucket.lock().rate * self.burst.as_secs_f64()
    }

    fn pause(&self, used: f64, rate: f64) -> Duration {
        Duration::try_from_secs_f64(used / rate).unwrap_or(Duration::MAX).saturating_sub(self.burst).min(THROTTLE_MAX)
    }
}

/// The quotas of one principal and client id.
#[derive(Debug, Default)]
pub struct ClientQuotas {
    /// In bytes of Produce requests.
    pub produce: Option<Quota>,
    /// Whether `produce` belongs to the client id alone, so that any principal can claim it.
    pub is_produce_shared: bool,
    /// In bytes of fetched records.
    pub fetch: Option<Quota>,
    /// In hundredths of a second in request handlers.
    pub request: Option<Quota>,
    /// In partitions created or deleted.
    pub mutation: Option<Quota>,
}

/// The usage of all clients of one node.
pub struct QuotaManager {
    burst: Duration,
    mutation_burst: Duration,
    table: Lock<QuotaTable>,
}

#[derive(Default)]
struct QuotaTable {
    /// The entity has the client's own names in place of defaults.
    quotas: SortedMap<(QuotaKind, QuotaEntity), Quota>,
    size_after_sweep: usize,
}

impl QuotaManager {
    /// Creates a manager without usage.
    pub fn new(properties: &Properties) -> Self {
        let window = |count_key: BrokerKey<u64>, size_key: BrokerKey<u64>, skipped: u64| {
            let windows = properties.value(count_key).saturating_sub(skipped).max(1);
            Duration::from_secs(windows * properties.value(size_key))
        };
        Self {
            burst: window(broker_keys::QUOTA_WINDOW_NUM, broker_keys::QUOTA_WINDOW_SIZE_SECONDS, 1),
            mutation_burst: window(
                broker_keys::CONTROLLER_QUOTA_WINDOW_NUM,
                broker_keys::CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS,
                0,
            ),
            table: Lock::new(LockRank::QuotaTable, QuotaTable::default()),
        }
    }

    /// Returns the quotas that apply to a client, or `None` if the cluster has no quotas.
    pub fn for_client(&self, image: &SecurityImage, user: &str, client_id: &str) -> Option<Arc<ClientQuotas>> {
        if !image.has_quotas() {
            return None;
        }
        // The order of precedence of `ClientQuotaManager`: the user decides before the client id.
        let entities = choices(user).into_iter().flat_map(|user| {
            choices(client_id).map(|client_id| QuotaEntity { user: user.clone(), client_id, ip: None })
        });
        let entities: Vec<_> = entities.collect();
        let client_id = client_id.char_indices().nth(CLIENT_ID_CHARS_MAX).map_or(client_id, |(at, _)| &client_id[..at]);
        let configured = |kind| entities.iter().find_map(|entity| Some((entity, image.quota(entity, kind)?)));
        let find = |kind| {
            let (entity, rate) = configured(kind)?;
            let own = |part: &Option<EntityName>, name: &str| part.as_ref().map(|_| Some(name.to_owned()));
            let entity =
                QuotaEntity { user: own(&entity.user, user), client_id: own(&entity.client_id, client_id), ip: None };
            Some(self.quota(kind, entity, rate.get()))
        };
        Some(Arc::new(ClientQuotas {
            produce: find(QuotaKind::ProducerByteRate),
            is_produce_shared: configured(QuotaKind::ProducerByteRate).is_some_and(|(entity, _)| entity.user.is_none()),
            fetch: find(QuotaKind::ConsumerByteRate),
            request: find(QuotaKind::RequestPercentage),
            mutation: find(QuotaKind::ControllerMutationRate),
        }))
    }

    /// Returns the quota on new connections from an address, if there is one.
    pub fn for_address(&self, image: &SecurityImage, ip: IpAddr) -> Option<Quota> {
        let kind = QuotaKind::ConnectionCreationRate;
        let entity = |name| QuotaEntity { ip: Some(name), ..QuotaEntity::default() };
        let own = image.has_quotas().then(|| entity(Some(ip.to_canonical().to_string())))?;
        let rate = image.quota(&own, kind).or_else(|| image.quota(&entity(None), kind))?;
        Some(self.quota(kind, own, rate.get()))
    }

    /// Returns a quota of `rate` per second that belongs to no client, such as a listener's.
    pub fn unshared(&self, rate: f64) -> Quota {
        Quota::new(rate, self.burst)
    }

    /// Returns the total throttle time of each group of clients that has been throttled and is still tracked.
    pub fn throttled(&self) -> Vec<(QuotaKind, QuotaEntity, Duration)> {
        let table = self.table.lock();
        let totals = table.quotas.iter().map(|(key, quota)| (key, quota.bucket.lock().throttled));
        totals
            .filter(|(_, total)| !total.is_zero())
            .map(|((kind, entity), total)| (*kind, entity.clone(), total))
            .collect()
    }

    fn quota(&self, kind: QuotaKind, entity: QuotaEntity, rate: f64) -> Quota {
        let mut table = self.table.lock();
        let now = time::now();
        if table.quotas.len() >= SWEEP_SIZE_MIN.max(2 * table.size_after_sweep) {
            table
                .quotas
                .retain(|_, quota| Arc::strong_count(&quota.bucket) > 1 || quota.bucket.lock().refill(now) > 0.0);
            table.size_after_sweep = table.quotas.len();
        }
        let burst = if kind == QuotaKind::ControllerMutationRate { self.mutation_burst } else { self.burst };
        let quota = table.quotas.entry((kind, entity)).or_insert_with(|| Quota::new(rate, burst)).clone();
        quota.bucket.lock().rate = rate;
        quota
    }
}

/// Returns the ways in which an entity can match a name: by that name, as the default, or without such a part.
fn choices(name: &str) -> [Option<EntityName>; 3] {
    [Some(Some(name.to_owned())), Some(None), None]
}
