//! Sends millions of malformed requests to a running node and measures their effect on a well-behaved client.
//!
//! Run `cargo run --release --bin enemies -- 127.0.0.1:9092 $(pgrep -f 'gregor server') 10000000` in this directory,
//! against a node with a topic `orders` of one partition and one replica. Prints the client's latencies before and
//! during the attack, and the node's peak resident memory.

use enemy::{RequestFuzzer, batch, framed, produce};
use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

#[path = "../../../../base/protocol/tests/fuzz/enemy.rs"]
mod enemy;
#[allow(dead_code, reason = "shared with the parser tests")]
#[path = "../../../../base/protocol/tests/golden/files.rs"]
mod files;
#[allow(dead_code, reason = "shared with the parser tests")]
#[path = "../../../../base/protocol/tests/fuzz/mutation.rs"]
mod mutation;

const ATTACKERS: u64 = 8;
/// The time that an attacker waits for a response. A delayed fetch takes longer and is abandoned.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(2);
const BASELINE_DURATION: Duration = Duration::from_secs(10);

fn main() {
    let mut arguments = std::env::args().skip(1);
    let usage = "enemies HOST:PORT PID COUNT";
    let address: SocketAddr = arguments.next().expect(usage).parse().expect("HOST:PORT is a socket address");
    let pid: u32 = arguments.next().expect(usage).parse().expect("PID is a number");
    let count: u64 = arguments.next().expect(usage).parse().expect("COUNT is a number");
    let sent = AtomicU64::new(0);
    let done = AtomicBool::new(false);
    let before = healthy_client(address, &AtomicBool::new(false), Some(BASELINE_DURATION));
    println!("before: {}", summarize(before));
    let started = Instant::now();
    thread::scope(|scope| {
        let healthy_client = scope.spawn(|| healthy_client(address, &done, None));
        let attackers: Vec<_> = (0..ATTACKERS)
            .map(|seed| {
                scope.spawn({
                    let sent = &sent;
                    move || attack(address, seed, sent, count)
                })
            })
            .collect();
        attackers.into_iter().for_each(|enemy| enemy.join().expect("the attacker thread does not panic"));
        let elapsed = started.elapsed();
        done.store(true, Ordering::Relaxed);
        println!("during: {}", summarize(healthy_client.join().expect("the client thread does not panic")));
        println!("{} malformed requests in {:.0} s", sent.load(Ordering::Relaxed), elapsed.as_secs_f64());
    });
    println!("peak resident memory: {} KiB", peak_rss_kib(pid));
}

/// Produces one batch at a time and returns the latency of each request.
fn healthy_client(address: SocketAddr, done: &AtomicBool, at_most: Option<Duration>) -> Vec<Duration> {
    let mut stream = TcpStream::connect(address).expect("the node accepts the client's connection");
    stream.set_nodelay(true).expect("TCP_NODELAY is set");
    let frame = framed(&produce(&batch()));
    let started = Instant::now();
    let mut latencies = Vec::new();
    while !done.load(Ordering::Relaxed) && at_most.is_none_or(|most| started.elapsed() < most) {
        let sent_at = Instant::now();
        stream.write_all(&frame).expect("the client's connection stays open");
        let mut length = [0; 4];
        stream.read_exact(&mut length).expect("the client receives a response");
        let mut response = vec![0; i32::from_be_bytes(length) as usize];
        stream.read_exact(&mut response).expect("the client receives a response");
        latencies.push(sent_at.elapsed());
        thread::sleep(Duration::from_millis(2));
    }
    latencies
}

fn summarize(mut latencies: Vec<Duration>) -> String {
    latencies.sort();
    let at = |share: f64| latencies[((latencies.len() - 1) as f64 * share) as usize].as_secs_f64() * 1e3;
    format!(
        "{} produce requests, p50 {:.2} ms, p99 {:.2} ms, max {:.1} ms",
        latencies.len(),
        at(0.5),
        at(0.99),
        at(1.0)
    )
}

fn attack(address: SocketAddr, seed: u64, sent: &AtomicU64, count: u64) {
    let mut enemy = RequestFuzzer::new(seed);
    let mut stream = None;
    while sent.fetch_add(1, Ordering::Relaxed) < count {
        let frame = enemy.next();
        let mut open = stream.take().unwrap_or_else(|| connect(address));
        let written = open.write_all(&frame);
        let response = open.read(&mut [0; 16_384]);
        let closed =
            matches!(&response, Ok(0)) || matches!(&response, Err(error) if error.kind() != io::ErrorKind::WouldBlock);
        if written.is_ok() && !closed && response.is_ok() {
            stream = Some(open);
        }
    }
    sent.fetch_sub(1, Ordering::Relaxed);
}

fn connect(address: SocketAddr) -> TcpStream {
    loop {
        // Retry, because the host can run out of ephemeral ports.
        if let Ok(stream) = TcpStream::connect(address) {
            stream.set_nodelay(true).expect("TCP_NODELAY is set");
            stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).expect("the timeout is set");
            return stream;
        }
        thread::sleep(Duration::from_millis(20));
    }
}

/// Returns the peak resident memory of a process, in KiB.
fn peak_rss_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the node is running");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("the status file has VmHWM");
    line.trim().trim_end_matches(" kB").parse().expect("VmHWM is a number")
}
