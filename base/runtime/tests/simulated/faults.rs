//! Tests of simulated TCP under network partitions, packet loss, crashes and pauses.

use crate::{
    SECOND, block_both, connect, echo, echo_server, error_kind, ms, node, read_exactly, read_within, run, timed,
};
use bytes::BytesMut;
use gregor_runtime::{
    net::{BodySlice, Listener, Stream},
    simulation::{
        self, CrashKind, HARNESS,
        net::{self, LinkConfig, LinkDelay},
    },
    time,
};
use std::{io::ErrorKind, time::Duration};

#[test]
fn connect_times_out_when_either_direction_is_blocked() {
    run(1, || async {
        let server = echo_server().await;
        net::block(HARNESS, server);
        let (result, took) = timed(connect()).await;
        assert_eq!(error_kind(result), ErrorKind::TimedOut);
        assert_eq!(took.as_secs(), 127);
        net::heal_all();
        net::block(server, HARNESS);
        assert_eq!(error_kind(connect().await), ErrorKind::TimedOut);
        net::heal(server, HARNESS);
        assert!(connect().await.is_ok());
    });
}

#[test]
fn connect_succeeds_on_syn_retry_after_heal() {
    run(1, || async {
        let server = echo_server().await;
        block_both(HARNESS, server);
        let connecting = gregor_runtime::task::spawn("connect", timed(connect()));
        time::sleep(ms(5_000)).await;
        net::heal_all();
        let (stream, took) = connecting.await.unwrap();
        assert!(stream.is_ok());
        assert_eq!(took.as_secs(), 7, "the third SYN retry is sent after 1 + 2 + 4 seconds");
    });
}

#[test]
fn connection_survives_partition_and_resumes_after_heal() {
    run(1, || async {
        let server = echo_server().await;
        let mut stream = connect().await.unwrap();
        net::block(server, HARNESS);
        stream.send(b"hello", &[]).await.unwrap();
        assert!(read_within(&mut stream, ms(5_000)).await.is_err(), "the blocked link holds the response");
        net::heal(server, HARNESS);
        let (response, took) = timed(read_exactly(&mut stream, 5)).await;
        assert_eq!(&response.unwrap()[..], b"hello");
        assert!(took <= ms(3_010), "{took:?}");
    });
}

#[test]
fn stream_keeps_byte_order_across_repeated_partitions() {
    run(3, || async {
        let server = echo_server().await;
        let mut stream = connect().await.unwrap();
        let mut expected = Vec::new();
        for round in 0..40u8 {
            match round % 4 {
                0 => net::block(HARNESS, server),
                1 => net::block(server, HARNESS),
                2 => net::heal(HARNESS, server),
                _ => net::heal(server, HARNESS),
            }
            stream.send(&[round; 10], &[]).await.unwrap();
            expected.extend([round; 10]);
            time::sleep(ms(700)).await;
        }
        net::heal_all();
        assert_eq!(&read_exactly(&mut stream, 400).await.unwrap()[..], &expected[..]);
    });
}

#[test]
fn clogged_link_delivers_in_one_burst_after_heal() {
    run(1, || async {
        let server = echo_server().await;
        let mut stream = connect().await.unwrap();
        net::clog(HARNESS, server);
        for _ in 0..10 {
            stream.send(b"0123456789", &[]).await.unwrap();
            time::sleep(ms(100)).await;
        }
        net::heal(HARNESS, server);
        let (all, took) = timed(read_exactly(&mut stream, 100)).await;
        assert_eq!(all.unwrap().len(), 100);
        assert!(took < ms(10), "{took:?}");
    });
}

#[test]
fn send_window_stays_full_while_reverse_link_is_blocked() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, async {
            let listener = Listener::bind("0.0.0.0:80").await.unwrap();
            let (mut stream, _) = listener.accept().await.unwrap();
            read_exactly(&mut stream, 1 << 20).await.unwrap();
            std::future::pending().await
        });
        time::sleep(ms(5)).await;
        let mut stream = connect().await.unwrap();
        net::block(server, HARNESS);
        let body = [BodySlice::Bytes(vec![0; 1 << 20].into())];
        let sending = gregor_runtime::task::spawn("sender", async move { stream.send(&[], &body).await });
        time::sleep(ms(10_000)).await;
        assert!(!sending.is_finished(), "data arrives, but acknowledgements do not");
        net::heal(server, HARNESS);
        sending.await.unwrap().unwrap();
    });
}

#[test]
fn connection_fails_after_retransmission_timeout() {
    run(1, || async {
        let server = echo_server().await;
        let mut stream = connect().await.unwrap();
        block_both(HARNESS, server);
        stream.send(b"is anybody there?", &[]).await.unwrap();
        let (read, took) = timed(read_within(&mut stream, Duration::from_secs(2_000))).await;
        assert_eq!(error_kind(read.unwrap()), ErrorKind::TimedOut);
        assert_eq!(took.as_secs(), net::RETRANSMIT_TIMEOUT_NS / SECOND);
        net::heal_all();
        assert_eq!(error_kind(stream.send(b"x", &[]).await), ErrorKind::TimedOut);
    });
}

#[test]
fn lost_packet_arrives_with_first_retransmission_after_loss_ends() {
    run(1, || async {
        let server = echo_server().await;
        let mut stream = connect().await.unwrap();
        let mut late = 0;
        for _ in 0..20 {
            net::set_link(HARNESS, server, LinkConfig { loss: 900, ..LinkConfig::default() });
            stream.send(b"x", &[]).await.unwrap();
            if read_within(&mut stream, ms(1_000)).await.is_err() {
                net::set_link(HARNESS, server, LinkConfig::default());
                // The retransmissions are due 200, 600 and 1,400 ms after the send.
                let (read, took) = timed(read_exactly(&mut stream, 1)).await;
                assert!(read.is_ok() && (ms(390)..ms(410)).contains(&took), "{took:?}");
                late += 1;
            }
        }
        assert!(late > 0);
    });
}

#[test]
fn packet_loss_delays_and_total_loss_blocks_link() {
    run(1, || async {
        let server = echo_server().await;
        let mut stream = connect().await.unwrap();
        net::set_link(HARNESS, server, LinkConfig { loss: 300, ..LinkConfig::default() });
        let mut quick = 0;
        let mut slow = 0;
        for _ in 0..200 {
            stream.send(b"x", &[]).await.unwrap();
            let (read, took) = timed(read_exactly(&mut stream, 1)).await;
            read.unwrap();
            if took >= ms(200) { slow += 1 } else { quick += 1 }
        }
        assert!(slow > 30 && quick > 100, "{slow} slow, {quick} quick");
        net::set_link(HARNESS, server, LinkConfig { loss: 1_000, ..LinkConfig::default() });
        stream.send(b"x", &[]).await.unwrap();
        assert!(read_within(&mut stream, ms(10_000)).await.is_err());
        net::set_link(HARNESS, server, LinkConfig::default());
        read_exactly(&mut stream, 1).await.unwrap();
    });
}

#[test]
fn link_applies_configured_delay_jitter_and_bandwidth() {
    run(1, || async {
        let server = echo_server().await;
        let config =
            LinkConfig { delay: LinkDelay::Constant(ms(40)), jitter: ms(20), loss: 0, bandwidth: Some(1 << 20) };
        let mut stream = connect().await.unwrap();
        net::set_link(HARNESS, server, config);
        assert_eq!(net::link(HARNESS, server), config);
        for _ in 0..20 {
            stream.send(b"x", &[]).await.unwrap();
            let (_, took) = timed(read_exactly(&mut stream, 1)).await;
            assert!(took >= ms(40) && took <= ms(62), "{took:?}");
        }
        let (_, took) = timed(async {
            stream.send(&[], &[BodySlice::Bytes(vec![0; 256 << 10].into())]).await.unwrap();
            read_exactly(&mut stream, 256 << 10).await.unwrap();
        })
        .await;
        assert!(took >= ms(290) && took <= ms(340), "transmission takes a quarter of a second: {took:?}");
    });
}

#[test]
fn process_crash_closes_idle_connections_and_resets_those_with_unread_bytes() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, crate::accept_without_reading());
        time::sleep(ms(5)).await;
        let mut quiet = connect().await.unwrap();
        let mut unread = connect().await.unwrap();
        unread.send(b"x", &[]).await.unwrap();
        time::sleep(ms(5)).await;
        simulation::crash(server, CrashKind::Process);
        assert_eq!(read_within(&mut quiet, ms(1_000)).await.unwrap().unwrap(), "");
        assert_eq!(error_kind(read_within(&mut unread, ms(1_000)).await.unwrap()), ErrorKind::ConnectionReset);
        assert_eq!(error_kind(connect().await), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn node_sends_no_reset_until_boot_after_power_loss() {
    run(1, || async {
        let server = echo_server().await;
        let mut writing = connect().await.unwrap();
        let mut waiting = connect().await.unwrap();
        simulation::crash(server, CrashKind::Power);
        assert!(read_within(&mut writing, ms(60_000)).await.is_err());
        writing.send(b"x", &[]).await.unwrap();
        assert_eq!(error_kind(connect().await), ErrorKind::TimedOut);
        simulation::start(server, echo());
        let (read, took) = timed(read_within(&mut writing, ms(60_000))).await;
        assert_eq!(error_kind(read.unwrap()), ErrorKind::ConnectionReset);
        assert!(took < ms(2_000), "{took:?}");
        // The other connection had nothing to retransmit, so it gets no reset until it writes.
        assert!(read_within(&mut waiting, ms(60_000)).await.is_err());
        waiting.send(b"x", &[]).await.unwrap();
        assert_eq!(error_kind(read_within(&mut waiting, ms(1_000)).await.unwrap()), ErrorKind::ConnectionReset);
    });
}

#[test]
fn send_blocks_then_times_out_after_peer_loses_power() {
    run(1, || async {
        let server = echo_server().await;
        let mut stream = connect().await.unwrap();
        simulation::crash(server, CrashKind::Power);
        let (sent, took) = timed(stream.send(&[], &[BodySlice::Bytes(vec![0; 1 << 20].into())])).await;
        assert_eq!(error_kind(sent), ErrorKind::TimedOut);
        assert_eq!(took.as_secs(), net::RETRANSMIT_TIMEOUT_NS / SECOND);
    });
}

#[test]
fn in_flight_bytes_arrive_up_to_ten_seconds_late_after_crash() {
    let (late, all) = run(1, || async {
        let listener = Listener::bind("0.0.0.0:80").await.unwrap();
        let mut late = 0;
        let mut all = 0;
        for number in 0..100u8 {
            let client = simulation::add_node(&format!("client-{number}"), [10, 0, 1, number].into());
            simulation::start(client, async {
                let mut stream = Stream::connect("harness:80").await.unwrap();
                stream.send(b"late", &[]).await.unwrap();
                std::future::pending().await
            });
            let (mut stream, _) = listener.accept().await.unwrap();
            simulation::crash(client, if number % 2 == 0 { CrashKind::Process } else { CrashKind::Power });
            let (read, took) = timed(read_exactly(&mut stream, 4)).await;
            all += u32::from(read.is_ok());
            late += u32::from(took > ms(100));
            assert!(took <= ms(10_100), "{took:?}");
        }
        (late, all)
    })
    .result
    .unwrap();
    assert_eq!(all, 100);
    assert!((5..40).contains(&late), "{late} of 100");
}

#[test]
fn reset_connections_resets_both_endpoints() {
    run(1, || async {
        let server = node("server", 1);
        simulation::start(server, async {
            let listener = Listener::bind("0.0.0.0:80").await.unwrap();
            let (mut stream, _) = listener.accept().await.unwrap();
            let error = stream.read(&mut BytesMut::new()).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionReset);
        });
        time::sleep(ms(5)).await;
        let mut stream = connect().await.unwrap();
        time::sleep(ms(5)).await;
        net::reset_connections(HARNESS, server);
        assert_eq!(error_kind(read_within(&mut stream, ms(1)).await.unwrap()), ErrorKind::ConnectionReset);
        time::sleep(ms(5)).await;
        assert!(!simulation::is_running(server), "the server saw the reset and exited");
    });
}

#[test]
fn kernel_accepts_connections_and_data_while_process_is_paused() {
    run(1, || async {
        let server = echo_server().await;
        let mut before = connect().await.unwrap();
        simulation::pause(server);
        let mut meanwhile = connect().await.expect("the kernel queues the connection in the backlog");
        before.send(b"one", &[]).await.unwrap();
        meanwhile.send(b"two", &[]).await.unwrap();
        assert!(read_within(&mut before, ms(30_000)).await.is_err());
        assert!(simulation::is_running(server) && simulation::is_paused(server));
        simulation::resume(server);
        assert_eq!(&read_exactly(&mut before, 3).await.unwrap()[..], b"one");
        assert_eq!(&read_exactly(&mut meanwhile, 3).await.unwrap()[..], b"two");
    });
}
