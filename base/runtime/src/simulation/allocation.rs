//! Measures the memory of a simulated run. A run has one thread, so the counts exclude tests that run beside it.
#![allow(unsafe_code, reason = "GlobalAlloc is an unsafe trait; this allocator only counts and delegates")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static USAGE: Cell<HeapUsage> = const { Cell::new(HeapUsage { live_bytes: 0, peak_bytes: 0 }) };
}

/// What a thread has allocated and not freed since [`CountingAllocator::reset`].
#[derive(Clone, Copy, Debug, Default)]
pub struct HeapUsage {
    /// The bytes now. They are negative if the thread has freed earlier allocations.
    pub live_bytes: isize,
    /// The highest value of `live_bytes`.
    pub peak_bytes: isize,
}

/// The system's allocator with counts for each thread. A test declares it as its `#[global_allocator]`.
pub struct CountingAllocator;

impl CountingAllocator {
    /// Sets this thread's counts to zero.
    pub fn reset() {
        USAGE.set(HeapUsage::default());
    }

    /// Returns this thread's counts.
    pub fn usage() -> HeapUsage {
        USAGE.get()
    }
}

/// The thread-local has no destructor, so that an exiting thread can still use it.
fn count(freed_bytes: usize, allocated_bytes: usize) {
    let usage = USAGE.get();
    let live_bytes = usage.live_bytes.wrapping_sub_unsigned(freed_bytes).wrapping_add_unsigned(allocated_bytes);
    USAGE.set(HeapUsage { live_bytes, peak_bytes: usage.peak_bytes.max(live_bytes) });
}

// SAFETY: every call is delegated unchanged to the system allocator. The methods are not inlined, because the tests
// that call them are compiled without optimization.
unsafe impl GlobalAlloc for CountingAllocator {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    #[inline(never)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc_zeroed`.
        unsafe { System.alloc_zeroed(layout) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }

    #[inline(never)]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(layout.size(), size);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::realloc`.
        unsafe { System.realloc(pointer, layout, size) }
    }
}
