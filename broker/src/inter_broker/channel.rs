//! Batched requests to other brokers: for transactions and share groups (Kafka's `InterBrokerSendThread`).
//!
//! A call is sent at once if the destination has a free connection. Calls that arrive while all of them are busy share
//! the next request. Each destination has its own task and connections, which exist only while it gets calls, so a slow
//! destination delays no other. The channel never retries.

use crate::inter_broker::InterBrokerClient;
use collections::SortedMap;
use connection::{ClientError, Connection, ConnectionOptions};
use futures_util::{StreamExt, stream::FuturesUnordered};
use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId, PartitionIndex};
use runtime::{
    sync::{Lock, LockRank, mpsc, oneshot},
    task, time,
};
use std::{collections::VecDeque, time::Duration};

/// The maximum number of connections to a destination. Each has one request in flight: a broker responds in order.
const CONNECTIONS_MAX: usize = 4;
/// The number of partitions at which a request is full.
const PARTITIONS_MAX: usize = 1_000;
/// The timeout for connecting, and for a response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long the task and the connections of a destination outlive its last call.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The part of a request that concerns one transaction or one partition.
pub(crate) trait BatchedCall: Sized + Send + 'static {
    /// Matches a call with its result. The calls of one request have distinct keys.
    type Key: Ord + Send;
    /// The part of the response that concerns one call.
    type Result: Send;

    fn key(&self) -> Self::Key;

    fn partition_count(&self) -> usize {
        1
    }

    /// Returns whether one request can carry both calls.
    fn shares_request(&self, _other: &Self) -> bool {
        true
    }

    /// Sends one request for the calls, of which there is at least one.
    fn send(connection: &Connection, calls: Vec<Self>) -> impl Future<Output = CallResults<Self>> + Send;
}

/// The results in one response.
pub(crate) type CallResults<C> = Result<Vec<(<C as BatchedCall>::Key, <C as BatchedCall>::Result)>, ClientError>;

/// A call and the channel for its result. Dropping it fails the call.
type QueuedCall<C> = (C, oneshot::Sender<<C as BatchedCall>::Result>);

/// A broker, and the partition whose commit the calls wait for there, if any. A response waits for all
/// its calls, so those for different partitions share no request and no connection.
pub(crate) type Destination = (BrokerId, Option<PartitionIndex>);

/// The queue of the task that serves a destination during one registration of its broker, with the broker epoch.
type CallQueue<C> = (BrokerEpoch, mpsc::UnboundedSender<QueuedCall<C>>);

/// Sends calls of one type to the inter-broker listeners of other brokers.
pub(crate) struct BrokerChannel<C: BatchedCall> {
    brokers: InterBrokerClient,
    purpose: &'static str,
    destinations: Lock<SortedMap<Destination, CallQueue<C>>>,
}

impl<C: BatchedCall> BrokerChannel<C> {
    /// Creates a channel without tasks or connections. `purpose` is the suffix of its client id.
    pub fn new(brokers: &InterBrokerClient, purpose: &'static str) -> Self {
        Self { brokers: brokers.clone(), purpose, destinations: Lock::new(LockRank::BrokerChannel, SortedMap::new()) }
    }

    /// Sends `call` to a broker. Returns `None` if no result arrives, in which case the call may still take effect.
    pub async fn call(&self, image: &Image, destination: Destination, call: C) -> Option<C::Result> {
        let (sender, result) = oneshot::channel();
        self.enqueue(image, destination, (call, sender))?;
        result.await.ok()
    }

    fn enqueue(&self, image: &Image, destination: Destination, mut call: QueuedCall<C>) -> Option<()> {
        let broker_epoch = image.broker(destination.0)?.epoch;
        let mut destinations = self.destinations.lock();
        // A restarted broker may have another address, and never closed the connections of a host that lost power.
        if let Some((_, queue)) = destinations.get(&destination).filter(|(known, _)| *known >= broker_epoch) {
            match queue.send(call) {
                Ok(()) => return Some(()),
                Err(closed) => call = closed.0,
            }
        }
        let (address, options) = self.brokers.route(image, destination.0, self.purpose)?;
        let (queue, calls) = mpsc::unbounded_channel();
        queue.send(call).ok()?;
        destinations.insert(destination, (broker_epoch, queue));
        drop(destinations);
        let options = ConnectionOptions { connect_timeout: TIMEOUT, request_timeout: TIMEOUT, ..options };
        task::spawn("broker-channel", send_calls(address, options, calls));
        Some(())
    }
}

/// Serves one destination until it is idle or the channel is dropped.
async fn send_calls<C: BatchedCall>(
    address: String,
    options: ConnectionOptions,
    mut calls: mpsc::UnboundedReceiver<QueuedCall<C>>,
) {
    let mut queue = VecDeque::new();
    let mut free = Vec::<Connection>::new();
    let mut in_flight = FuturesUnordered::new();
    let mut is_open = true;
    loop {
        queue.extend(std::iter::from_fn(|| calls.try_recv().ok()));
        while in_flight.len() < CONNECTIONS_MAX && !queue.is_empty() {
            let batch = take_batch(&mut queue);
            if !batch.is_empty() {
                free.retain(|connection| !connection.is_closed());
                in_flight.push(exchange(&address, &options, free.pop(), batch));
            }
        }
        let is_idle = in_flight.is_empty();
        if is_idle && !is_open {
            return;
        }
        runtime::select! {
            Some(outcome) = in_flight.next() => match outcome {
                Ok(connection) => free.push(connection),
                Err(error) => tracing::debug!(client_id = options.client_id, %error, "inter-broker request failed"),
            },
            call = calls.recv(), if is_open => match call {
                Some(call) => queue.push_back(call),
                None => is_open = false,
            },
            () = async { time::sleep(IDLE_MAX).await }, if is_idle => calls.close(),
        }
    }
}

/// Removes the calls for one request from the front of the queue, and discards those whose caller has gone.
fn take_batch<C: BatchedCall>(queue: &mut VecDeque<QueuedCall<C>>) -> SortedMap<C::Key, QueuedCall<C>> {
    let mut batch = SortedMap::<C::Key, QueuedCall<C>>::new();
    let mut partitions = 0;
    while partitions < PARTITIONS_MAX
        && queue.front().is_some_and(|(call, _)| {
            !batch.contains_key(&call.key())
                && batch.values().next().is_none_or(|(other, _)| call.shares_request(other))
        })
        && let Some((call, sender)) = queue.pop_front()
    {
        if !sender.is_closed() {
            partitions += call.partition_count();
            batch.insert(call.key(), (call, sender));
        }
    }
    batch
}

/// Sends one request, hands out its results, and returns the connection for reuse.
async fn exchange<C: BatchedCall>(
    address: &str,
    options: &ConnectionOptions,
    connection: Option<Connection>,
    mut batch: SortedMap<C::Key, QueuedCall<C>>,
) -> Result<Connection, ClientError> {
    let connection = match connection {
        Some(connection) => connection,
        None => Connection::connect(address, options.clone()).await?,
    };
    // Connecting may have taken longer than the callers wait.
    batch.retain(|_, (_, sender)| !sender.is_closed());
    if batch.is_empty() {
        return Ok(connection);
    }

    let (calls, mut senders): (Vec<C>, SortedMap<_, _>) =
        batch.into_iter().map(|(key, (call, sender))| (call, (key, sender))).unzip();
    for (key, result) in C::send(&connection, calls).await? {
        if let Some(sender) = senders.remove(&key) {
            // The send fails only if the caller has gone.
            let _ = sender.send(result);
        }
    }
    Ok(connection)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use protocol::frame::encode_response;
    use protocol::messages::ApiVersionsResponse;
    use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
    use runtime::net::Listener;
    use runtime::simulation::{self, SimOptions};

    #[test]
    fn exchange_sends_nothing_when_caller_leaves_while_it_connects() {
        let run = simulation::run(1, SimOptions::default(), || async {
            let listener = Listener::bind("127.0.0.1:0").await.unwrap();
            let address = format!("127.0.0.1:{}", listener.local_address().port());
            let options = ConnectionOptions::default();
            let marker = WritableTxnMarker::default();
            let (sender, caller) = oneshot::channel();
            let batch = take_batch(&mut VecDeque::from([(marker, sender)]));
            assert_eq!(batch.len(), 1);

            // The peer supports no API, so an attempt to send the marker fails.
            let peer = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.read(&mut BytesMut::new()).await.unwrap();
                drop(caller);
                let versions = encode_response(0, 4, &ApiVersionsResponse::default()).unwrap();
                stream.send(&versions, &[]).await.unwrap();
                stream
            };
            let (exchanged, _stream) = futures_util::join!(exchange(&address, &options, None, batch), peer);
            exchanged.expect("nothing is sent");
        });
        run.result.expect("the simulation succeeds");
    }

    #[test]
    fn batch_skips_cancelled_calls_and_ends_at_repeated_key_or_when_full() {
        let mut queue = VecDeque::new();
        let mut callers = Vec::new();
        for (producer_id, partitions) in [(1, 1), (2, 1), (3, 1), (1, PARTITIONS_MAX), (4, 1)] {
            let topic = WritableTxnMarkerTopic::default().with_partition_indexes(vec![0; partitions]);
            let marker = WritableTxnMarker::default().with_producer_id(producer_id.into()).with_topics(vec![topic]);
            let (sender, caller) = oneshot::channel();
            queue.push_back((marker, sender));
            callers.push(caller);
        }
        callers.remove(1);
        let batches = [(); 4].map(|()| take_batch(&mut queue).into_keys().map(|id| id.0).collect::<Vec<_>>());
        assert_eq!(batches, [vec![1, 3], vec![1], vec![4], vec![]]);
    }
}
