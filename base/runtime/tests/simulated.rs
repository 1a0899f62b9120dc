//! Tests of the simulator's guarantees through its public API.

mod simulated {
    mod connections;
    mod coverage;
    mod determinism;
    mod faults;
    mod http;
    mod processes;
    mod select;
    mod time;
}

use bytes::BytesMut;
use gregor_runtime::{
    net::{Listener, Stream},
    simulation::{self, HARNESS, NodeId, SimOptions, SimOutcome},
    time::{self, Elapsed},
};
use std::{future::Future, io, time::Duration};

const SECOND: u64 = 1_000_000_000;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Runs a scenario that must succeed.
fn run<T, F>(seed: u64, scenario: impl FnOnce() -> F + Send + 'static) -> SimOutcome<T>
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
{
    let outcome = simulation::run(seed, SimOptions::default(), scenario);
    if let Err(error) = &outcome.result {
        panic!("seed {seed}: {error}");
    }
    outcome
}

/// Adds a node with the address 10.0.0.`last`.
fn node(name: &str, last: u8) -> NodeId {
    simulation::add_node(name, [10, 0, 0, last].into())
}

/// Serves an echo service on port 80.
async fn echo() {
    let listener = Listener::bind("0.0.0.0:80").await.expect("the port is free");
    loop {
        let (mut stream, _) = listener.accept().await.expect("the node is running");
        gregor_runtime::task::spawn("echo-connection", async move {
            let mut buffer = BytesMut::new();
            while let Ok(1..) = stream.read(&mut buffer).await {
                let bytes = buffer.split().freeze();
                if stream.send(&bytes, &[]).await.is_err() {
                    return;
                }
            }
        });
    }
}

/// Starts an echo server at `server:80` and waits until it is listening.
async fn echo_server() -> NodeId {
    let server = node("server", 1);
    simulation::start(server, echo());
    time::sleep(ms(5)).await;
    server
}

/// Accepts connections and never reads from them.
async fn accept_without_reading() {
    let listener = Listener::bind("0.0.0.0:80").await.expect("the port is free");
    let mut held = Vec::new();
    loop {
        held.push(listener.accept().await.expect("the node is running"));
    }
}

async fn connect() -> io::Result<Stream> {
    Stream::connect("server:80").await
}

/// Reads once with a timeout and returns the bytes as text.
async fn read_within(stream: &mut Stream, limit: Duration) -> Result<io::Result<String>, Elapsed> {
    let mut buffer = BytesMut::new();
    let read = time::timeout(limit, stream.read(&mut buffer)).await?;
    Ok(read.map(|_| String::from_utf8_lossy(&buffer).into_owned()))
}

/// Reads until at least `count` bytes have arrived.
async fn read_exactly(stream: &mut Stream, count: usize) -> io::Result<BytesMut> {
    let mut buffer = BytesMut::new();
    while buffer.len() < count {
        if stream.read(&mut buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(buffer)
}

/// Returns the error kind of an operation that must fail.
fn error_kind<T>(result: io::Result<T>) -> io::ErrorKind {
    result.map(|_| ()).expect_err("must fail").kind()
}

fn block_both(a: NodeId, b: NodeId) {
    simulation::net::block(a, b);
    simulation::net::block(b, a);
}

/// Returns a future's output and its duration in virtual time.
async fn timed<T>(future: impl Future<Output = T>) -> (T, Duration) {
    let begin = simulation::now_ns();
    let output = future.await;
    (output, Duration::from_nanos(simulation::now_ns() - begin))
}

#[test]
fn harness_is_named_and_running_at_start() {
    run(1, || async {
        assert_eq!(simulation::name_of(HARNESS), "harness");
        assert!(simulation::is_running(HARNESS));
    });
}
