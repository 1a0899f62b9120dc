//! The real side of a run: the service's processes and the sockets to which they connect. It carries out commands and
//! reports events, and is never simulated.
//!
//! Each instance has its own loopback port for each broker, so a connection shows whose it is. TLS and SASL end
//! here, so the harness gets plain Kafka requests.

#![allow(clippy::disallowed_methods, reason = "processes and their files are never simulated")]

mod database;
mod database_copy;
mod fixed_port;
mod http_input;
mod login;
mod output;
mod processes;
mod run_number;
mod schema_registry;
mod tls;
mod webhook;

use crate::{
    gateway::{HostCommand, HostEvent, TOOLS},
    harness::RunStatus,
    input,
    made_ids::{LearnedIds, MadeIds},
    obstacle::Obstacle,
};
use analysis::references::Secrets;
use bytes::{Bytes, BytesMut};
use collections::SortedMap;
use http_input::HttpInput;
use login::{Login, Logins, Reception};
use processes::Processes;
use protocol::frame::{FrameError, FrameReader};
use proxy::FrameSink;
use runtime::{
    net::{Listener, ReadHalf, Stream},
    sync::{Lock, LockRank, ShutdownTrigger, mpsc, oneshot, shutdown},
    task, time,
};
use scenario::Scenario;
use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tls::ServiceTls;
use webhook::Webhook;

/// The address of every port.
pub const LOOPBACK: &str = "127.0.0.1";

// The output of a service is one text, in its recording and in its log file, so gregor's own lines are known by these.

/// The start of an output whose beginning is missing.
pub const CUT: &str = "--- cut:";

/// The start of the line that marks a fault in an output.
pub const FAULT_MARK: &str = "--- fault:";

/// The start of the line that marks a further start of the process in an output.
pub const START_MARK: &str = "--- start ";

const MIRROR_INTERVAL: Duration = Duration::from_millis(250);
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
    registry: ShutdownTrigger,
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
    /// The messages of databases that wait for the harness, by their numbers.
    undecided: Lock<SortedMap<u64, oneshot::Sender<bool>>>,
    /// Has a clone for each connection, also during its TLS handshake.
    open: Arc<()>,
    last_id: AtomicU64,
    request_bytes: AtomicUsize,
    has_served_instance: AtomicBool,
    /// Whether a part of the host could not be set up, which ends the run.
    is_incomplete: AtomicBool,
    tls: Option<ServiceTls>,
    logins: Logins,
    secrets: Secrets,
    /// The same as the harness has. With these, the traffic of a database can be read without entering the recording.
    made_ids: Lock<MadeIds>,
    /// How many processes of the service have started.
    starts: AtomicU32,
}

impl Host {
    /// Opens the ports for a scenario's service, but starts none of its processes. Starts this program as
    /// `sim watchdog`, which must call [`supervisor::watchdog::run_watchdog`]. Copies the databases that are templates.
    ///
    /// # Errors
    /// There is no free port, or the temporary directory cannot be written.
    pub async fn open(scenario: &Scenario) -> io::Result<(Self, HostLink)> {
        let (hidden, secrets) = Secrets::for_commands(scenario);
        let service = &secrets.reveal_service(hidden.service().expect("the scenario has a service"));
        let (commands, commanded) = mpsc::unbounded_channel();
        let (reported, events) = mpsc::unbounded_channel();
        let sockets = Arc::new(Sockets {
            events: reported.clone(),
            connections: Lock::new(LockRank::ServiceHost, SortedMap::new()),
            undecided: Lock::new(LockRank::ServiceHost, SortedMap::new()),
            open: Arc::new(()),
            last_id: AtomicU64::new(0),
            request_bytes: AtomicUsize::new(0),
            has_served_instance: AtomicBool::new(false),
            is_incomplete: AtomicBool::new(false),
            tls: service.tls.then(ServiceTls::new).transpose()?,
            logins: Logins::new(service),
            secrets,
            // The proxy of a database takes this lock while it holds that of its connection.
            made_ids: Lock::new(LockRank::ServiceProcesses, MadeIds::default()),
            starts: AtomicU32::new(0),
        });
        sockets.or_fail(sockets.secrets.check_complete());
        let mut ports = vec![Vec::new(); service.clients as usize + 1];
        let mut tasks = Vec::new();
        for (instance, ports) in ports.iter_mut().enumerate() {
            for broker in 1..=scenario.cluster.brokers {
                let listener = Listener::bind(&format!("{LOOPBACK}:0")).await?;
                ports.push(listener.local_address().port());
                tasks.push(task::spawn("gateway-acceptor", sockets.clone().accept(listener, instance, broker)));
            }
        }
        let lines = || input::generate(scenario).concat().into_iter().map(|record| record.value + "\n").collect();
        let authority = sockets.tls.as_ref().map(|tls| tls.authority.as_str());
        let files = (service.reads_file().then(lines), authority);
        let (registry, stop) = shutdown();
        let registry_url = schema_registry::serve(scenario, &sockets, stop).await?;
        let http_input = sockets.or_fail(HttpInput::new(service));
        let webhook = sockets.or_fail(Webhook::listen(scenario).await);
        let database_ports = sockets.or_fail(database::listen(scenario).await);
        let mut processes = Processes::new(service, (&ports, registry_url), files, reported)?;
        processes.define("PORT", "{port}", http_input.ports.iter().map(u16::to_string).collect());
        processes.define("WEBHOOK_URL", "{webhook}", webhook.urls.clone());
        database::define_addresses(service, &database_ports, &mut processes);
        if !sockets.is_incomplete.load(Relaxed) {
            sockets.or_fail(database::copy_templates(service, processes.run.number).await);
        }
        let processes = Arc::new(processes);
        tasks.extend(webhook.serve(&sockets, &processes.directory));
        for port in database_ports {
            let serving = port.serve(sockets.clone(), processes.directory.clone(), service.clients as usize);
            tasks.push(task::spawn("database-acceptor", serving));
        }
        match service.port {
            None => tasks.push(task::spawn("port-watch", fixed_port::watch_output(sockets.clone(), processes.clone()))),
            Some(port) => {
                let listeners = sockets.or_fail(fixed_port::listen(port, scenario).await);
                for listener in listeners {
                    let counts = (service.clients as usize, scenario.cluster.brokers);
                    let serving = fixed_port::serve(sockets.clone(), listener, processes.directory.clone(), counts);
                    tasks.push(task::spawn("gateway-acceptor", serving));
                }
            }
        }

        // The setup command deletes data. It must not run without its address, or while another run has the ports.
        if !sockets.is_incomplete.load(Relaxed) {
            tasks.push(task::spawn("host-commands", execute(commanded, sockets, processes.clone(), http_input)));
        }
        Ok((Self { processes, tasks, registry }, HostLink { ports, commands, events }))
    }

    /// Keeps the last lines of the instances in a file, for a parent process that may end this run before its verdict.
    pub(crate) fn mirror_output(&mut self, path: PathBuf) {
        let processes = self.processes.clone();
        self.tasks.push(task::spawn("output-mirror", async move {
            let mut mirrored = String::new();
            loop {
                let latest = secrets::mask_program_log(&String::from_iter(processes.latest_output()));
                if latest != mirrored && std::fs::write(&path, &latest).is_ok() {
                    mirrored = latest;
                }
                time::sleep(MIRROR_INTERVAL).await;
            }
        }));
    }

    /// Keeps the latest status that is sent to the returned channel in a file, as JSON. A reader may see a part of it.
    pub(crate) fn mirror_status(&mut self, path: PathBuf) -> mpsc::UnboundedSender<RunStatus> {
        let (reports, mut reported) = mpsc::unbounded_channel::<RunStatus>();
        self.tasks.push(task::spawn("status-mirror", async move {
            while let Some(status) = reported.recv().await {
                let json = serde_json::to_vec(&status).expect("a status has only strings as keys");
                // The result of the run has all that the reader must know.
                std::fs::write(&path, json).ok();
            }
        }));
        reports
    }

    /// Kills all processes of the run and deletes its directory. Returns what each instance has printed.
    pub async fn close(self) -> Vec<String> {
        self.registry.request();
        for task in self.tasks {
            task.abort();
            task.await.ok();
        }
        task::blocking(move || self.processes.close()).await.unwrap_or_default()
    }
}

async fn execute(
    mut commands: mpsc::UnboundedReceiver<HostCommand>,
    sockets: Arc<Sockets>,
    processes: Arc<Processes>,
    http_input: HttpInput,
) {
    while let Some(command) = commands.recv().await {
        match command {
            HostCommand::Start { instance } => {
                sockets.starts.fetch_add(1, Relaxed);
                processes.start(instance);
            }
            HostCommand::Signal { instance, signal } => processes.signal(instance, signal),
            HostCommand::MarkFault(description) => processes.mark_output(&format!("{FAULT_MARK} {description} ---")),
            HostCommand::Decide { number, passes } => {
                // The connection may have closed.
                sockets.undecided.lock().remove(&number).and_then(|waiting| waiting.send(passes).ok());
            }
            HostCommand::Run { command, stdin } => {
                processes.run(&Vec::from_iter(command.iter().map(|word| sockets.secrets.reveal(word))), &stdin);
            }
            HostCommand::Probe { instance, incarnation } => http_input.probe(&sockets, instance, incarnation),
            HostCommand::Request { instance, request } => http_input.request(&sockets, instance, request),
            HostCommand::Send { connection, frame } => {
                // The service may have closed the connection.
                sockets.connections.lock().get(&connection).and_then(|queue| queue.send(frame).ok());
            }
            HostCommand::Close { connection } => {
                sockets.connections.lock().remove(&connection);
            }
        }
    }
}

async fn accept(listener: &Listener) -> (Stream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(_) => time::sleep(ACCEPT_BACKOFF).await,
        }
    }
}

impl Sockets {
    fn report(&self, event: HostEvent) {
        // The run may have ended.
        self.events.send(event).ok();
    }

    /// Notes and reports the ids that the service has made for an input.
    fn learn(&self, learned: LearnedIds) {
        let learned = LearnedIds { starts: self.starts.load(Relaxed), ..learned };
        self.made_ids.lock().learn(&learned);
        self.report(HostEvent::MadeIds(learned));
    }

    /// Ends the run if a part of the host cannot be set up, and returns that part without any ports.
    fn or_fail<T: Default>(&self, part: Result<T, String>) -> T {
        part.unwrap_or_else(|why| {
            self.is_incomplete.store(true, Relaxed);
            self.report(HostEvent::Failed(why));
            T::default()
        })
    }

    /// Counts bytes that the service has sent. Ends the run, and returns false, if they are too many.
    fn admit(&self, bytes: usize) -> bool {
        let has_room = self.request_bytes.fetch_add(bytes, Relaxed) + bytes <= REQUEST_BYTES_MAX;
        if !has_room {
            let message = format!("it has sent over {} MiB: give it less to do", REQUEST_BYTES_MAX >> 20);
            self.report(HostEvent::Failed(message));
        }
        has_room
    }

    async fn accept(self: Arc<Self>, listener: Listener, instance: usize, broker: i32) {
        loop {
            let serving = self.clone().serve(accept(&listener).await.0, (instance, broker), instance != TOOLS);
            task::spawn("gateway-connection", serving);
        }
    }

    /// Serves one connection. Only the ports `of_service` have its TLS, and not those of the tools.
    async fn serve(self: Arc<Self>, mut stream: Stream, (instance, broker): (usize, i32), of_service: bool) {
        self.has_served_instance.fetch_or(instance != TOOLS, Relaxed);
        let open = self.open.clone();
        if Arc::strong_count(&open) > CONNECTIONS_MAX + 1 {
            return self
                .report(HostEvent::Failed(format!("it has over {CONNECTIONS_MAX} connections: let it close some")));
        }
        if let Some(tls) = self.tls.as_ref().filter(|_| of_service) {
            match tls.accept(stream).await {
                Ok(encrypted) => stream = encrypted,
                Err(obstacle) => {
                    self.report(HostEvent::Obstacle(obstacle));
                    return;
                }
            }
        }
        let connection = self.last_id.fetch_add(1, Relaxed);
        let (queue, mut responses) = mpsc::unbounded_channel();
        self.request_bytes.fetch_add(REQUEST_OVERHEAD, Relaxed);
        self.connections.lock().insert(connection, queue);
        self.report(HostEvent::Opened { connection, instance, broker });
        let (read, mut write) = stream.into_split();
        let writing = async {
            // After a failed write, the requests that have arrived must still be read.
            while let Some(frame) = responses.recv().await {
                write.put(&frame).await;
            }
        };
        runtime::select! {
            _ = self.read_requests(connection, read, of_service) => {}
            () = writing => {}
        }
        self.connections.lock().remove(&connection);
        self.report(HostEvent::Closed { connection });
    }

    /// Reports the requests of a connection, and responds to those of its login. Returns when it must close.
    async fn read_requests(&self, connection: u64, mut socket: ReadHalf, of_service: bool) -> Option<()> {
        let reader = FrameReader::new(FRAME_BYTES_MAX);
        let mut buffer = BytesMut::new();
        let mut login = Login::default();
        loop {
            if !self.admit(0) {
                return None;
            }
            let frame = match reader.next(&mut buffer) {
                Ok(Some(frame)) => frame,
                Ok(None) => {
                    let count = socket.read(&mut buffer).await.ok().filter(|count| *count > 0)?;
                    self.request_bytes.fetch_add(count, Relaxed);
                    continue;
                }
                Err(FrameError::BadLength { declared, .. }) => {
                    self.report(HostEvent::Obstacle(match Obstacle::of_frame_length(declared) {
                        Obstacle::TlsNotEnabled if !of_service => Obstacle::TlsFromTool,
                        obstacle => obstacle,
                    }));
                    return None;
                }
                Err(_) => return None,
            };
            self.request_bytes.fetch_add(REQUEST_OVERHEAD, Relaxed);
            let Reception { response, obstacle } = login.receive(&self.logins, &frame);
            if let Some(obstacle) = obstacle {
                self.report(HostEvent::Obstacle(obstacle));
            }
            match response {
                // A client awaits each response of a login, so none of the cluster's can be overtaken.
                Some(response) => self.connections.lock().get(&connection)?.send(response).ok()?,
                None => self.report(HostEvent::Frame { connection, frame: frame.into() }),
            }
        }
    }
}
