//! Tests of the real runtime: the host's sockets, timers and tasks.

use bytes::{Bytes, BytesMut};
use gregor_runtime::{
    disk::{Disk, FileSlice, OpenMode, PinMode},
    net::{BodySlice, Listener, Stream},
    observe::{self, Digest, Event, EventEnvelope, emit},
    sync::{Notify, shutdown},
    task::{self, block_on_real},
    time,
};
use std::{
    any::Any,
    future::Future,
    io::{self, ErrorKind},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// Opens a loopback connection and returns the client and server streams.
async fn pair() -> (Stream, Stream) {
    let listener = Listener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = listener.local_address().to_string();
    let client = Stream::connect(&address).await.expect("the connect succeeds");
    let server = listener.accept().await.expect("the accept succeeds");
    assert_eq!(client.local_address().ok(), Some(server.1));
    assert_eq!(client.peer_address().ok(), Some(listener.local_address()));
    (client, server.0)
}

async fn read_to_end(stream: &mut Stream) -> io::Result<BytesMut> {
    let mut buffer = BytesMut::new();
    while stream.read(&mut buffer).await? > 0 {}
    Ok(buffer)
}

#[test]
fn send_transfers_file_larger_than_socket_buffer_between_other_slices() {
    const SIZE: usize = 24 << 20;
    let scratch = tempfile::tempdir().unwrap();
    block_on_real(async {
        let disk = Disk::real(scratch.path()).unwrap();
        let file = disk.open("log", OpenMode::CreateNew).unwrap();
        let contents: Vec<u8> = (0..SIZE).map(|index| (index / 7 % 251) as u8).collect();
        file.append(&contents).unwrap();
        let (mut client, mut server) = pair().await;
        let slice = |position, length| BodySlice::File(FileSlice { file: file.clone(), position, length });
        let body = [slice(5, 0), slice(10, SIZE as u64 - 20), Bytes::from_static(b"between").into(), slice(0, 3)];
        let sending = task::spawn("sender", async move {
            server.send(b"header", &body).await.unwrap();
            server.shutdown().await.unwrap();
            server
        });
        let all = read_to_end(&mut client).await.unwrap();
        let expected = [b"header", &contents[10..SIZE - 10], b"between", &contents[..3]].concat();
        assert!(all[..] == expected[..], "{} bytes of {}", all.len(), expected.len());
        sending.await.unwrap();
    });
}

#[test]
fn send_keeps_order_when_only_some_small_file_slices_are_copied() {
    let scratch = tempfile::tempdir().unwrap();
    block_on_real(async {
        let file = Disk::real(scratch.path()).unwrap().open("log", OpenMode::CreateNew).unwrap();
        let contents: Vec<u8> = (0..1 << 20).map(|index| (index / 7 % 251) as u8).collect();
        file.append(&contents).unwrap();
        let mut body = Vec::new();
        let mut position = 0;
        for length in [1, 5_000, 35_000, 8_192, 300].repeat(20) {
            body.push(BodySlice::File(FileSlice { file: file.clone(), position, length }));
            position += length;
        }
        let (mut client, mut server) = pair().await;
        let sending = task::spawn("sender", async move { server.send(&[], &body).await });
        assert!(read_to_end(&mut client).await.unwrap() == contents[..position as usize]);
        sending.await.unwrap().unwrap();
    });
}

#[test]
fn send_fails_when_file_is_shorter_than_slice() {
    let scratch = tempfile::tempdir().unwrap();
    block_on_real(async {
        let disk = Disk::real(scratch.path()).unwrap();
        let file = disk.open("log", OpenMode::CreateNew).unwrap();
        file.append(b"short").unwrap();
        let (_client, mut server) = pair().await;
        let body = [BodySlice::File(FileSlice { file, position: 0, length: 100 })];
        assert_eq!(server.send(&[], &body).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    });
}

#[test]
fn send_of_pinned_range_fails_only_when_it_was_truncated() {
    let scratch = tempfile::tempdir().unwrap();
    block_on_real(async {
        let file = Disk::real(scratch.path()).unwrap().open("log", OpenMode::CreateNew).unwrap();
        for (mode, length) in [(PinMode::Copy, 40_000), (PinMode::ZeroCopy, 40_000), (PinMode::ZeroCopy, 10)] {
            file.write_at(&[1; 42_000], 0).unwrap();
            let body = [BodySlice::File(FileSlice { file: file.pinned(mode), position: 0, length })];
            let (mut client, mut server) = pair().await;
            file.truncate(length).unwrap();
            server.send(&[], &body).await.unwrap();
            file.truncate(5).unwrap();
            file.append(&[2; 42_000]).unwrap();
            assert_eq!(server.send(&[], &body).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
            drop(server);
            let mut received = BytesMut::new();
            while client.read(&mut received).await.unwrap() > 0 {}
            assert_eq!(received.len() as u64, length);
            assert!(mode == PinMode::ZeroCopy || received.iter().all(|byte| *byte == 1));
        }
    });
}

#[test]
fn send_delivers_many_slices_in_order() {
    block_on_real(async {
        let (mut client, mut server) = pair().await;
        let body: Vec<BodySlice> = (0..1_000u32).map(|number| Bytes::from(vec![number as u8; 3_000]).into()).collect();
        let sending = task::spawn("sender", async move { server.send(&[], &body).await });
        let all = read_to_end(&mut client).await.unwrap();
        sending.await.unwrap().unwrap();
        assert_eq!(all.len(), 3_000_000);
        assert!(all.iter().enumerate().all(|(index, byte)| *byte == (index / 3_000) as u8));
    });
}

#[test]
fn send_blocks_when_peer_does_not_read() {
    block_on_real(async {
        let (client, mut server) = pair().await;
        let endless = [BodySlice::Bytes(vec![0; 64 << 20].into())];
        let sent = time::timeout(Duration::from_millis(200), server.send(&[], &endless)).await;
        assert_eq!(sent.map(|_| ()), Err(time::Elapsed));
        drop(client);
    });
}

#[test]
fn stream_half_closes_and_resets_as_in_simulation() {
    block_on_real(async {
        let (client, mut server) = pair().await;
        let (mut read, write) = client.into_split();
        drop(write);
        assert_eq!(server.read(&mut BytesMut::new()).await.unwrap(), 0);
        server.send(b"still heard", &[]).await.unwrap();
        let mut buffer = BytesMut::new();
        assert_eq!(read.read(&mut buffer).await.unwrap(), 11);
        drop(read);
        let (client, mut server) = pair().await;
        server.send(b"never read", &[]).await.unwrap();
        // On macOS, the bytes may arrive after `send` has returned, and a socket without unread bytes closes normally.
        time::sleep(Duration::from_millis(200)).await;
        drop(client);
        assert_eq!(read_to_end(&mut server).await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    });
}

#[test]
fn connect_is_refused_without_listener() {
    block_on_real(async {
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_address().to_string();
        drop(listener);
        assert_eq!(Stream::connect(&address).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn timers_and_tasks_work_on_real_runtime() {
    block_on_real(async {
        let begin = time::now();
        let a = time::sleep(Duration::from_millis(20));
        let b = time::timeout(Duration::from_millis(5), std::future::pending::<()>());
        assert_eq!(b.await, Err(time::Elapsed));
        a.await;
        assert!(begin.elapsed() >= Duration::from_millis(20));
        let mut sleep = time::sleep(Duration::from_secs(3_600));
        sleep.reset(time::now());
        sleep.await;
        assert!(time::wall_now() > 1_700_000_000_000);
        assert_eq!(task::blocking(|| 6 * 7).await.unwrap(), 42);
        let endless = task::spawn("endless", std::future::pending::<()>());
        endless.abort();
        assert!(endless.await.unwrap_err().is_cancelled());
        task::yield_now().await;
    });
}

#[test]
fn shutdown_wakes_real_tasks() {
    block_on_real(async {
        let (trigger, shutdown) = shutdown();
        let ready = Arc::new(Notify::new());
        let waiting = task::spawn("waiter", {
            let ready = ready.clone();
            async move {
                ready.notify_one();
                shutdown.requested().await;
            }
        });
        ready.notified().await;
        trigger.request();
        waiting.await.unwrap();
    });
}

#[derive(Debug)]
struct Counted(u64);

impl Event for Counted {
    fn kind(&self) -> &'static str {
        "counted"
    }

    fn digest(&self, into: &mut Digest) {
        into.u64(self.0);
    }
}

#[test]
fn emit_builds_events_only_after_subscription() {
    static SUM: AtomicU64 = AtomicU64::new(0);
    emit(|| -> Counted { panic!("the event must not be built without a subscriber") });
    observe::subscribe_process(Box::new(|envelope: &EventEnvelope, event: &dyn Event| {
        let counted = (event as &dyn Any).downcast_ref::<Counted>().expect("this test binary emits only Counted");
        assert_eq!((envelope.incarnation, event.kind()), (0, "counted"));
        SUM.fetch_add(counted.0, Ordering::Relaxed);
    }));
    (1..=4).for_each(|number| emit(|| Counted(number)));
    assert_eq!(SUM.load(Ordering::Relaxed), 10);
}

#[cfg(feature = "raft")]
#[test]
fn raft_runtime_runs_blocking_work_for_openraft() {
    fn is_runtime<R: openraft_rt::AsyncRuntime>() -> impl Future<Output = io::Result<u32>> {
        R::spawn_blocking(|| 7)
    }
    assert_eq!(block_on_real(is_runtime::<gregor_runtime::raft::RaftRuntime>()).unwrap(), 7);
}

#[test]
fn panic_is_fatal_only_under_lock_or_in_critical_task() {
    use gregor_runtime::task::{block_on_real, spawn, spawn_critical};
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    static FATAL: AtomicUsize = AtomicUsize::new(0);
    gregor_runtime::fatal::set_handler(|| {
        FATAL.fetch_add(1, SeqCst);
    });
    block_on_real(async {
        assert!(spawn("panicking", async { panic!("in a task") }).await.is_err());
        assert_eq!(FATAL.load(SeqCst), 0);
        assert!(spawn_critical("panicking", async { panic!("in a critical task") }).await.is_err());
        assert_eq!(FATAL.load(SeqCst), 1);
        let lock = gregor_runtime::sync::Lock::new(gregor_runtime::sync::LockRank::Outermost, 0);
        assert!(spawn("panicking", async move { assert_eq!(*lock.lock(), 1, "under a lock") }).await.is_err());
        assert_eq!(FATAL.load(SeqCst), 2);
    });
}

#[test]
fn paced_limits_starts_and_proceeds_when_earlier_jobs_hang() {
    block_on_real(async {
        let count = 1_500;
        let started = Arc::new(AtomicU64::new(0));
        let mut hanging = Vec::new();
        for _ in 0..count {
            let started = started.clone();
            let mut job = Box::pin(tokio::task::unconstrained(task::paced(Box::pin(async move {
                started.fetch_add(1, Ordering::SeqCst);
                std::future::pending::<()>().await;
            }))));
            assert!(job.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending());
            hanging.push(job);
        }
        assert!(started.load(Ordering::SeqCst) < count);
        hanging.into_iter().for_each(|job| drop(task::spawn("hanging-job", job)));
        let last = time::timeout(Duration::from_secs(60), task::paced(std::future::ready(()))).await;
        last.expect("a hung job releases its permit");
    });
}
