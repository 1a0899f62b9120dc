//! Tests of the HTTP server: streamed bodies, and the limits on heads, connections and slow peers.

use crate::{connect, ms, node, run};
use bytes::BytesMut;
use gregor_runtime::{
    http,
    net::{Listener, Stream},
    simulation, sync, time,
};
use hyper::{Request, Response, body::Incoming};
use std::{
    convert::Infallible,
    future::{Ready, ready},
    task::{Context, Poll},
    time::Duration,
};

const GET: &str = "GET / HTTP/1.1\r\n\r\n";
const CHUNKED_POST: &str = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";

/// Streams the body of each request back.
#[derive(Clone)]
struct Echo;

impl tower_service::Service<Request<Incoming>> for Echo {
    type Response = Response<Incoming>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        ready(Ok(Response::new(request.into_body())))
    }
}

/// Starts the server, which runs until the returned trigger is dropped.
async fn start() -> sync::ShutdownTrigger {
    let (trigger, stop) = sync::shutdown();
    simulation::start(node("server", 1), async {
        http::serve(Listener::bind("0.0.0.0:80").await.expect("the port is free"), Echo, stop).await;
        std::future::pending().await
    });
    time::sleep(ms(5)).await;
    trigger
}

/// Sends `text`, and returns whether `expected` arrives before the connection closes.
async fn exchange(stream: &mut Stream, text: &str, expected: &str) -> bool {
    let sent = stream.send(text.as_bytes(), &[]).await;
    let mut received = BytesMut::new();
    while sent.is_ok() && matches!(stream.read(&mut received).await, Ok(1..)) {
        if String::from_utf8_lossy(&received).contains(expected) {
            return true;
        }
    }
    false
}

/// Returns the whole seconds until the server closes the connection.
async fn seconds_until_closed(stream: &mut Stream) -> u64 {
    let started = time::now();
    while let Ok(1..) = stream.read(&mut BytesMut::new()).await {}
    (started.elapsed() + ms(500)).as_secs()
}

#[test]
fn server_streams_bodies_for_longer_than_its_timeouts() {
    run(1, || async {
        let _server = start().await;
        let mut stream = connect().await.unwrap();
        assert!(exchange(&mut stream, CHUNKED_POST, "200 OK").await);
        for _ in 0..3 {
            time::sleep(Duration::from_secs(50)).await;
            assert!(exchange(&mut stream, "1\r\n!\r\n", "!").await);
        }
        assert!(exchange(&mut stream, &format!("0\r\n\r\n{GET}"), "Content-Length: 0").await);
    });
}

#[test]
fn server_closes_connection_that_is_idle_before_or_within_request() {
    run(1, || async {
        let _server = start().await;
        for text in ["", GET, "GET / HT", CHUNKED_POST] {
            let mut stream = connect().await.unwrap();
            stream.send(text.as_bytes(), &[]).await.unwrap();
            assert_eq!(seconds_until_closed(&mut stream).await, 60, "{text}");
        }
    });
}

#[test]
fn server_closes_connection_whose_response_is_not_read() {
    run(1, || async {
        let _server = start().await;
        let mut stream = connect().await.unwrap();
        let started = time::now();
        stream.send(b"POST / HTTP/1.1\r\nContent-Length: 1000000000\r\n\r\n", &[]).await.unwrap();
        while stream.send(&[0; 4_096], &[]).await.is_ok() {}
        assert!((10..15).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
    });
}

#[test]
fn server_rejects_head_that_is_malformed_or_too_large() {
    run(1, || async {
        let _server = start().await;
        let with_headers = |headers: String| format!("GET / HTTP/1.1\r\n{headers}\r\n");
        for (head, status) in [
            (with_headers("a: b\r\n".repeat(64)), " 200 "),
            (with_headers("a: b\r\n".repeat(65)), " 431 "),
            (with_headers(format!("a: {}\r\n", "b".repeat(8 << 10))), " 431 "),
            ("\0\r\n\r\n".to_owned(), " 400 "),
        ] {
            assert!(exchange(&mut connect().await.unwrap(), &head, status).await, "{status}: {head:.40}");
        }
    });
}

#[test]
fn server_closes_oldest_connection_at_limit_and_all_at_shutdown() {
    run(1, || async {
        let server = start().await;
        let mut streams = Vec::new();
        for _ in 0..65 {
            let mut stream = connect().await.unwrap();
            assert!(exchange(&mut stream, GET, "\r\n\r\n").await);
            streams.push(stream);
        }
        assert_eq!(seconds_until_closed(&mut streams[0]).await, 0);
        assert!(exchange(&mut streams[1], GET, "200 OK").await);
        drop(server);
        assert_eq!(seconds_until_closed(&mut streams[1]).await, 0);
    });
}

#[test]
fn connection_beyond_limit_waits_for_response_or_end_of_grace_period() {
    run(1, || async {
        let (_trigger, stop) = sync::shutdown();
        simulation::start(node("server", 1), async {
            let grace = http::GracePeriods { idle: Duration::from_secs(30), request: Duration::from_secs(30) };
            let listener = Listener::bind("0.0.0.0:80").await.expect("the port is free");
            http::serve_with_grace(listener, Echo, grace, stop).await;
            std::future::pending().await
        });
        time::sleep(ms(5)).await;
        let started = time::now();
        let mut streams = Vec::new();
        for _ in 0..66 {
            streams.push(connect().await.unwrap());
            time::sleep(ms(50)).await;
        }

        assert!(exchange(&mut streams[0], GET, "Connection: close").await);
        assert_eq!(seconds_until_closed(&mut streams[0]).await, 0);
        assert!(exchange(&mut streams[65], GET, "200 OK").await);
        assert_eq!(started.elapsed().as_secs(), 30);
        assert!(exchange(&mut streams[64], GET, "200 OK").await);
    });
}
