//! Tokio's real channels and locks, and a runtime that gives each task a shuttle thread of its own.

pub use tokio::{select, sync};

pub mod task {
    /// The thread has no other tasks to hand off.
    pub fn block_in_place<T>(call: impl FnOnce() -> T) -> T {
        call()
    }
}

pub mod runtime {
    use shuttle::thread::{self, JoinHandle};
    use std::{convert::Infallible, time::Duration};

    /// Without pools of threads, all runtimes are alike.
    #[derive(Clone)]
    pub struct Runtime;

    pub type Handle = Runtime;

    pub struct EnterGuard;

    impl Runtime {
        pub fn current() -> Self {
            Self
        }

        pub fn try_current() -> Result<Self, Infallible> {
            Ok(Self)
        }

        pub fn enter(&self) -> EnterGuard {
            EnterGuard
        }

        pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
            thread::spawn(|| shuttle::future::block_on(task));
        }

        pub fn spawn_blocking(&self, work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
            thread::spawn(work)
        }

        pub fn shutdown_background(self) {}
    }

    /// Ignores its settings, which concern the pool.
    pub struct Builder;

    impl Builder {
        pub fn new_current_thread() -> Self {
            Self
        }

        pub fn max_blocking_threads(&mut self, _: usize) -> &mut Self {
            self
        }

        pub fn thread_keep_alive(&mut self, _: Duration) -> &mut Self {
            self
        }

        pub fn on_thread_start(&mut self, _: fn()) -> &mut Self {
            self
        }

        pub fn build(&mut self) -> Result<Runtime, Infallible> {
            Ok(Runtime)
        }
    }
}
