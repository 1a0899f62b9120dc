//! The gateway between real processes and a simulation, which it paces to the wall clock.
//!
//! The simulation's thread has no real clock, and no other thread can wake its tasks. So one task asks for input at
//! every tick of virtual time, and blocks the thread until the pacer, an ordinary thread, has waited for the same real
//! time. The events of each tick are all that the simulation learns from outside, so they are enough for a replay.

use crate::{
    database::{DatabaseRequest, DatabaseResponse},
    http::{HttpOutcome, HttpRequest},
    made_ids::LearnedIds,
    obstacle::Obstacle,
    record_schemas::SchemaEvent,
};
use runtime::{
    sync::{mpsc, oneshot},
    task, time,
};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, fmt, io, sync::mpsc as blocking, time::Duration};

/// The most that the gateway delays a request of a busy service. Each tick costs two context switches.
const TICK: Duration = Duration::from_millis(2);
/// A service that has been silent for this many ticks is asked at every second one, and so on, up to [`STRIDE_MAX`].
const SILENT_TICKS: u32 = 2;
const STRIDE_MAX: u32 = 20;
/// A simulation that is further behind does not catch up, or its timeouts would expire before the service could react.
const CATCH_UP_MAX: Duration = Duration::from_millis(20);

/// The number that stands for the commands beside the service, where an instance is counted from 1.
pub const TOOLS: usize = 0;

/// What the harness asks of the host.
#[derive(Debug)]
pub enum HostCommand {
    Start {
        instance: usize,
    },
    Signal {
        instance: usize,
        signal: ProcessSignal,
    },
    /// Forwards the message of a [`HostEvent::Database`], or else cuts its connection.
    Decide {
        number: u64,
        passes: bool,
    },
    /// Marks the time of a fault in what the instances print.
    MarkFault(String),
    /// Runs a command beside the service. The next [`HostEvent::Ran`] has its result.
    Run {
        command: Vec<String>,
        stdin: String,
    },
    /// Tries to connect to the HTTP port of a process, and reports [`HostEvent::Listening`] if that succeeds.
    Probe {
        instance: usize,
        incarnation: u32,
    },
    /// Sends an input over HTTP. The next [`HostEvent::Requested`] has the outcome.
    Request {
        instance: usize,
        request: HttpRequest,
    },
    Send {
        connection: u64,
        frame: bytes::Bytes,
    },
    Close {
        connection: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessSignal {
    Kill,
    Terminate,
    Stop,
    Continue,
}

/// What the host reports.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HostEvent {
    Opened {
        connection: u64,
        instance: usize,
        broker: i32,
    },
    Frame {
        connection: u64,
        frame: Vec<u8>,
    },
    Closed {
        connection: u64,
    },
    /// An instance has exited, and all processes that it has started are gone.
    Exited {
        instance: usize,
        exit: Exit,
    },
    Ran(ToolResult),
    Listening {
        instance: usize,
        incarnation: u32,
    },
    Requested(HttpOutcome),
    /// The caller waits for [`HostCommand::Send`] or [`HostCommand::Close`].
    WebhookCall {
        connection: u64,
        instance: usize,
        request: HttpRequest,
    },
    /// The run cannot go on, for this reason.
    Failed(String),
    /// The same, for a reason that is never the service's.
    Unavailable(String),
    /// A message waits for [`HostCommand::Decide`].
    Database {
        number: u64,
        message: DatabaseMessage,
    },
    Obstacle(Obstacle),
    Schema(SchemaEvent),
    /// It precedes the event of the response or the statement that has shown the ids.
    MadeIds(LearnedIds),
}

/// What the proxy of a database has read.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum DatabaseMessage {
    /// `request` is `None` for bytes that touch no data, such as a login.
    Request { instance: usize, database: usize, request: Option<DatabaseRequest> },
    /// The first bytes that follow the requests with these numbers.
    Response { requests: Vec<u64>, response: DatabaseResponse },
}

/// How a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    Code(i32),
    Signal(i32),
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "exited with code {code}"),
            Self::Signal(signal) => write!(f, "was ended by signal {signal}"),
        }
    }
}

/// The result of `setup`, `effects` or `check`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ToolResult {
    pub exit: Exit,
    pub stdout: String,
    pub stderr: String,
}

/// Everything that entered a simulation from outside.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Recording {
    pub(crate) start_date_ms: i64,
    /// The port of each broker, for the tools and for each instance.
    pub(crate) ports: Vec<Vec<u16>>,
    pub(crate) events: VecDeque<(u32, HostEvent)>,
    /// The end of what each instance has printed. The simulation does not see it.
    pub output: Vec<String>,
}

impl Recording {
    /// Returns the contents of a recording's file.
    pub fn to_bytes(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("writing to memory does not fail")
    }

    /// Parses the result of [`Self::to_bytes`]. Returns `None` if it is damaged.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

/// Where a simulation gets the events of each tick.
pub enum EventSource {
    Pacer(blocking::Sender<Option<u32>>, blocking::Receiver<Vec<HostEvent>>),
    Recorded(VecDeque<(u32, HostEvent)>),
}

impl EventSource {
    fn at(&mut self, tick: u32) -> Vec<HostEvent> {
        match self {
            Self::Pacer(ticks, events) => {
                ticks.send(Some(tick)).ok().and_then(|()| events.recv().ok()).unwrap_or_default()
            }
            Self::Recorded(events) => {
                let due = events.partition_point(|(at, _)| *at <= tick);
                events.drain(..due).map(|(_, event)| event).collect()
            }
        }
    }

    /// Passes the events into the simulation until it ends. Before this starts, virtual time runs at full speed.
    pub async fn pump(mut self, inside: mpsc::UnboundedSender<HostEvent>) {
        let began_at = time::now();
        let mut tick = 0;
        let mut last_event = 0;
        loop {
            time::sleep_until(began_at + TICK * tick).await;
            for event in self.at(tick) {
                last_event = tick;
                if inside.send(event).is_err() {
                    return;
                }
            }
            tick += STRIDE_MAX.min(1 + (tick - last_event) / SILENT_TICKS);
        }
    }
}

/// The ordinary thread that feeds a simulation.
pub struct Pacer {
    /// A failed run leaks its tasks, so the end of the channel cannot stop the thread.
    stop: blocking::Sender<Option<u32>>,
    result: oneshot::Receiver<(VecDeque<(u32, HostEvent)>, Duration)>,
}

impl Pacer {
    /// Starts the thread, and returns it with the source of the host's events.
    #[allow(clippy::disallowed_methods, reason = "the pacer is outside the simulation")]
    pub fn start(mut outside: mpsc::UnboundedReceiver<HostEvent>) -> io::Result<(Self, EventSource)> {
        let (stop, ticks) = blocking::channel::<Option<u32>>();
        let (to_simulation, events) = blocking::channel();
        let (finished, result) = oneshot::channel();
        task::spawn_detached_thread("pacer", move || {
            let mut recorded = VecDeque::new();
            let mut lag = Duration::ZERO;
            let mut began_at = None;
            for tick in ticks.into_iter().map_while(|tick| tick) {
                let due = *began_at.get_or_insert_with(time::now) + lag + TICK * tick;
                lag += due.elapsed().saturating_sub(CATCH_UP_MAX);
                std::thread::sleep(due - time::now());
                let arrived: Vec<HostEvent> = std::iter::from_fn(|| outside.try_recv().ok()).collect();
                recorded.extend(arrived.iter().map(|event| (tick, event.clone())));
                // The simulation may have ended.
                to_simulation.send(arrived).ok();
            }
            finished.send((recorded, lag)).ok();
        })?;
        Ok((Self { stop: stop.clone(), result }, EventSource::Pacer(stop, events)))
    }

    /// Returns the events by tick, and the real time that the simulation has lost against the wall clock.
    pub async fn stop(self) -> (VecDeque<(u32, HostEvent)>, Duration) {
        self.stop.send(None).ok();
        self.result.await.expect("the pacer does not panic")
    }
}
