//! Shuttle's threads, with the parts of `std::thread` that it lacks.

use std::{
    cell::{Cell, RefCell},
    ops::Deref,
    time::Duration,
};

pub use shuttle::thread::{scope, spawn};
pub use std::thread::panicking;

/// Blocks until the virtual clock has advanced by `duration`.
pub fn sleep(duration: Duration) {
    shuttle::future::block_on(crate::time::sleep(duration));
}

/// Lets the scheduler switch threads here, as it may before each operation on a mutex or an atomic.
pub fn allow_preemption() {
    shuttle::thread::sleep(Duration::ZERO);
}

/// Shuttle's thread-local, with the standard one's methods for cells.
pub struct LocalKey<T: 'static>(pub &'static shuttle::thread::LocalKey<T>);

impl<T> Deref for LocalKey<T> {
    type Target = shuttle::thread::LocalKey<T>;

    fn deref(&self) -> &Self::Target {
        self.0
    }
}

impl<T> LocalKey<Cell<T>> {
    pub fn get(&self) -> T
    where
        T: Copy,
    {
        self.0.with(Cell::get)
    }

    pub fn take(&self) -> T
    where
        T: Default,
    {
        self.0.with(Cell::take)
    }

    pub fn set(&self, value: T) {
        self.replace(value);
    }

    pub fn replace(&self, value: T) -> T {
        self.0.with(|cell| cell.replace(value))
    }
}

impl<T> LocalKey<RefCell<T>> {
    pub fn with_borrow<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        self.0.with(|cell| read(&cell.borrow()))
    }

    pub fn with_borrow_mut<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        self.0.with(|cell| change(&mut cell.borrow_mut()))
    }
}
