//! Async tasks and blocking work, run by tokio in production and by the deterministic executor in a simulation.
//!
//! These functions keep expensive work from delaying cheap requests. None has an effect in a simulation.
//!
//! - [`paced`] runs about a thousand jobs at a time. The broker creates new logs through it, in one queue for all
//!   log directories.
//! - [`yield_to_cheap_work`] makes expensive steps on the async threads take turns: TLS handshakes, a consumer's
//!   CRC checks beyond 128 KiB, and reads of large requests while a server holds 8 MiB of requests.
//! - [`taking_turns`] does the same for a client's connection whenever that has proved costly. Until
//!   [`end_handshake`], the connection waits in a separate queue.
//! - [`in_long_steps`] keeps one processor free of requests that list thousands of groups or partitions.
//! - [`before_long_step`] wakes another thread to poll the sockets. The server calls it before it checks a request of
//!   more than 64 KiB, other than Produce.
//! - [`may_block`] gives a thread's other tasks to another thread if a call lasts: disk I/O, or a wait for a lock.
//!   With [`isolate`], the calling task goes on too.
//!
//! In addition, a task that has run for a millisecond yields at its next socket operation. A loop that handles buffered
//! requests without such an operation checks [`is_time_slice_expired`]. A task that does neither occupies its own
//! thread, but keeps the others from the sockets and timers for at most 100 ms.

mod batcher;
mod hand_off;
mod idle_workers;
mod isolation;
mod time_slice;
mod turns;

use crate::sync::Semaphore;
use std::{
    fmt,
    future::{Future, poll_fn},
    io,
    pin::Pin,
    sync::LazyLock,
    task::{Context, Poll},
};
use tokio::{
    runtime::Builder,
    signal::unix::{Signal, SignalKind, signal},
};

pub use batcher::Batcher;
pub use hand_off::{BlockingJob, may_block, run_in_order, will_block};
pub use isolation::{BoxedFuture, isolate, run_isolated_work, spawn_movable};
pub(crate) use time_slice::yield_if_time_slice_expired;
pub use time_slice::{is_time_slice_expired, unconstrained};
pub use turns::{end_handshake, taking_turns, yield_to_cheap_work};

/// The size limit of the blocking thread pool. Each disk limits its own threads, so this is reached only if about 16
/// disks hang at once.
pub(crate) const BLOCKING_THREADS_MAX: usize = 4_096;

/// A handle to await a task's completion. As in tokio, dropping it detaches the task.
pub struct JoinHandle<T>(Joining<T>);

enum Joining<T> {
    Real(tokio::task::JoinHandle<T>),
    #[cfg(feature = "simulation")]
    Simulated(crate::simulation::SimJoinHandle<T>),
}

/// The error of a task that was cancelled or panicked.
#[derive(Debug)]
pub struct JoinError(Cause);

#[derive(Debug)]
enum Cause {
    Real(tokio::task::JoinError),
    /// Always a cancellation, because a panic in a simulated task fails the whole run.
    #[cfg(feature = "simulation")]
    Simulated(()),
}

/// Spawns a task on the caller's node. Must be called from a task or inside [`block_on_real`].
///
/// `name` says what the task does, such as `replica-fetcher`, and need not be unique. In a simulation it keys the
/// task's scheduling and random numbers, so changing it changes what a seed does.
#[track_caller]
pub fn spawn<F>(name: &'static str, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    spawn_boxed(name, Box::pin(future))
}

/// Like [`spawn`], for a task that the node cannot function without: a panic in it is [`crate::fatal`].
#[track_caller]
pub fn spawn_critical<F: Future<Output = ()> + Send + 'static>(name: &'static str, future: F) -> JoinHandle<()> {
    let mut future = Box::pin(future);
    let guarded = poll_fn(move |context| {
        let _fatal = crate::fatal::PanicGuard::new();
        future.as_mut().poll(context)
    });
    spawn_boxed(name, Box::pin(guarded))
}

/// Takes a boxed future, so that the task code is compiled once per output type rather than for each of hundreds of
/// futures.
#[track_caller]
#[allow(unused_variables, reason = "only a simulated task has a name")]
fn spawn_boxed<T: Send + 'static>(
    name: &'static str,
    future: Pin<Box<dyn Future<Output = T> + Send>>,
) -> JoinHandle<T> {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return JoinHandle(Joining::Simulated(crate::simulation::spawn(process, name, future)));
    }
    JoinHandle(Joining::Real(tokio::spawn(time_slice::time_sliced(future))))
}

/// In a simulation, one in this many blocking calls is delayed.
#[cfg(feature = "simulation")]
const DELAY_ONE_IN: u64 = 16;
/// The exclusive upper bound of that delay, in microseconds.
#[cfg(feature = "simulation")]
const DELAY_MICROS_MAX: u64 = 20_000;

/// Runs blocking work on a thread pool. In a simulation the work runs atomically, but possibly after a delay, during
/// which its inputs may change or the caller may be cancelled.
///
/// # Errors
/// Fails if the work panics or the runtime is shutting down.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        // Simulates an occasionally busy thread pool.
        let draw = crate::simulation::draw("blocking work waits", u64::from(process.node.0), 0);
        if draw.is_multiple_of(DELAY_ONE_IN) {
            crate::time::sleep(std::time::Duration::from_micros(draw / DELAY_ONE_IN % DELAY_MICROS_MAX)).await;
        }
        return Ok(work());
    }
    tokio::task::spawn_blocking(|| hand_off::as_blocking_thread(work)).await.map_err(io::Error::other)
}

/// Starts a thread for work that may block for ever, such as reading standard input. Unlike [`blocking`], it does not
/// delay the exit of the process. Simulated code must not call it.
///
/// # Errors
/// Fails if the operating system cannot create the thread.
pub fn spawn_detached_thread(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

/// Yields to the other ready tasks.
pub async fn yield_now() {
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        return skip_one_poll().await;
    }
    // Unlike a task that wakes itself, this lets the worker poll its sockets first.
    tokio::task::yield_now().await;
}

/// Is pending once, and wakes its task.
async fn skip_one_poll() {
    let mut was_polled = false;
    poll_fn(|context| {
        if std::mem::replace(&mut was_polled, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Wakes an idle worker before a step that occupies this thread for milliseconds. Tokio's idle workers do not poll the
/// sockets while the worker that polled them runs a task, so no other request would be noticed until the step ends.
/// Does nothing in a simulation, where a node has one thread.
pub fn before_long_step() {
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        return;
    }
    // The second task moves the first from this worker's LIFO slot to its run queue, which wakes an idle worker.
    for _ in 0..2 {
        tokio::spawn(async {});
    }
}

/// Runs a future whose polls take milliseconds. Such polls take turns in FIFO order on all processors but one, so that
/// cheap work always finds a thread. The future must be a task of its own, because its turn waits until it is polled. A
/// simulation has no turns, because it does not model CPU time.
pub async fn in_long_steps<F: Future + Unpin>(mut work: F) -> F::Output {
    static TURNS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new((parallelism() - 1).max(1)));
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        return work.await;
    }
    loop {
        let mut turn = Some(TURNS.acquire().await.expect("the semaphore is never closed"));
        // With one processor, this is the only chance of the other tasks.
        tokio::task::yield_now().await;
        before_long_step();
        let stepped = poll_fn(|context| match turn.take() {
            Some(turn) => hand_off::with_turn(turn, || Pin::new(&mut work).poll(context).map(Some)),
            None => Poll::Ready(None),
        });
        if let Some(output) = stepped.await {
            return output;
        }
    }
}

/// The number of [`paced`] jobs that run at a time: enough to fill the batches of a [`Batcher`].
const PACED_JOBS_MAX: usize = 1_024;
/// The maximum time for which a [`paced`] job holds its permit. A slower job may be waiting for a hung disk.
const PACED_HOLD_MAX: std::time::Duration = std::time::Duration::from_secs(1);

/// Runs one of many similar jobs. Jobs start in FIFO order, a limited number at a time, because a request would
/// otherwise queue behind all of them. For the same reason their polls [take turns](in_long_steps): a batch wakes hundreds
/// at once. A slow job releases its permit after a second. Jobs are not paced in a simulation, which does not model CPU
/// time.
pub async fn paced<F: Future + Unpin>(job: F) -> F::Output {
    static PERMITS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(PACED_JOBS_MAX));
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        return job.await;
    }
    let permit = PERMITS.acquire().await;
    let mut job = std::pin::pin!(in_long_steps(job));
    if let Ok(output) = tokio::time::timeout(PACED_HOLD_MAX, &mut job).await {
        return output;
    }
    drop(permit);
    job.await
}

/// Runs a future to completion on a new tokio runtime with one worker thread per core. For `main`, and for tests of
/// real sockets and files.
///
/// # Panics
/// Panics if called from a simulated task, or if the runtime's threads cannot be created.
pub fn block_on_real<F: Future>(future: F) -> F::Output {
    #[cfg(feature = "simulation")]
    assert!(crate::simulation::current_process().is_none(), "cannot start a real runtime from a simulated task");
    block_on_boxed(&mut Builder::new_multi_thread(), Box::pin(future))
}

fn block_on_boxed<T>(runtime: &mut Builder, future: Pin<Box<dyn Future<Output = T> + '_>>) -> T {
    // A process of macOS starts with a limit of 256 open files, which is too low even for a command or a test.
    if cfg!(target_os = "macos") {
        crate::descriptors::raise_limit().ok();
    }
    let runtime = runtime.max_blocking_threads(BLOCKING_THREADS_MAX).on_thread_start(hand_off::mark_worker);
    let runtime = runtime.enable_all().build().expect("the tokio runtime starts");
    let waking = idle_workers::wake_periodically(runtime.handle());
    let output = runtime.block_on(time_slice::time_sliced(future));
    drop(waking);
    // Abandoned I/O on a hung disk must not prevent the process from exiting.
    runtime.shutdown_timeout(std::time::Duration::from_secs(2));
    output
}

/// Returns the number of processors available to this process, or one if it is unknown.
pub fn parallelism() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Waits for SIGINT (ctrl-c) or SIGTERM. Never completes in a simulation.
///
/// # Errors
/// Fails if the signal handlers cannot be installed.
pub async fn termination_requested() -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        return std::future::pending().await;
    }
    TerminationSignals::install()?.received().await;
    Ok(())
}

/// The SIGINT and SIGTERM handlers of a real process. A signal that arrives after [`Self::install`] is never lost.
pub struct TerminationSignals([Signal; 2]);

impl TerminationSignals {
    /// Installs the handlers, after which the signals no longer terminate the process.
    ///
    /// # Errors
    /// Fails if the operating system rejects a handler.
    pub fn install() -> io::Result<Self> {
        Ok(Self([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]))
    }

    /// Waits for either signal.
    pub async fn received(self) {
        let [mut interrupt, mut terminate] = self.0;
        crate::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

impl<T> JoinHandle<T> {
    /// Cancels the task: its future is dropped when it is next scheduled, and awaiting the handle returns a cancelled
    /// [`JoinError`].
    pub fn abort(&self) {
        either!(&self.0, Joining, task => task.abort(), task => task.abort())
    }

    /// Returns whether the task has completed or was cancelled by [`Self::abort`].
    pub fn is_finished(&self) -> bool {
        either!(&self.0, Joining, task => task.is_finished(), task => task.is_finished())
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        either!(&mut self.0, Joining,
            task => Pin::new(task).poll(context).map_err(|error| JoinError(Cause::Real(error))),
            task => task.poll(context).map(|result| result.ok_or(JoinError(Cause::Simulated(())))))
    }
}

impl<T> fmt::Debug for JoinHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinHandle").field("finished", &self.is_finished()).finish()
    }
}

impl JoinError {
    /// Returns whether the task panicked.
    pub fn is_panic(&self) -> bool {
        either!(&self.0, Cause, error => error.is_panic(), ()=> false)
    }

    /// Returns whether the task was aborted.
    pub fn is_cancelled(&self) -> bool {
        !self.is_panic()
    }
}

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        either!(&self.0, Cause, error => error.fmt(f), () => f.write_str("task was cancelled"))
    }
}

impl std::error::Error for JoinError {}
