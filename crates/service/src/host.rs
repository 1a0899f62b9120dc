//! The real side of a run: the service's processes and the sockets to which they connect. It carries out commands and
//! reports events, and is never simulated.
//!
//! Each instance has its own loopback port for each broker, so a connection shows whose it is.

#![allow(clippy::disallowed_methods, reason = "processes and their files are never simulated")]

mod output;
mod processes;

use crate::{
    gateway::{HostCommand, HostEvent},
    input,
};
use bytes::Bytes;
use collections::SortedMap;
use processes::Processes;
use proxy::{FrameSink, FrameSource, Frames};
use runtime::{
    net::{Listener, Stream},
    sync::{Lock, LockRank, mpsc},
    task, time,
};
use scenario::Scenario;
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

/// The address of every port.
pub const LOOPBACK: &str = "127.0.0.1";

/// The recording and the simulated disks keep all requests in memory.
const REQUEST_BYTES_MAX: usize = 128 << 20;
/// What a small request costs in memory, in bytes.
const REQUEST_OVERHEAD: usize = 256;
/// Sixteen times the default `max.request.size`.
const FRAME_BYTES_MAX: usize = 16 << 20;
const CONNECTIONS_MAX: usize = 256;
const ACCEPT_BACKOFF: Duration = Duration::from_millis(10);

/// The processes and sockets of one run.
pub struct Host {
    processes: Arc<Processes>,
    tasks: Vec<task::JoinHandle<()>>,
}

/// How a harness reaches its [`Host`].
pub struct HostLink {
    pub(crate) ports: Vec<Vec<u16>>,
    pub(crate) commands: mpsc::UnboundedSender<HostCommand>,
    pub(crate) events: mpsc::UnboundedReceiver<HostEvent>,
}

struct Sockets {
    events: mpsc::UnboundedSender<HostEvent>,
    /// The queue of responses of each open connection.
    connections: Lock<SortedMap<u64, mpsc::UnboundedSender<Bytes>>>,
    last_id: AtomicU64,
    request_bytes: AtomicUsize,
}

impl Host {
    /// Opens the ports for a scenario's service, but starts none of its processes. Starts this program as
    /// `sim watchdog`, which must call [`supervisor::watchdog::run_watchdog`].
    ///
    /// # Errors
    /// There is no free port, or the temporary directory cannot be written.
    pub async fn open(scenario: &Scenario) -> io::Result<(Self, HostLink)> {
        let service = scenario.service().expect("the scenario has a service");
        let ((commands, commanded), (reported, events)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let sockets = Arc::new(Sockets {
            events: reported.clone(),
            connections: Lock::new(LockRank::ServiceHost, SortedMap::new()),
            last_id: AtomicU64::new(0),
            request_bytes: AtomicUsize::new(0),
        });
        let (mut ports, mut tasks) = (vec![Vec::new(); service.clients as usize + 1], Vec::new());
        for (instance, ports) in ports.iter_mut().enumerate() {
            for broker in 1..=scenario.cluster.brokers {
                let listener = Listener::bind(&format!("{LOOPBACK}:0")).await?;
                ports.push(listener.local_address().port());
                tasks.push(task::spawn("gateway-acceptor", sockets.clone().accept(listener, instance, broker)));
            }
        }
        let lines = || input::generate(scenario).concat().into_iter().map(|record| record.value + "\n").collect();
        let processes = Arc::new(Processes::new(service, &ports, service.topic.is_empty().then(lines), reported)?);
        tasks.push(task::spawn("host-commands", execute(commanded, sockets, processes.clone())));
        Ok((Self { processes, tasks }, HostLink { ports, commands, events }))
    }

    /// Kills all processes of the run and deletes its directory. Returns the end of what each instance has printed.
    pub async fn close(self) -> Vec<String> {
        for task in self.tasks {
            task.abort();
            task.await.ok();
        }
        task::blocking(move || self.processes.close()).await.unwrap_or_default()
    }
}

async fn execute(mut commands: mpsc::UnboundedReceiver<HostCommand>, sockets: Arc<Sockets>, processes: Arc<Processes>) {
    while let Some(command) = commands.recv().await {
        match command {
            HostCommand::Start { instance } => processes.start(instance),
            HostCommand::Signal { instance, signal } => processes.signal(instance, signal),
            HostCommand::Run { command, stdin } => processes.run(&command, &stdin),
            HostCommand::Send { connection, frame } => {
                // The service may have closed the connection.
                sockets.connections.lock().get(&connection).and_then(|queue| queue.send(frame).ok());
            }
            HostCommand::Close { connection } => drop(sockets.connections.lock().remove(&connection)),
        }
    }
}

impl Sockets {
    fn report(&self, event: HostEvent) {
        // The run may have ended.
        self.events.send(event).ok();
    }

    async fn accept(self: Arc<Self>, listener: Listener, instance: usize, broker: i32) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    drop(task::spawn("gateway-connection", self.clone().serve(stream, instance, broker)))
                }
                Err(_) => time::sleep(ACCEPT_BACKOFF).await,
            }
        }
    }

    async fn serve(self: Arc<Self>, stream: Stream, instance: usize, broker: i32) {
        let (connection, (queue, mut responses)) = (self.last_id.fetch_add(1, Relaxed), mpsc::unbounded_channel());
        if self.connections.lock().len() >= CONNECTIONS_MAX {
            return self
                .report(HostEvent::Failed(format!("it has over {CONNECTIONS_MAX} connections: let it close some")));
        }
        self.request_bytes.fetch_add(REQUEST_OVERHEAD, Relaxed);
        self.connections.lock().insert(connection, queue);
        self.report(HostEvent::Opened { connection, instance, broker });
        let (read, mut write) = stream.into_split();
        let reading = async {
            let mut requests = Frames::new(read, FRAME_BYTES_MAX);
            while let Some(frame) = requests.next().await {
                if self.request_bytes.fetch_add(frame.len() + REQUEST_OVERHEAD, Relaxed) > REQUEST_BYTES_MAX {
                    let message = format!("it has sent over {} MiB: give it less to do", REQUEST_BYTES_MAX >> 20);
                    return self.report(HostEvent::Failed(message));
                }
                self.report(HostEvent::Frame { connection, frame: frame.into() });
            }
        };
        let writing = async {
            // After a failed write, the requests that have arrived must still be read.
            while let Some(frame) = responses.recv().await {
                write.put(&frame).await;
            }
        };
        runtime::select! {
            () = reading => {}
            () = writing => {}
        }
        self.connections.lock().remove(&connection);
        self.report(HostEvent::Closed { connection });
    }
}
