//! `ideal`: the least work that a broker can do, as an estimate of the limit of the machine.
//!
//! Each connection has a blocking thread. Produce checks the CRC of a batch, gives it an offset and appends it to a
//! file with one system call. Fetch uses `sendfile`, and never waits. There is no validation of records and no
//! recovery, and only the requests of the load generator are understood. The nodes lead the partitions in turn, and
//! each follows all others.

mod replication;

use crate::{
    batch,
    cluster::NodeId,
    wire::{self, Api, Connection, Decode, Encode},
};
use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut};
use nix::sys::{
    sendfile::sendfile,
    socket::{self, MsgFlags, sockopt},
};
use replication::{FollowerQueue, PendingWrite};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{BufReader, IoSlice, Write},
    mem,
    net::{SocketAddr, TcpListener, TcpStream},
    ops::Range,
    os::fd::AsRawFd,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, RwLock},
    thread,
    time::Duration,
};

/// The request of a follower, which has only its node id.
const REPLICA_FETCH: Api = (-1, 0);
const CONNECT_INTERVAL: Duration = Duration::from_millis(20);
/// Kafka's default `socket.send.buffer.bytes`. On loopback, fetches are faster with it than with the kernel's own
/// sizing.
const SEND_BUFFER_BYTES: usize = 102_400;
const NOT_POISONED: &str = "no thread panics with a lock";

struct Broker<'a> {
    id: NodeId,
    /// The addresses of all nodes, from node 1 on.
    addresses: &'a [SocketAddr],
    followers: BTreeMap<NodeId, FollowerQueue>,
    directory: &'a Path,
    topics: RwLock<BTreeMap<String, Arc<[Log]>>>,
}

struct Log {
    file: File,
    /// Whether the topic has `flush.messages=1`.
    is_durable: bool,
    index: Mutex<Index>,
}

#[derive(Default)]
struct Index {
    /// The base offset and the file position of each batch.
    batches: Vec<(i64, usize)>,
    end_offset: i64,
    size: usize,
}

/// Bytes of a log that belong at a position of a response.
struct FileSlice {
    response_position: usize,
    logs: Arc<[Log]>,
    partition: usize,
    bytes: Range<usize>,
}

/// Serves until the process is killed.
pub fn serve(id: NodeId, addresses: &[SocketAddr], directory: &Path) -> Result<()> {
    fs::create_dir_all(directory)?;
    let mut peers: BTreeMap<NodeId, &SocketAddr> = (1..).zip(addresses).collect();
    let listener = TcpListener::bind(peers.remove(&id).context("the node has no address")?)?;
    let followers = peers.keys().map(|peer| (*peer, FollowerQueue::default())).collect();
    let broker = &Broker { id, addresses, followers, directory, topics: RwLock::default() };

    thread::scope(|scope| {
        for leader in peers.into_values() {
            scope.spawn(move || broker.follow(*leader).unwrap_or_else(|error| eprintln!("{error:#}")));
        }
        loop {
            let stream = Arc::new(listener.accept()?.0);
            scope.spawn(move || broker.serve_connection(&stream).unwrap_or_else(|error| eprintln!("{error:#}")));
        }
    })
}

impl Log {
    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().expect(NOT_POISONED)
    }

    /// Appends a batch, and returns its base offset.
    fn append(&self, records: &[u8]) -> Result<i64> {
        ensure!(batch::is_valid(records), "a batch is corrupt");
        let (unchanged, rest) = records.split_at(batch::LEADER_EPOCH.end);
        let mut start: [u8; batch::LEADER_EPOCH.end] = unchanged.try_into()?;
        let mut index = self.index();
        let base_offset = index.end_offset;
        let position = index.size;
        start[batch::BASE_OFFSET].copy_from_slice(&base_offset.to_be_bytes());
        start[batch::LEADER_EPOCH].fill(0);
        let written = (&self.file).write_vectored(&[IoSlice::new(&start), IoSlice::new(rest)])?;
        ensure!(written == records.len(), "the disk is full");
        if self.is_durable {
            self.file.sync_data()?;
        }
        index.batches.push((base_offset, position));
        index.end_offset += batch::offset_count(records);
        index.size += written;
        Ok(base_offset)
    }
}

impl Index {
    /// Returns the file positions to read, from the batch that has the offset.
    fn locate(&self, offset: i64, bytes_max: usize) -> Range<usize> {
        match self.batches.partition_point(|(base_offset, _)| *base_offset <= offset).checked_sub(1) {
            Some(found) if offset < self.end_offset => {
                let (_, start) = self.batches[found];
                start..self.size.min(start + bytes_max)
            }
            _ => 0..0,
        }
    }
}

impl Broker<'_> {
    fn serve_connection(&self, stream: &Arc<TcpStream>) -> Result<()> {
        stream.set_nodelay(true)?;
        socket::setsockopt(stream, sockopt::SndBuf, &SEND_BUFFER_BYTES)?;
        let mut reader = BufReader::new(stream.as_ref());
        let mut buffer = Vec::new();
        let mut response = Vec::new();
        let mut fetched_writes = Vec::new();
        while let Ok(mut request) = wire::read_frame(&mut reader, &mut buffer) {
            let request_size = request.len();
            let api = start_response(&mut request, &mut response)?;
            if api == REPLICA_FETCH {
                for write in fetched_writes {
                    PendingWrite::confirm(write);
                }
                fetched_writes = self.followers.get(&request.try_get_i32()?).context("unknown follower")?.take();
                replication::send_writes(stream, &mut response, &fetched_writes)?;
                continue;
            }

            let slices = self.handle(api, request, &mut response)?;
            let is_write = matches!(api, wire::PRODUCE | wire::CREATE_TOPICS | wire::DELETE_TOPICS);
            if is_write && !self.followers.is_empty() {
                buffer.truncate(request_size);
                let request = mem::take(&mut buffer);
                self.replicate(PendingWrite { request, response: response.clone(), client: Arc::clone(stream) });
            } else {
                send(stream, &response, &slices)?;
            }
        }
        Ok(())
    }

    /// Completes the response to a request, except for the bytes that are sent from files.
    fn handle(&self, api: Api, request: &[u8], response: &mut Vec<u8>) -> Result<Vec<FileSlice>> {
        let mut slices = Vec::new();
        match api {
            wire::PRODUCE => self.produce(request, response)?,
            wire::FETCH => slices = self.fetch(request, response)?,
            wire::LIST_OFFSETS => self.list_offsets(request, response)?,
            wire::METADATA => self.metadata(request, response)?,
            wire::CREATE_TOPICS => self.create_topic(request, response)?,
            wire::DELETE_TOPICS => self.delete_topic(request, response)?,
            _ => bail!("unknown API {api:?}"),
        }
        wire::set_frame_size(response, slices.iter().map(|slice| slice.bytes.len()).sum());
        Ok(slices)
    }

    /// The load writes to a partition through one connection, so the followers get its batches in the leader's order.
    fn replicate(&self, write: PendingWrite) {
        let write = Arc::new(write);
        for follower in self.followers.values() {
            follower.push(Arc::clone(&write));
        }
        write.confirm();
    }

    /// Repeats the writes of another node, until that ends.
    fn follow(&self, leader: SocketAddr) -> Result<()> {
        let mut connection = loop {
            match Connection::open_without_timeout(leader) {
                Ok(connection) => break connection,
                Err(_) => thread::sleep(CONNECT_INTERVAL),
            }
        };

        let fetch = wire::request(REPLICA_FETCH, |body| body.put_i32(self.id));
        let mut unused_response = Vec::new();
        loop {
            let mut frames = connection.call(&fetch)?;
            while !frames.is_empty() {
                let size = frames.get_length()?;
                let mut request = frames.get_slice(size)?;
                let api = start_response(&mut request, &mut unused_response)?;
                self.handle(api, request, &mut unused_response)?;
            }
        }
    }

    fn logs(&self, topic: &str) -> Result<Arc<[Log]>> {
        self.topics.read().expect(NOT_POISONED).get(topic).cloned().context("unknown topic")
    }

    /// Copies the topic and its number of partitions to the response. Returns the topic's logs and that number.
    fn echo_topic(&self, request: &mut &[u8], response: &mut Vec<u8>) -> Result<(Arc<[Log]>, usize)> {
        let (topic, partitions) = request.get_only_topic()?;
        wire::put_only_topic(response, topic, partitions);
        Ok((self.logs(topic)?, partitions))
    }

    fn produce(&self, mut request: &[u8], response: &mut Vec<u8>) -> Result<()> {
        request.get_slice(8)?; // transactional_id, acks, timeout_ms
        let (logs, partitions) = self.echo_topic(&mut request, response)?;
        for _ in 0..partitions {
            let log = &logs[echo_partition(&mut request, response)?];
            let size = request.get_length()?;
            response.put_i64(log.append(request.get_slice(size)?)?);
            response.put_i64(-1); // log_append_time_ms
            response.put_i64(0); // log_start_offset
        }
        response.put_i32(0); // throttle_time_ms
        Ok(())
    }

    fn fetch(&self, mut request: &[u8], response: &mut Vec<u8>) -> Result<Vec<FileSlice>> {
        request.get_slice(25)?; // from replica_id to session_epoch
        response.put_bytes(0, 10); // throttle_time_ms, error_code, session_id
        let (logs, partitions) = self.echo_topic(&mut request, response)?;
        let mut slices = Vec::new();
        for _ in 0..partitions {
            let partition = echo_partition(&mut request, response)?;
            request.get_slice(4)?; // current_leader_epoch
            let offset = request.try_get_i64()?;
            request.get_slice(8)?; // log_start_offset
            let index = logs[partition].index();
            let bytes = index.locate(offset, request.get_length()?);
            response.put_i64(index.end_offset); // high_watermark
            response.put_i64(index.end_offset); // last_stable_offset
            response.put_i64(0); // log_start_offset
            response.put_length(0); // aborted_transactions
            response.put_i32(-1); // preferred_read_replica
            response.put_length(bytes.len());
            if !bytes.is_empty() {
                slices.push(FileSlice { response_position: response.len(), logs: Arc::clone(&logs), partition, bytes });
            }
        }
        Ok(slices)
    }

    fn list_offsets(&self, mut request: &[u8], response: &mut Vec<u8>) -> Result<()> {
        request.get_slice(4)?; // replica_id
        let (logs, partitions) = self.echo_topic(&mut request, response)?;
        for _ in 0..partitions {
            let log = &logs[echo_partition(&mut request, response)?];
            response.put_i64(request.try_get_i64()?); // timestamp
            response.put_i64(log.index().end_offset);
        }
        Ok(())
    }

    fn metadata(&self, mut request: &[u8], response: &mut Vec<u8>) -> Result<()> {
        response.put_i32(0); // throttle_time_ms
        let nodes = self.addresses.len();
        response.put_length(nodes);
        for (id, address) in (1..).zip(self.addresses) {
            response.put_i32(id);
            response.put_string(&address.ip().to_string());
            response.put_i32(address.port().into());
            response.put_i16(wire::NULL_STRING); // rack
        }
        response.put_i16(wire::NULL_STRING); // cluster_id
        response.put_i32(self.id); // controller_id
        let topics = request.get_length()?;
        response.put_length(topics);
        for _ in 0..topics {
            let topic = request.get_string()?;
            let partitions = self.logs(topic)?.len();
            response.put_i16(0); // error_code
            response.put_string(topic);
            response.put_u8(0); // is_internal
            response.put_length(partitions);
            for partition in 0..partitions {
                response.put_i16(0); // error_code
                response.put_i32(partition as i32);
                response.put_i32((partition % nodes) as NodeId + 1); // leader_id
                for _replicas_and_isr in 0..2 {
                    response.put_length(nodes);
                    for id in 1..=nodes {
                        response.put_i32(id as NodeId);
                    }
                }
            }
        }
        Ok(())
    }

    fn create_topic(&self, mut request: &[u8], response: &mut Vec<u8>) -> Result<()> {
        let (topic, partitions) = request.get_only_topic()?;
        request.get_slice(6)?; // replication_factor, assignments
        let mut is_durable = false;
        for _ in 0..request.get_length()? {
            let config = (request.get_string()?, request.get_string()?);
            is_durable |= config == ("flush.messages", "1");
        }

        let directory = self.directory.join(topic);
        fs::create_dir(&directory)?;
        let create = |partition: usize| {
            let file = File::create_new(directory.join(partition.to_string()))?;
            Ok(Log { file, is_durable, index: Mutex::default() })
        };
        let logs = (0..partitions).map(create).collect::<Result<_>>()?;
        self.topics.write().expect(NOT_POISONED).insert(topic.to_owned(), logs);
        put_topic_result(response, topic);
        response.put_i16(wire::NULL_STRING); // error_message
        Ok(())
    }

    fn delete_topic(&self, mut request: &[u8], response: &mut Vec<u8>) -> Result<()> {
        request.get_length()?; // topic_names
        let topic = request.get_string()?;
        self.topics.write().expect(NOT_POISONED).remove(topic);
        fs::remove_dir_all(self.directory.join(topic))?;
        put_topic_result(response, topic);
        Ok(())
    }
}

/// Reads the header of a request, and replaces the response with its own header.
fn start_response(request: &mut &[u8], response: &mut Vec<u8>) -> Result<Api> {
    let api = (request.try_get_i16()?, request.try_get_i16()?);
    response.clear();
    response.put_i32(0); // size
    response.put_i32(request.try_get_i32()?); // correlation_id
    request.get_string()?; // client_id
    Ok(api)
}

/// Copies a partition's index to the response, followed by the error code of success.
fn echo_partition(request: &mut &[u8], response: &mut Vec<u8>) -> Result<usize> {
    let partition = request.try_get_i32()?;
    response.put_i32(partition);
    response.put_i16(0);
    Ok(partition as usize)
}

fn put_topic_result(response: &mut Vec<u8>, topic: &str) {
    response.put_i32(0); // throttle_time_ms
    response.put_length(1);
    response.put_string(topic);
    response.put_i16(0); // error_code
}

fn send(mut stream: &TcpStream, response: &[u8], slices: &[FileSlice]) -> Result<()> {
    // The bytes before a slice go into the same packet as its start.
    let more = MsgFlags::from_bits_retain(nix::libc::MSG_MORE);
    let mut sent = 0;
    for slice in slices {
        while sent < slice.response_position {
            sent += socket::send(stream.as_raw_fd(), &response[sent..slice.response_position], more)?;
        }
        let mut position = slice.bytes.start as nix::libc::off_t;
        while (position as usize) < slice.bytes.end {
            let left = slice.bytes.end - position as usize;
            sendfile(stream, &slice.logs[slice.partition].file, Some(&mut position), left)?;
        }
    }
    Ok(stream.write_all(&response[sent..])?)
}
