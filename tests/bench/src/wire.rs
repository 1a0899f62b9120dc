//! Kafka's framing and primitive types. Each request has one fixed version, and `ideal` speaks no other.

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::{
    io::{BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
    time::Duration,
};

/// The key and the version of an API.
pub type Api = (i16, i16);

pub const PRODUCE: Api = (0, 7);
/// From this version on, Produce adds its partition to the transaction (KIP-890).
pub const TRANSACTIONAL_PRODUCE: Api = (0, 12);
pub const FETCH: Api = (1, 11);
pub const LIST_OFFSETS: Api = (2, 1);
pub const METADATA: Api = (3, 4);
pub const OFFSET_COMMIT: Api = (8, 5);
pub const OFFSET_FETCH: Api = (9, 2);
pub const FIND_COORDINATOR: Api = (10, 1);
pub const JOIN_GROUP: Api = (11, 4);
pub const HEARTBEAT: Api = (12, 0);
pub const LEAVE_GROUP: Api = (13, 0);
pub const SYNC_GROUP: Api = (14, 0);
pub const API_VERSIONS: Api = (18, 0);
pub const CREATE_TOPICS: Api = (19, 4);
pub const DELETE_TOPICS: Api = (20, 3);
pub const INIT_PRODUCER_ID: Api = (22, 1);
pub const END_TXN: Api = (26, 5);
pub const TXN_OFFSET_COMMIT: Api = (28, 5);
pub const INCREMENTAL_ALTER_CONFIGS: Api = (44, 0);
pub const DESCRIBE_QUORUM: Api = (55, 0);
pub const CONSUMER_GROUP_HEARTBEAT: Api = (68, 1);
pub const SHARE_GROUP_HEARTBEAT: Api = (76, 1);
pub const SHARE_FETCH: Api = (78, 1);
pub const DESCRIBE_SHARE_GROUP_OFFSETS: Api = (90, 1);
pub const ALTER_SHARE_GROUP_OFFSETS: Api = (91, 0);

/// The `timeout_ms` of requests.
pub const REQUEST_TIMEOUT_MS: i32 = 30_000;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The length that stands for a null string.
pub const NULL_STRING: i16 = -1;

/// Writes the types that `BufMut` lacks.
pub trait Encode: BufMut {
    /// Writes the length of an array or of a field of bytes.
    fn put_length(&mut self, length: usize) {
        self.put_i32(length as i32);
    }

    /// Writes a string with its length.
    fn put_string(&mut self, text: &str) {
        self.put_i16(text.len() as i16);
        self.put_slice(text.as_bytes());
    }
}

impl Encode for Vec<u8> {}

/// Reads the types that `Buf` lacks. Null counts as empty.
pub trait Decode<'a> {
    /// Reads or skips `count` bytes.
    fn get_slice(&mut self, count: usize) -> Result<&'a [u8]>;
    /// Reads the length of an array or of a field of bytes.
    fn get_length(&mut self) -> Result<usize>;
    /// Reads a string with its length.
    fn get_string(&mut self) -> Result<&'a str>;

    /// Skips an array whose elements have `size` bytes, and returns its length.
    fn skip_array(&mut self, size: usize) -> Result<usize> {
        let length = self.get_length()?;
        self.get_slice(length * size)?;
        Ok(length)
    }

    /// Reads the start of an array of topics that has exactly one. Returns its name and its number of partitions.
    fn get_only_topic(&mut self) -> Result<(&'a str, usize)> {
        let topics = self.get_length()?;
        ensure!(topics == 1, "the message has {topics} topics instead of one");
        Ok((self.get_string()?, self.get_length()?))
    }
}

impl<'a> Decode<'a> for &'a [u8] {
    fn get_slice(&mut self, count: usize) -> Result<&'a [u8]> {
        self.split_off(..count).context("the message is truncated")
    }

    fn get_length(&mut self) -> Result<usize> {
        Ok(self.try_get_i32()?.max(0) as usize)
    }

    fn get_string(&mut self) -> Result<&'a str> {
        let length = self.try_get_i16()?.max(0) as usize;
        Ok(str::from_utf8(self.get_slice(length)?)?)
    }
}

/// Writes the start of an array of topics that has exactly one, up to the number of its partitions.
pub fn put_only_topic(message: &mut Vec<u8>, topic: &str, partitions: usize) {
    message.put_length(1);
    message.put_string(topic);
    message.put_length(partitions);
}

/// Returns the frame of a request. Responses arrive in order, so the correlation id is always zero.
pub fn request((key, version): Api, put_body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut frame = vec![0; 4];
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(0); // correlation_id
    frame.put_string("gregor-bench");
    put_body(&mut frame);
    set_frame_size(&mut frame, 0);
    frame
}

/// Fills in the first four bytes of a frame, of which `elsewhere` more bytes are sent from files.
pub fn set_frame_size(frame: &mut [u8], elsewhere: usize) {
    let size = (frame.len() - 4 + elsewhere) as i32;
    frame[..4].copy_from_slice(&size.to_be_bytes());
}

/// Reads a frame into a buffer that only grows, and returns it without its size.
pub fn read_frame<'a>(stream: &mut impl Read, buffer: &'a mut Vec<u8>) -> std::io::Result<&'a [u8]> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let size = u32::from_be_bytes(size) as usize;
    if buffer.len() < size {
        buffer.resize(size, 0);
    }
    stream.read_exact(&mut buffer[..size])?;
    Ok(&buffer[..size])
}

/// A socket, with or without TLS.
trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

fn connect(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(address).with_context(|| format!("cannot connect to {address}"))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
    Ok(stream)
}

/// A client's blocking connection to a broker.
pub struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    buffer: Vec<u8>,
}

impl Connection {
    fn new(stream: Box<dyn Stream>) -> Self {
        Self { stream: BufReader::new(stream), buffer: Vec::new() }
    }

    /// Connects to a broker.
    pub fn open(address: SocketAddr) -> Result<Self> {
        Ok(Self::new(Box::new(connect(address)?)))
    }

    /// Connects for requests that may wait for any length of time.
    pub fn open_without_timeout(address: SocketAddr) -> Result<Self> {
        let stream = connect(address)?;
        stream.set_read_timeout(None)?;
        Ok(Self::new(Box::new(stream)))
    }

    /// Connects with TLS, and sends a first request so that the handshake is not part of a measurement.
    pub fn open_with_tls(address: SocketAddr, config: Arc<ClientConfig>) -> Result<Self> {
        let session = ClientConnection::new(config, address.ip().into())?;
        let mut connection = Self::new(Box::new(StreamOwned::new(session, connect(address)?)));
        connection.call(&request(API_VERSIONS, |_| {}))?;
        Ok(connection)
    }

    /// Sends the frame of a request.
    pub fn send(&mut self, request: &[u8]) -> Result<()> {
        let stream = self.stream.get_mut();
        stream.write_all(request).and_then(|()| stream.flush()).context("cannot send a request")
    }

    /// Returns the next response, from behind its correlation id.
    pub fn receive(&mut self) -> Result<&[u8]> {
        let mut frame = read_frame(&mut self.stream, &mut self.buffer).context("no response")?;
        frame.try_get_i32()?;
        Ok(frame)
    }

    /// Sends a request and returns its response.
    pub fn call(&mut self, request: &[u8]) -> Result<&[u8]> {
        self.send(request)?;
        self.receive()
    }
}

/// Reads an error code, and fails unless it is zero.
pub fn check_error_code(response: &mut &[u8]) -> Result<()> {
    let code = response.try_get_i16()?;
    ensure!(code == 0, "the broker returned error code {code}");
    Ok(())
}
