//! The connections over which a replica reads the logs of the other replicas of its partition.

use super::ReplicaManager;
use collections::SortedMap;
use connection::Connection;
use futures_util::future::join_all;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, Offset, TopicPartition};
use protocol::internal::{LogDescription, ReplicaReadRequest, ReplicaReadResponse};
use runtime::time;
use std::ops::Range;
use std::time::Duration;

/// How long a broker may take to accept a connection and describe its log.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a broker may take to read and send one chunk.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// The other replicas of one partition, as of their last responses.
#[derive(Default)]
pub(super) struct Peers {
    connections: SortedMap<BrokerId, Connection>,
    pub logs: SortedMap<BrokerId, LogDescription>,
    /// Whether every unfenced broker with an online replica has described its log.
    pub is_complete: bool,
}

impl Peers {
    /// Asks all other replicas to describe their logs.
    pub async fn refresh(&mut self, manager: &ReplicaManager, tp: TopicPartition) {
        let image = &manager.context.image.get();
        let local = manager.context.local;
        let Some(state) = image.partition(tp) else { return };
        let is_asked =
            |broker: &BrokerId| *broker != local && image.is_active(*broker) && image.is_online(state, *broker);
        let asked: Vec<_> =
            state.replicas.iter().copied().filter(is_asked).map(|id| (id, self.connections.remove(&id))).collect();
        let describe = |(broker, open): (BrokerId, Option<Connection>)| async move {
            let connection = match open.filter(|connection| !connection.is_closed()) {
                Some(connection) => connection,
                None => {
                    let (address, mut options) = manager.brokers.get()?.route(image, broker, "repair")?;
                    options.frame_bytes_max = i32::MAX as usize;
                    Connection::connect(&address, options).await.ok()?
                }
            };
            let response = call(&connection, tp, Offset::ZERO..Offset::ZERO).await?;
            Some((broker, connection, response.log))
        };
        let described = join_all(asked.into_iter().map(|peer| time::timeout(DESCRIBE_TIMEOUT, describe(peer)))).await;
        *self = Self { is_complete: described.iter().all(|it| matches!(it, Ok(Some(_)))), ..Self::default() };
        for (broker, connection, log) in described.into_iter().flatten().flatten() {
            self.connections.insert(broker, connection);
            self.logs.insert(broker, log);
        }
    }

    /// Reads from one replica. One that fails is left out until the next [`Self::refresh`].
    pub async fn read(
        &mut self,
        broker: BrokerId,
        tp: TopicPartition,
        offsets: Range<Offset>,
    ) -> Option<ReplicaReadResponse> {
        let response =
            time::timeout(READ_TIMEOUT, call(self.connections.get(&broker)?, tp, offsets)).await.ok().flatten();
        match &response {
            Some(response) => {
                self.logs.insert(broker, response.log.clone());
            }
            None => {
                self.connections.remove(&broker);
                self.logs.remove(&broker);
                self.is_complete = false;
            }
        }
        response
    }
}

async fn call(
    connection: &Connection,
    partition: TopicPartition,
    offsets: Range<Offset>,
) -> Option<ReplicaReadResponse> {
    let response = connection.call(&ReplicaReadRequest { partition, offsets }).await.ok()?;
    (response.error_code == ErrorCode::None.code()).then_some(response)
}
