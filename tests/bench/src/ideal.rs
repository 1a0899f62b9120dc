//! `ideal`: the least work that a single broker can do, as an estimate of the limit of the machine.
//!
//! Each connection has a blocking thread. Produce checks the CRC of a batch, gives it an offset and appends it to a
//! file with one system call. Fetch uses `sendfile`, and never waits. There is no validation of records, replication or
//! recovery, and only the requests of the load generator are understood.

use crate::{
    batch,
    wire::{self, Decode, Encode},
};
use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut};
use nix::sys::{
    sendfile::sendfile,
    socket::{self, MsgFlags, sockopt},
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{BufReader, IoSlice, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    ops::Range,
    os::fd::AsRawFd,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, RwLock},
    thread,
};

const NODE_ID: i32 = 1;
/// Kafka's default `socket.send.buffer.bytes`. On loopback, fetches are faster with it than with the kernel's own
/// sizing.
const SEND_BUFFER_BYTES: usize = 102_400;
const NOT_POISONED: &str = "no thread panics with a lock";

struct Broker<'a> {
    address: SocketAddr,
    directory: &'a Path,
    topics: RwLock<BTreeMap<String, Arc<[Log]>>>,
}

struct Log {
    file: File,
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
pub fn serve(address: SocketAddr, directory: &Path) -> Result<()> {
    fs::create_dir_all(directory)?;
    let listener = TcpListener::bind(address)?;
    let broker = &Broker { address, directory, topics: RwLock::default() };
    thread::scope(|scope| {
        loop {
            let (stream, _) = listener.accept()?;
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
    fn serve_connection(&self, stream: &TcpStream) -> Result<()> {
        stream.set_nodelay(true)?;
        socket::setsockopt(stream, sockopt::SndBuf, &SEND_BUFFER_BYTES)?;
        let mut reader = BufReader::new(stream);
        let mut buffer = Vec::new();
        let mut response = Vec::new();
        while let Ok(mut request) = wire::read_frame(&mut reader, &mut buffer) {
            let api = (request.try_get_i16()?, request.try_get_i16()?);
            response.clear();
            response.put_i32(0); // size
            response.put_i32(request.try_get_i32()?); // correlation_id
            request.get_string()?; // client_id
            let mut slices = Vec::new();
            match api {
                wire::PRODUCE => self.produce(request, &mut response)?,
                wire::FETCH => slices = self.fetch(request, &mut response)?,
                wire::LIST_OFFSETS => self.list_offsets(request, &mut response)?,
                wire::METADATA => self.metadata(request, &mut response)?,
                wire::CREATE_TOPICS => self.create_topic(request, &mut response)?,
                wire::DELETE_TOPICS => self.delete_topic(request, &mut response)?,
                _ => bail!("unknown API {api:?}"),
            }
            wire::set_frame_size(&mut response, slices.iter().map(|slice| slice.bytes.len()).sum());
            send(stream, &response, &slices)?;
        }
        Ok(())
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
        response.put_length(1); // brokers
        response.put_i32(NODE_ID);
        response.put_string(&self.address.ip().to_string());
        response.put_i32(self.address.port().into());
        response.put_i16(wire::NULL_STRING); // rack
        response.put_i16(wire::NULL_STRING); // cluster_id
        response.put_i32(NODE_ID); // controller_id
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
                response.put_i32(NODE_ID); // leader_id
                for _replicas_and_isr in 0..2 {
                    response.put_length(1);
                    response.put_i32(NODE_ID);
                }
            }
        }
        Ok(())
    }

    fn create_topic(&self, mut request: &[u8], response: &mut Vec<u8>) -> Result<()> {
        let (topic, partitions) = request.get_only_topic()?;
        let directory = self.directory.join(topic);
        fs::create_dir(&directory)?;
        let create = |partition: usize| {
            Ok(Log { file: File::create_new(directory.join(partition.to_string()))?, index: Mutex::default() })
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
