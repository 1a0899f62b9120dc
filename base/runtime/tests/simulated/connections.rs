//! Tests of simulated TCP without network faults: data transfer, flow control and connection teardown.

use crate::{
    accept_without_reading, connect, echo_server, error_kind, ms, node, read_exactly, read_within, run, timed,
};
use bytes::{Bytes, BytesMut};
use gregor_runtime::{
    net::{BodySlice, Listener, Stream},
    simulation::{self, net},
    task, time,
};
use std::{io::ErrorKind, time::Duration};

#[test]
fn stream_delivers_all_bytes_in_order() {
    run(1, || async {
        echo_server().await;
        let (mut read, mut write) = connect().await.unwrap().into_split();
        let body: Vec<BodySlice> = (0..200u8).map(|byte| Bytes::from(vec![byte; 1_000]).into()).collect();
        let sent = task::spawn("sender", async move { write.send(b"header", &body).await });
        let mut buffer = BytesMut::new();
        while buffer.len() < 200_006 {
            assert_ne!(read.read(&mut buffer).await.unwrap(), 0);
        }
        sent.await.unwrap().unwrap();
        assert_eq!(&buffer[..6], b"header");
        assert!(
            (0..200usize).all(|index| buffer[6 + index * 1_000..][..1_000].iter().all(|byte| *byte == index as u8))
        );
    });
}

#[test]
fn stream_sometimes_splits_frames() {
    let (whole, parts) = run(1, || async {
        echo_server().await;
        let mut whole = 0;
        let mut parts = 0;
        let mut stream = connect().await.unwrap();
        for _ in 0..300 {
            stream.send(&[1; 100], &[]).await.unwrap();
            let mut buffer = BytesMut::new();
            match stream.read(&mut buffer).await.unwrap() {
                100 => whole += 1,
                _ => parts += 1,
            }
            while buffer.len() < 100 {
                stream.read(&mut buffer).await.unwrap();
            }
        }
        (whole, parts)
    })
    .result
    .unwrap();
    assert!(whole > 200 && parts > 10, "{whole} whole frames, {parts} split frames");
}

#[test]
fn connect_is_refused_after_one_round_trip_without_listener() {
    run(1, || async {
        echo_server().await;
        let (result, took) = timed(Stream::connect("server:81")).await;
        assert_eq!(error_kind(result), ErrorKind::ConnectionRefused);
        assert!(took >= ms(0) + Duration::from_micros(400) && took < ms(4), "{took:?}");
    });
}

#[test]
fn connect_and_bind_resolve_names_addresses_and_loopback() {
    run(1, || async {
        let server = echo_server().await;
        assert!(Stream::connect("10.0.0.1:80").await.is_ok());
        assert_eq!(error_kind(Stream::connect("unknown:80").await), ErrorKind::NotFound);
        assert_eq!(error_kind(Stream::connect("10.9.9.9:80").await), ErrorKind::HostUnreachable);
        assert_eq!(error_kind(Stream::connect("127.0.0.1:80").await), ErrorKind::ConnectionRefused);
        assert_eq!(error_kind(Listener::bind("10.0.0.1:90").await), ErrorKind::AddrNotAvailable);
        let first = Listener::bind("0.0.0.0:0").await.unwrap();
        let second = Listener::bind("localhost:0").await.unwrap();
        assert_ne!(first.local_address(), second.local_address());
        assert_eq!(error_kind(Listener::bind(&first.local_address().to_string()).await), ErrorKind::AddrInUse);
        let stream = connect().await.unwrap();
        assert_eq!(stream.peer_address().unwrap().to_string(), "10.0.0.1:80");
        assert_eq!(net::connection_count(server), 1, "the streams dropped above are removed");
    });
}

#[test]
fn send_blocks_when_peer_does_not_read() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, accept_without_reading());
        time::sleep(ms(5)).await;
        let mut stream = connect().await.unwrap();
        let mut sent = 0;
        while let Ok(result) = time::timeout(ms(1_000), stream.send(&[0; 4_096], &[])).await {
            result.unwrap();
            sent += 4_096;
        }
        assert_eq!(sent, 256 << 10);
    });
}

#[test]
fn send_resumes_when_peer_reads() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, async {
            let listener = Listener::bind("0.0.0.0:80").await.unwrap();
            let (mut stream, _) = listener.accept().await.unwrap();
            time::sleep(ms(3_000)).await;
            read_exactly(&mut stream, 1 << 20).await.unwrap();
            stream.send(b"done", &[]).await.unwrap();
            std::future::pending().await
        });
        time::sleep(ms(5)).await;
        let mut stream = connect().await.unwrap();
        let (sent, took) = timed(stream.send(&[], &[BodySlice::Bytes(vec![7; 1 << 20].into())])).await;
        sent.unwrap();
        assert!(took > ms(2_900) && took < ms(3_200), "{took:?}");
        assert_eq!(read_within(&mut stream, ms(100)).await.unwrap().unwrap(), "done");
    });
}

#[test]
fn shutdown_closes_write_direction_and_keeps_read_direction_open() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, async {
            let listener = Listener::bind("0.0.0.0:80").await.unwrap();
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = BytesMut::new();
            while stream.read(&mut request).await.unwrap() > 0 {}
            assert_eq!(stream.read(&mut request).await.unwrap(), 0, "end of stream is permanent");
            stream.send(b"heard: ", &[BodySlice::Bytes(request.freeze())]).await.unwrap();
        });
        time::sleep(ms(5)).await;
        let mut stream = connect().await.unwrap();
        stream.send(b"question", &[]).await.unwrap();
        stream.shutdown().await.unwrap();
        assert_eq!(error_kind(stream.send(b"more", &[]).await), ErrorKind::BrokenPipe);
        let response = read_exactly(&mut stream, 15).await.unwrap();
        assert_eq!(&response[..], b"heard: question");
        assert_eq!(
            read_within(&mut stream, ms(11_000)).await.unwrap().unwrap(),
            "",
            "the server closed the connection gracefully"
        );
    });
}

#[test]
fn stream_half_closes_on_write_half_drop_and_closes_when_both_drop() {
    run(1, || async {
        let server = echo_server().await;
        let (mut read, write) = connect().await.unwrap().into_split();
        drop(write);
        let mut buffer = BytesMut::new();
        let end = time::timeout(ms(100), read.read(&mut buffer)).await;
        assert_eq!(end.unwrap().unwrap(), 0, "the echo server closes after end of stream");
        drop(read);
        time::sleep(ms(10)).await;
        assert_eq!(net::connection_count(server), 0);
    });
}

#[test]
fn close_sends_reset_when_bytes_are_unread() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, async {
            let listener = Listener::bind("0.0.0.0:80").await.unwrap();
            let (stream, _) = listener.accept().await.unwrap();
            time::sleep(ms(50)).await;
            drop(stream);
            std::future::pending().await
        });
        time::sleep(ms(5)).await;
        let mut stream = connect().await.unwrap();
        stream.send(b"never read", &[]).await.unwrap();
        assert_eq!(error_kind(read_within(&mut stream, ms(1_000)).await.unwrap()), ErrorKind::ConnectionReset);
        assert_eq!(error_kind(stream.send(b"more", &[]).await), ErrorKind::BrokenPipe);
    });
}

#[test]
fn send_succeeds_once_then_fails_after_peer_closes() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, async {
            let listener = Listener::bind("0.0.0.0:80").await.unwrap();
            drop(listener.accept().await.unwrap());
            std::future::pending().await
        });
        time::sleep(ms(5)).await;
        let mut stream = connect().await.unwrap();
        assert_eq!(read_within(&mut stream, ms(100)).await.unwrap().unwrap(), "");
        stream.send(b"into the void", &[]).await.unwrap();
        time::sleep(ms(10)).await;
        assert_eq!(error_kind(stream.send(b"again", &[]).await), ErrorKind::BrokenPipe);
    });
}

#[test]
fn dropped_listener_resets_backlog_and_refuses_new_connections() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, async {
            let listener = Listener::bind("0.0.0.0:80").await.unwrap();
            time::sleep(ms(50)).await;
            drop(listener);
            std::future::pending().await
        });
        time::sleep(ms(5)).await;
        let mut stream = connect().await.unwrap();
        assert_eq!(error_kind(read_within(&mut stream, ms(1_000)).await.unwrap()), ErrorKind::ConnectionReset);
        assert_eq!(error_kind(connect().await), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn connect_hangs_when_backlog_is_full() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, async {
            let _listener = Listener::bind("0.0.0.0:80").await.unwrap();
            std::future::pending().await
        });
        time::sleep(ms(5)).await;
        let mut held = Vec::new();
        for _ in 0..128 {
            held.push(connect().await.unwrap());
        }
        time::sleep(ms(5)).await;
        assert!(time::timeout(ms(5_000), connect()).await.is_err());
    });
}

#[test]
fn cancelled_connect_leaks_no_connection() {
    run(1, || async {
        let server = echo_server().await;
        for micros in (100..4_000).step_by(100) {
            let _ = time::timeout(Duration::from_micros(micros), connect()).await;
        }
        time::sleep(ms(100)).await;
        assert_eq!(net::connection_count(server), 0);
    });
}

#[test]
fn send_transfers_file_slice_and_fails_past_end_of_file() {
    run(1, || async {
        echo_server().await;
        let disk = gregor_runtime::disk::Disk::simulated(simulation::disk::SimDisk::new(1));
        let file = disk.open("log", gregor_runtime::disk::OpenMode::CreateNew).unwrap();
        file.append(b"0123456789").unwrap();
        let slice = |position, length| gregor_runtime::disk::FileSlice { file: file.clone(), position, length };
        let mut stream = connect().await.unwrap();
        stream.send(b"<", &[BodySlice::File(slice(2, 3)), BodySlice::Bytes(b">".as_slice().into())]).await.unwrap();
        assert_eq!(&read_exactly(&mut stream, 5).await.unwrap()[..], b"<234>");
        assert_eq!(error_kind(stream.send(b"!", &[BodySlice::File(slice(8, 3))]).await), ErrorKind::UnexpectedEof);
        assert_eq!(&read_exactly(&mut stream, 1).await.unwrap()[..], b"!", "the header before the file was sent");
    });
}
