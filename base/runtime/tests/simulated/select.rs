//! Tests of the `select!` macro as called from another crate.

use crate::{ms, run};
use gregor_runtime::{select, sync::mpsc, time};
use std::{
    future::{pending, ready},
    pin::pin,
    sync::Arc,
    task::{Context, Waker},
};

#[test]
fn select_takes_first_ready_branch_in_source_order() {
    run(1, || async {
        for _ in 0..50 {
            let first = select! {
                () = pending() => 0,
                () = ready(()) => 1,
                () = ready(()) => 2,
            };
            assert_eq!(first, 1);
        }
        let with_biased = select! {
            biased;
            number = ready(7) => number,
            () = ready(()) => 2
        };
        assert_eq!(with_biased, 7);
    });
}

#[test]
fn select_skips_disabled_branch_and_evaluates_conditions_before_futures() {
    run(1, || async {
        let (send, mut receive) = mpsc::channel(4);
        let mut numbers = Vec::new();
        for number in 0..4 {
            send.send(number).await.unwrap();
        }
        loop {
            select! {
                number = receive.recv(), if numbers.len() < 2 => numbers.extend(number),
                () = time::sleep(ms(5)) => break,
            }
        }
        assert_eq!(numbers, [0, 1]);
        let sent = select! {
            () = unreachable_future(), if false => false,
            sent = send.send(9), if !send.is_closed() => { sent.is_ok() }
        };
        assert!(sent);
    });
}

async fn unreachable_future() {
    unreachable!("a disabled branch was polled");
}

#[test]
fn select_disables_branch_when_pattern_does_not_match() {
    run(1, || async {
        let mut polls = 0;
        let outcome = select! {
            Some(number) = async { polls += 1; None::<u32> } => number,
            Ok::<u32, u32>(number) = async { time::sleep(ms(1)).await; Err(1) } => number,
            () = time::sleep(ms(2)) => 2,
        };
        assert_eq!((outcome, polls), (2, 1));
        let otherwise = select! {
            Some(number) = ready(None::<u32>) => number,
            () = pending(), if false => 1,
            else => 3,
        };
        assert_eq!(otherwise, 3);
    });
}

#[test]
fn select_drops_other_futures_before_handler_runs() {
    run(1, || async {
        let shared = Arc::new(());
        let mut words = vec!["a"];
        let held = shared.clone();
        let borrowed = &mut words;
        let count = select! {
            () = async { drop(held.clone()); pending::<()>().await; borrowed.push("never") } => 0,
            () = time::sleep(ms(1)) => { words.push("b"); words.len() }
        };
        assert_eq!(count, 2);
        drop(held);
        assert_eq!(Arc::strong_count(&shared), 1);
    });
}

#[test]
fn select_never_yields_for_cooperative_budget_in_simulation() {
    run(1, || async {
        // On tokio's threads, a task's budget lasts for 128 channel operations.
        let receiving = pin!(async {
            let (send, mut receive) = mpsc::channel(1);
            for number in 0..1_000 {
                send.send(number).await.unwrap();
                select! { received = receive.recv() => assert_eq!(received, Some(number)) }
            }
        });
        assert!(receiving.poll(&mut Context::from_waker(Waker::noop())).is_ready());
    });
}

#[test]
fn select_handler_can_break_and_return() {
    async fn until(limit: u32) -> Result<u32, std::io::Error> {
        let mut sleep = Box::pin(time::sleep(ms(10)));
        let mut ticks = 0;
        loop {
            select! {
                () = sleep.as_mut() => return Ok(ticks),
                () = time::sleep(ms(1)) => if ticks == limit { break } else { ticks += 1 },
            }
        }
        let done: Result<u32, std::io::Error> =
            select! { result = ready(Err(std::io::ErrorKind::Other.into())) => result };
        done
    }
    run(1, || async {
        assert_eq!(until(100).await.unwrap(), 9);
        assert!(until(3).await.is_err());
    });
}
