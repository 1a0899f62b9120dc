//! Starts and signals the instances of a service, and runs the commands beside it.
//!
//! An instance is a process with all that it starts, as a container is. When its first process ends, so do the others.

use super::{CUT, LOOPBACK, START_MARK, output::OutputTail, run_number::RunNumber, tls};
use crate::gateway::{Exit, HostEvent, ProcessSignal, TOOLS, ToolResult};
use collections::SortedMap;
use runtime::{
    sync::{Lock, LockRank, mpsc},
    task,
};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpgid, kill_process, kill_process_group, waitid};
use scenario::ServiceWorkload;
use std::{
    fs::{self, File},
    io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Arc,
};
use supervisor::watchdog::{self, DIRECTORY_VARIABLE, INSTANCE_VARIABLE, ROUND_INTERVAL, Watchdog};

/// How much is kept of what an instance prints, and of each stream of a command beside it.
const OUTPUT_BYTES_MAX: usize = 8 << 20;
/// The files with the certificate of the run's authority, and the variables that name the first. OpenSSL, Go and Node.js
/// trust it by default.
const CA_FILE: &str = "ca.pem";
const JAVA_TRUST_STORE: &str = "ca.jks";
const CA_VARIABLES: [&str; 3] = ["GREGOR_CA_FILE", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"];
/// The variables with which gregor passes information to its own child processes.
const PRIVATE_VARIABLES: [&str; 2] = ["GREGOR_CALLER_CODE_VERSION", "RUST_BACKTRACE"];

pub struct Processes {
    command: Vec<String>,
    /// The bootstrap servers of the tools and of each instance.
    bootstrap: Vec<String>,
    registry_url: String,
    pub directory: PathBuf,
    pub run: RunNumber,
    has_tls: bool,
    settings: Vec<InstanceSetting>,
    /// They apply to all output, because a process may print its configuration.
    /// The input of a service that reads no topic.
    input: Option<PathBuf>,
    /// What the tools and each instance have printed.
    output: Vec<Arc<OutputTail>>,
    events: mpsc::UnboundedSender<HostEvent>,
    state: Lock<ProcessTable>,
}

/// A value that a process gets in a variable, and in place of a placeholder in its arguments.
struct InstanceSetting {
    variable: String,
    placeholder: String,
    /// For the tools, and then for each instance.
    values: Vec<String>,
}

struct ProcessTable {
    watchdog: Watchdog,
    /// The process group of each running instance, and whether it is shutting down.
    groups: SortedMap<usize, (Pid, bool)>,
    starts: SortedMap<usize, u32>,
}

impl Processes {
    pub fn new(
        service: &ServiceWorkload,
        (ports, registry_url): (&[Vec<u16>], String),
        (input, authority): (Option<String>, Option<&str>),
        events: mpsc::UnboundedSender<HostEvent>,
    ) -> io::Result<Self> {
        let watchdog = Watchdog::start(&["sim", "watchdog"], None)?;
        let directory = watchdog.directory.clone();
        let path = watchdog.directory.join("input.txt");
        if let Some(authority) = authority {
            fs::write(directory.join(CA_FILE), authority)?;
            fs::write(directory.join(JAVA_TRUST_STORE), tls::java_trust_store(authority))?;
        }
        let addresses = |ports: &Vec<u16>| ports.iter().map(|port| format!("{LOOPBACK}:{port}")).collect::<Vec<_>>();
        Ok(Self {
            command: service.command.clone(),
            bootstrap: ports.iter().map(|ports| addresses(ports).join(",")).collect(),
            registry_url,
            directory,
            run: RunNumber::take()?,
            has_tls: authority.is_some(),
            settings: Vec::new(),
            input: input.map(|lines| fs::write(&path, lines).map(|()| path)).transpose()?,
            output: ports.iter().map(|_| OutputTail::new(OUTPUT_BYTES_MAX)).collect(),
            events,
            state: Lock::new(
                LockRank::ServiceProcesses,
                ProcessTable { watchdog, groups: SortedMap::new(), starts: SortedMap::new() },
            ),
        })
    }

    /// Gives each instance its own value of a variable, and the tools the first. Without values, the variable is left as
    /// it is.
    pub fn define(&mut self, variable: &str, placeholder: &str, mut values: Vec<String>) {
        if let Some(first) = values.first().cloned() {
            values.insert(TOOLS, first);
            self.define_with_tools(variable, placeholder, &values);
        }
    }

    /// Like [`Self::define`], with the tools' own value first. A value may contain `{run}`.
    pub fn define_with_tools(&mut self, variable: &str, placeholder: &str, values: &[String]) {
        let values = values.iter().map(|value| value.replace("{run}", &self.run.number.to_string())).collect();
        self.settings.push(InstanceSetting { variable: variable.into(), placeholder: placeholder.into(), values });
    }

    pub fn mark_output(&self, line: &str) {
        for tail in &self.output[TOOLS + 1..] {
            tail.mark(line);
        }
    }

    fn report(&self, event: HostEvent) {
        // The run may have ended.
        self.events.send(event).ok();
    }

    fn report_failure(&self, words: &[String], error: &io::Error) {
        let advice = match error.kind() {
            io::ErrorKind::NotFound if words[0].contains('=') => "write env before the variables",
            io::ErrorKind::NotFound => {
                "write a program on PATH or a path such as ./billing, with each argument as a word"
            }
            _ => "check the file, or put its interpreter first",
        };
        let program = secrets::mask_program_log(&words[0]);
        self.report(HostEvent::Failed(format!("cannot run '{program}': {error}; {advice}")));
    }

    /// Returns a command with the environment of an instance, or of the tools.
    fn command(&self, words: &[String], instance: usize) -> io::Result<Command> {
        let bootstrap = &self.bootstrap[instance];
        let broker = bootstrap.split(',').next().unwrap_or_default();
        let broker_port = broker.rsplit(':').next().unwrap_or_default();
        let input = self.input.as_deref().unwrap_or(Path::new(""));
        let ca = self.directory.join(CA_FILE);
        let run = self.run.number.to_string();
        let expand = |word: &String| {
            let word = word.replace("{run}", &run);
            let word = word.replace("{bootstrap}", bootstrap).replace("{instance}", &instance.to_string());
            let mut word = word.replace("{broker}", broker).replace("{broker_port}", broker_port);
            for setting in &self.settings {
                word = word.replace(&setting.placeholder, &setting.values[instance]);
            }
            let word = word.replace("{registry}", &self.registry_url);
            word.replace("{input}", &input.to_string_lossy()).replace("{ca}", &ca.to_string_lossy())
        };
        let mut command = Command::new(&words[0]);
        command.args(words[1..].iter().map(expand)).process_group(0);
        command.env("KAFKA_BOOTSTRAP_SERVERS", bootstrap).env(DIRECTORY_VARIABLE, &self.directory);
        command.env(registry::URL_VARIABLE, &self.registry_url);
        command.envs(self.input.iter().map(|input| ("GREGOR_INPUT", input))).env_remove(INSTANCE_VARIABLE);
        command.envs(self.settings.iter().map(|setting| (&setting.variable, &setting.values[instance])));
        command.env("GREGOR_RUN", &run);
        for name in PRIVATE_VARIABLES {
            command.env_remove(name);
        }
        let ca_variables = if instance == TOOLS { &CA_VARIABLES[..1] } else { &CA_VARIABLES };
        command.envs(ca_variables.iter().filter(|_| self.has_tls).map(|name| (name, &ca)));
        if instance != TOOLS {
            // Kafka Streams keeps its state in the JVM's temporary directory, and locks it.
            let temporary = self.directory.join(format!("tmp-{instance}"));
            fs::create_dir_all(&temporary)?;
            let mut options = std::env::var("JAVA_TOOL_OPTIONS").unwrap_or_default();
            if self.has_tls {
                let store = self.directory.join(JAVA_TRUST_STORE);
                options = format!("\"-Djavax.net.ssl.trustStore={}\" {options}", store.display());
            }
            command.env("JAVA_TOOL_OPTIONS", format!("\"-Djava.io.tmpdir={}\" {options}", temporary.display()));
            // A killed process would lose what it has buffered.
            command.env("TMPDIR", temporary).env(INSTANCE_VARIABLE, instance.to_string()).env("PYTHONUNBUFFERED", "1");
        }
        Ok(command)
    }

    pub fn start(self: &Arc<Self>, instance: usize) {
        if let Err(error) = self.try_start(instance) {
            self.report_failure(&self.command, &error);
        }
    }

    fn try_start(self: &Arc<Self>, instance: usize) -> io::Result<()> {
        let tail = &self.output[instance];
        let start = *self.state.lock().starts.entry(instance).and_modify(|count| *count += 1).or_insert(1);
        if start > 1 {
            tail.mark(&format!("{START_MARK}{start} ---"));
        }
        let writer = tail.pipe()?;
        let stdin = self.input.as_ref().map(File::open).transpose()?.map_or(Stdio::null(), Stdio::from);
        let child =
            self.command(&self.command, instance)?.stdin(stdin).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        let group = Pid::from_child(&child);
        let this = self.clone();
        let mut table = self.state.lock();
        table.watchdog.toggle(group);
        table.groups.insert(instance, (group, false));
        task::spawn_detached_thread("service-exit", move || this.await_instance(instance, child))
    }

    fn await_instance(&self, instance: usize, mut child: Child) {
        let group = Pid::from_child(&child);
        let exit = await_exit(&child);
        // A wrapper script ends at once on SIGTERM, while its program still shuts down.
        while self.state.lock().groups[&instance].1 && !watchdog::marked(&self.directory, Some(instance)).is_empty() {
            std::thread::sleep(2 * ROUND_INTERVAL);
        }
        kill_process_group(group, Signal::KILL).ok();
        watchdog::kill_marked(&self.directory, Some(instance));
        self.state.lock().groups.remove(&instance);
        self.state.lock().watchdog.toggle(group);
        child.wait().ok();
        self.report(HostEvent::Exited { instance, exit });
    }

    pub fn signal(&self, instance: usize, signal: ProcessSignal) {
        let number = match signal {
            ProcessSignal::Kill => Signal::KILL,
            ProcessSignal::Terminate => Signal::TERM,
            ProcessSignal::Stop => Signal::STOP,
            ProcessSignal::Continue => Signal::CONT,
        };
        let mut table = self.state.lock();
        let Some((group, is_terminating)) = table.groups.get_mut(&instance) else { return };
        *is_terminating = signal == ProcessSignal::Terminate || (*is_terminating && signal != ProcessSignal::Kill);
        // Stopping the group first is quick, and keeps the parents through which their children are found.
        kill_process_group(*group, if signal == ProcessSignal::Kill { Signal::STOP } else { number }).ok();
        let has_left_group = |pid: &Pid| getpgid(Some(*pid)).is_ok_and(|own| own != *group);
        for pid in watchdog::marked(&self.directory, Some(instance)).into_iter().filter(has_left_group) {
            kill_process(pid, number).ok();
        }
        if signal == ProcessSignal::Kill {
            kill_process_group(*group, number).ok();
        }
    }

    pub fn run(self: &Arc<Self>, words: &[String], stdin: &str) {
        if let Err(error) = self.try_run(words, stdin) {
            self.report_failure(words, &error);
        }
    }

    /// The process is never reaped and its group stays with the watchdog, because `setup` may leave a server in it.
    fn try_run(self: &Arc<Self>, words: &[String], stdin: &str) -> io::Result<()> {
        let input = tempfile::NamedTempFile::with_prefix_in(".", &self.directory)?;
        fs::write(input.path(), stdin)?;
        let [stdout, stderr] = [(); 2].map(|()| OutputTail::new(OUTPUT_BYTES_MAX));
        let child =
            self.command(words, TOOLS)?.stdin(input.reopen()?).stdout(stdout.pipe()?).stderr(stderr.pipe()?).spawn()?;
        self.state.lock().watchdog.toggle(Pid::from_child(&child));
        let this = self.clone();
        let name = secrets::mask_program_log(&words.join(" "));
        task::spawn_detached_thread("tool-exit", move || {
            let exit = await_exit(&child);
            for tail in [&stdout, &stderr] {
                tail.await_end();
            }
            this.report(match stdout.is_full() {
                true => {
                    HostEvent::Failed(format!("'{name}' has printed {} MiB: let it print less", OUTPUT_BYTES_MAX >> 20))
                }
                false => HostEvent::Ran(ToolResult {
                    exit,
                    stdout: secrets::mask_program_data(&stdout.text()),
                    stderr: secrets::mask_program_log(&stderr.text()),
                }),
            });
        })
    }

    /// Returns the last lines that each instance has printed so far, with any passwords.
    pub fn latest_output(&self) -> impl Iterator<Item = String> {
        self.output[TOOLS + 1..].iter().map(|tail| tail.latest())
    }

    /// Kills all processes, and returns what each instance has printed.
    pub fn close(&self) -> Vec<String> {
        // A directory that stays behind does not change the verdict.
        self.state.lock().watchdog.finish().ok();
        let text = |tail: &Arc<OutputTail>| match tail.is_full() {
            true => format!("{CUT} only the last {} MiB are kept ---\n{}", OUTPUT_BYTES_MAX >> 20, tail.text()),
            false => tail.text(),
        };
        self.output[TOOLS + 1..]
            .iter()
            .inspect(|tail| tail.await_end())
            .map(|tail| secrets::mask_program_log(&text(tail)))
            .collect()
    }
}

/// Waits until a process has exited. It is not reaped, so the id of its group cannot be reused.
fn await_exit(child: &Child) -> Exit {
    let pid = Pid::from_child(child);
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    let status = loop {
        match rustix::io::retry_on_intr(|| waitid(WaitId::Pid(pid), options)).ok().flatten() {
            // macOS also reports a paused process, although only exits were asked for.
            Some(status) if status.stopped() || status.continued() => std::thread::sleep(ROUND_INTERVAL),
            status => break status,
        }
    };
    let code = status.and_then(|status| status.exit_status()).unwrap_or(-1);
    status.and_then(|status| status.terminating_signal()).map_or(Exit::Code(code), Exit::Signal)
}
