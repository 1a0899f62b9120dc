//! The deterministic executor: one thread and one event queue, ordered by virtual time.
//!
//! A woken task is queued for the current time plus a scheduling latency, as on a host with busy cores. The latency is
//! keyed by the task and the ordinal of its wake-up. A task's key derives from its parent's key, its name and the
//! number of tasks of that name that the parent has spawned. The interleaving therefore depends only on how tasks
//! interact: an additional task or draw does not affect unrelated tasks. Polling takes no virtual time.

use super::{
    ProcessId,
    context::{CurrentTask, Simulation, enter, sim, try_sim},
    nodes::{self, TaskReadiness},
    random::prf,
};
use crate::observe::name_hash;
use collections::SortedMap;
use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    fmt,
    future::Future,
    mem::ManuallyDrop,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, atomic::Ordering},
    task::{Context, Poll, Wake, Waker},
};

/// A slot in the task table. The generation distinguishes a task from earlier tasks in the same slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TaskId {
    index: u32,
    generation: u32,
}

/// The work that the executor performs at a scheduled virtual time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ScheduledAction {
    /// Polls a task.
    Poll(TaskId),
    /// Delivers the segments that are due at an endpoint of a connection.
    Deliver { connection: u64, end: u8 },
    /// Completes a handshake, so that the connection can be accepted.
    Establish { connection: u64 },
    /// Retransmits the packets that an endpoint of a connection has lost.
    Retransmit { connection: u64, end: u8 },
    /// Checks the retransmission timeout at an endpoint of a connection.
    RetransmitTimeout { connection: u64, end: u8 },
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueuedEvent {
    at: u64,
    /// Breaks ties at the same nanosecond by task or connection, so that the order does not depend on insertion order.
    key: u64,
    sequence: u64,
    action: ScheduledAction,
}

/// The role of a task, which determines what ends when the task completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TaskRole {
    /// Spawned by another task.
    Child,
    /// A node's main task; the node's process exits when it completes.
    Program,
    /// The scenario; the run ends when it completes.
    Scenario,
}

pub(super) type TaskFuture = Pin<Box<dyn Future<Output = ()>>>;

struct Task {
    process: ProcessId,
    role: TaskRole,
    name: &'static str,
    key: u64,
    wakes: u64,
    draws: u64,
    scheduled: bool,
    cancelled: bool,
    /// `None` while the task is being polled.
    body: Option<(TaskFuture, Waker)>,
}

#[derive(Default)]
struct Slot {
    generation: u32,
    task: Option<Task>,
}

#[derive(Default)]
pub(super) struct Executor {
    slots: Vec<Slot>,
    free: Vec<u32>,
    queue: BinaryHeap<Reverse<QueuedEvent>>,
    /// The earliest is last, where a change moves the fewest others.
    timers: SortedMap<Reverse<(u64, u64)>, Waker>,
    sequence: u64,
    /// The futures of crashed processes, kept so that their destructors do not run during the run.
    abandoned: Vec<(ProcessId, TaskFuture)>,
    pub(super) scenario_done: bool,
}

impl Executor {
    fn task(&mut self, id: TaskId) -> Option<&mut Task> {
        let slot = self.slots.get_mut(id.index as usize)?;
        if slot.generation == id.generation { slot.task.as_mut() } else { None }
    }

    fn insert(&mut self, task: Task) -> TaskId {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            u32::try_from(self.slots.len() - 1).expect("the task count fits in a u32")
        });
        let slot = &mut self.slots[index as usize];
        slot.task = Some(task);
        TaskId { index, generation: slot.generation }
    }

    fn remove(&mut self, id: TaskId) -> Option<Task> {
        self.task(id)?;
        let slot = &mut self.slots[id.index as usize];
        slot.generation += 1;
        self.free.push(id.index);
        slot.task.take()
    }

    pub(super) fn push(&mut self, at: u64, key: u64, action: ScheduledAction) {
        self.sequence += 1;
        self.queue.push(Reverse(QueuedEvent { at, key, sequence: self.sequence, action }));
    }

    pub(super) fn arm(&mut self, at: u64, waker: Waker) -> u64 {
        self.sequence += 1;
        self.timers.insert(Reverse((at, self.sequence)), waker);
        self.sequence
    }

    pub(super) fn disarm(&mut self, at: u64, id: u64) -> Option<Waker> {
        self.timers.remove(&Reverse((at, id)))
    }

    /// Returns the process and name of each unfinished task.
    pub(super) fn waiting(&self) -> Vec<(ProcessId, &'static str)> {
        self.slots.iter().filter_map(|slot| slot.task.as_ref().map(|task| (task.process, task.name))).collect()
    }

    /// Removes and returns all futures, including those of crashed processes, at the end of the run.
    pub(super) fn take_all(&mut self) -> Vec<(ProcessId, TaskFuture)> {
        let tasks = self.slots.iter_mut().filter_map(|slot| {
            slot.generation += 1;
            slot.task.take()
        });
        let mut all: Vec<_> = tasks.filter_map(|task| task.body.map(|(future, _)| (task.process, future))).collect();
        all.append(&mut self.abandoned);
        self.queue = BinaryHeap::new();
        self.free = Vec::new();
        all
    }

    /// Removes and returns the tasks of one process.
    pub(super) fn take_tasks_of(&mut self, process: ProcessId) -> Vec<(ProcessId, TaskFuture)> {
        let ids = self
            .slots
            .iter()
            .enumerate()
            .filter(|(_, slot)| slot.task.as_ref().is_some_and(|task| task.process == process));
        let ids: Vec<TaskId> =
            ids.map(|(index, slot)| TaskId { index: index as u32, generation: slot.generation }).collect();
        let tasks = ids.into_iter().filter_map(|id| self.remove(id));
        tasks.filter_map(|task| task.body.map(|(future, _)| (task.process, future))).collect()
    }

    /// Removes the tasks of a crashed process without dropping their futures.
    pub(super) fn abandon_tasks_of(&mut self, process: ProcessId) {
        let mut tasks = self.take_tasks_of(process);
        self.abandoned.append(&mut tasks);
    }
}

// ---------------------------------------------------------------- waking

struct TaskWaker {
    run: u64,
    id: TaskId,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        try_sim(|sim| {
            if sim.run_id == self.run {
                sim.schedule(self.id);
            }
        });
    }
}

/// Returns the scheduling latency of a woken task in nanoseconds: usually a few microseconds, occasionally much more.
fn latency(draw: u64) -> u64 {
    let usual = 500 + (draw & 0x1fff);
    if (draw >> 32).is_multiple_of(64) { usual + (draw >> 40) % 200_000 } else { usual }
}

impl Simulation {
    /// Queues a task, unless it is already queued.
    pub(super) fn schedule(&self, id: TaskId) {
        const WAKE: u64 = name_hash("executor.wake");
        let mut executor = self.executor.borrow_mut();
        let Some(task) = executor.task(id) else { return };
        if task.scheduled {
            return;
        }
        task.scheduled = true;
        task.wakes += 1;
        let key = task.key;
        let process = task.process;
        let latency = latency(prf(self.seed, &[WAKE, key, task.wakes])) * nodes::slowness(self, process.node);
        executor.push(self.now.get() + latency, key, ScheduledAction::Poll(id));
    }

    /// Requeues a task that was due while its node was stalled or paused.
    pub(super) fn reschedule(&self, id: TaskId, at: u64) {
        let mut executor = self.executor.borrow_mut();
        let Some(task) = executor.task(id) else { return };
        assert!(task.scheduled, "only a task that was due is requeued");
        let key = task.key;
        executor.push(at + latency(prf(key, &[at])), key, ScheduledAction::Poll(id));
    }

    /// Starts a task. `key` must be unique among all tasks of the run.
    pub(super) fn start_task(
        &self,
        process: ProcessId,
        role: TaskRole,
        key: u64,
        name: &'static str,
        future: TaskFuture,
    ) -> TaskId {
        let mut executor = self.executor.borrow_mut();
        let wakes = 0;
        let draws = 0;
        let scheduled = false;
        let cancelled = false;
        let id = executor.insert(Task { process, role, name, key, wakes, draws, scheduled, cancelled, body: None });
        let waker = Waker::from(Arc::new(TaskWaker { run: self.run_id, id }));
        executor.task(id).expect("inserted above").body = Some((future, waker));
        drop(executor);
        self.schedule(id);
        id
    }

    // ------------------------------------------------------------ running

    /// Processes the next timer or queued event. Returns `false` if there is none.
    pub(super) fn step(&self) -> bool {
        let mut executor = self.executor.borrow_mut();
        let timer = executor.timers.last_key_value().map(|(Reverse((at, _)), _)| *at);
        let queued = executor.queue.peek().map(|event| event.0.at);
        match (timer, queued) {
            (None, None) => return false,
            (Some(at), queued) if queued.is_none_or(|queued| at <= queued) => {
                let (_, waker) = executor.timers.pop_last().expect("peeked above");
                drop(executor);
                self.now.set(at.max(self.now.get()));
                waker.wake();
            }
            _ => {
                let Reverse(event) = executor.queue.pop().expect("peeked above");
                drop(executor);
                self.now.set(event.at.max(self.now.get()));
                match event.action {
                    ScheduledAction::Poll(id) => self.poll(id),
                    ScheduledAction::Deliver { connection, end } => self.deliver(connection, usize::from(end)),
                    ScheduledAction::Establish { connection } => self.establish(connection),
                    ScheduledAction::Retransmit { connection, end } => self.retransmit(connection, usize::from(end)),
                    ScheduledAction::RetransmitTimeout { connection, end } => {
                        self.time_out(connection, usize::from(end))
                    }
                }
            }
        }
        self.progress.steps.fetch_add(1, Ordering::Relaxed);
        true
    }

    fn poll(&self, id: TaskId) {
        let Some(process) = self.executor.borrow_mut().task(id).map(|task| task.process) else { return };
        match nodes::readiness(self, process, id) {
            TaskReadiness::Now => {}
            TaskReadiness::At(time) => return self.reschedule(id, time),
            TaskReadiness::WhenResumed => return,
            TaskReadiness::Never => return self.abandon(id),
        }
        let mut executor = self.executor.borrow_mut();
        let task = executor.task(id).expect("the task exists: no other code ran since the lookup");
        task.scheduled = false;
        let (future, waker) = task.body.take().expect("a task is not polled reentrantly");
        let role = task.role;
        let cancelled = task.cancelled;
        self.current.set(CurrentTask { task: task.key, draws: task.draws });
        drop(executor);
        self.progress.node.store(u64::from(process.node.0), Ordering::Relaxed);
        self.system_clock.advance_to(self.now.get());

        let entered = enter(process);
        // Leaks the future if it panics: a second panic in a destructor would abort the process without a report.
        let mut future = ManuallyDrop::new(future);
        let done = cancelled || future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
        let future = ManuallyDrop::into_inner(future);
        if !done {
            drop(entered);
            let mut executor = self.executor.borrow_mut();
            match executor.task(id) {
                Some(task) => {
                    task.draws = self.current.get().draws;
                    task.body = Some((future, waker));
                }
                // The task's node crashed during this poll.
                None => executor.abandoned.push((process, future)),
            }
            return;
        }
        let mut executor = self.executor.borrow_mut();
        if executor.remove(id).is_none() {
            executor.abandoned.push((process, future));
            return;
        }
        drop(executor);
        drop(future);
        drop(entered);
        match role {
            TaskRole::Child => {}
            TaskRole::Program => nodes::exit(self, process),
            TaskRole::Scenario => self.executor.borrow_mut().scenario_done = true,
        }
    }

    /// Removes, without dropping it, a task that was spawned after its process had crashed.
    fn abandon(&self, id: TaskId) {
        let mut executor = self.executor.borrow_mut();
        if let Some(Task { process, body: Some((future, _)), .. }) = executor.remove(id) {
            executor.abandoned.push((process, future));
        }
    }
}

// ---------------------------------------------------------------- spawning and joining

enum JoinState<T> {
    Running(Option<Waker>),
    Finished(T),
    Cancelled,
    Taken,
}

type Shared<T> = Arc<Mutex<JoinState<T>>>;

fn lock<T>(shared: &Shared<T>) -> MutexGuard<'_, JoinState<T>> {
    shared.lock().expect("no code panics under this lock")
}

/// A handle to await a simulated task; [`crate::task::JoinHandle`] wraps it.
pub(crate) struct SimJoinHandle<T> {
    id: TaskId,
    shared: Shared<T>,
}

/// Passes a task's result to its join handle, or reports cancellation if the task is dropped unfinished.
struct Completion<T>(Shared<T>);

impl<T> Completion<T> {
    fn set(&self, end: JoinState<T>) {
        let before = std::mem::replace(&mut *lock(&self.0), end);
        if let JoinState::Running(Some(waker)) = before {
            waker.wake();
        }
    }
}

impl<T> Drop for Completion<T> {
    fn drop(&mut self) {
        if matches!(*lock(&self.0), JoinState::Running(_)) {
            self.set(JoinState::Cancelled);
        }
    }
}

/// A type-erased future, so that the executor's code is compiled once per output type rather than once per future.
pub(crate) type ErasedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

struct Joined<T> {
    future: ErasedFuture<T>,
    completion: Completion<T>,
}

impl<T> Future for Joined<T> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let output = self.future.as_mut().poll(context);
        output.map(|output| self.completion.set(JoinState::Finished(output)))
    }
}

/// Spawns a task. `name` distinguishes it from its parent's other children.
pub(crate) fn spawn<T: Send + 'static>(
    process: ProcessId,
    name: &'static str,
    future: ErasedFuture<T>,
) -> SimJoinHandle<T> {
    const CHILD: u64 = name_hash("executor.child");
    let shared = Arc::new(Mutex::new(JoinState::Running(None)));
    let joined = Joined { future, completion: Completion(shared.clone()) };
    let id = sim(|sim| {
        let parent = sim.current.get().task;
        let child = name_hash(name);
        let ordinal = {
            let mut ordinals = sim.ordinals.borrow_mut();
            let ordinal = ordinals.entry((CHILD, parent, child)).or_default();
            *ordinal += 1;
            *ordinal
        };
        sim.start_task(process, TaskRole::Child, prf(parent, &[child, ordinal]), name, Box::pin(joined))
    });
    SimJoinHandle { id, shared }
}

impl<T> SimJoinHandle<T> {
    pub(crate) fn abort(&self) {
        try_sim(|sim| {
            let mut executor = sim.executor.borrow_mut();
            let Some(task) = executor.task(self.id) else { return };
            task.cancelled = true;
            drop(executor);
            sim.schedule(self.id);
        });
    }

    pub(crate) fn is_finished(&self) -> bool {
        !matches!(*lock(&self.shared), JoinState::Running(_))
    }

    /// Polls for the task's output, which is `None` if the task was cancelled.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut join = lock(&self.shared);
        match &mut *join {
            JoinState::Running(waker) => {
                if waker.as_ref().is_none_or(|waker| !waker.will_wake(context.waker())) {
                    *waker = Some(context.waker().clone());
                }
                Poll::Pending
            }
            JoinState::Cancelled => Poll::Ready(None),
            end @ JoinState::Finished(_) => match std::mem::replace(end, JoinState::Taken) {
                JoinState::Finished(output) => Poll::Ready(Some(output)),
                _ => unreachable!("matched above"),
            },
            JoinState::Taken => panic!("join handle polled after completion"),
        }
    }
}

impl<T> fmt::Debug for SimJoinHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinHandle").field("id", &self.id).finish()
    }
}
