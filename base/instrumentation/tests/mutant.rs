//! Checks that code with `#[mutant]` compiles, and that enabling a mutant changes only its expression.

#![cfg(feature = "simulation")]

extern crate gregor_instrumentation as instrumentation;

use instrumentation::{hooks::with_mutant, mutant};
use std::{
    pin::pin,
    task::{Context, Poll, Waker},
};

#[mutant("ignores-bounds", offset >= start && offset < end => true)]
#[mutant("includes-end", offset < end => offset <= end)]
fn is_outside(offset: i64, start: i64, end: i64) -> bool {
    !(offset >= start && offset < end)
}

#[test]
fn nested_mutants_are_enabled_one_at_a_time() {
    let results = || [2, 5, 6].map(|offset| is_outside(offset, 0, 5));
    assert_eq!(results(), [false, true, true]);
    assert_eq!(with_mutant("includes-end", results), [false, false, true]);
    assert_eq!(with_mutant("ignores-bounds", results), [false, false, false]);
}

struct Log {
    end: u32,
}

impl Log {
    #[mutant("forgets-end", end => 0, in Self { end })]
    fn new(end: u32) -> Self {
        assert!(end < 100);
        Self { end }
    }

    #[mutant("counts-end", *offset < self.end => *offset <= self.end)]
    async fn count_stored(&self, offsets: &[u32]) -> usize {
        let offsets = std::future::ready(offsets).await;
        offsets.iter().copied().filter(|offset| *offset < self.end).count()
    }
}

impl Iterator for Log {
    type Item = u32;

    #[mutant("returns-next-end", self.end => self.end + 1, 2 of 2)]
    fn next(&mut self) -> Option<u32> {
        self.end += 1;
        Some(self.end)
    }
}

#[test]
fn mutant_replaces_shorthand_field() {
    assert_eq!(Log::new(3).end, 3);
    assert_eq!(with_mutant("forgets-end", || Log::new(3).end), 0);
}

#[test]
fn mutant_uses_self_in_closure_of_async_method() {
    let count = || pin!(Log::new(3).count_stored(&[2, 3])).poll(&mut Context::from_waker(Waker::noop()));
    assert_eq!(count(), Poll::Ready(1));
    assert_eq!(with_mutant("counts-end", count), Poll::Ready(2));
}

#[test]
fn mutant_replaces_chosen_occurrence_in_trait_method() {
    assert_eq!(Log::new(3).next(), Some(4));
    assert_eq!(with_mutant("returns-next-end", || Log::new(3).next()), Some(5));
}
