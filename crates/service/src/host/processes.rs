//! Starts and signals the instances of a service, and runs the commands beside it.
//!
//! An instance is a process with all that it starts, as a container is. When its first process ends, so do the others.

use super::{
    LOOPBACK, RANK,
    output::OutputTail,
    watchdog::{self, DIRECTORY_VARIABLE, INSTANCE_VARIABLE, ROUND_INTERVAL, Watchdog},
};
use crate::gateway::{Exit, HostEvent, ProcessSignal, TOOLS, ToolResult};
use runtime::{
    sync::{Lock, mpsc},
    task, time,
};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpgid, kill_process, kill_process_group, waitid};
use scenario::Workload;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read},
    os::unix::process::{CommandExt, ExitStatusExt},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Arc,
    time::Duration,
};

/// How much of a command's standard output or standard error is read.
const TOOL_BYTES_MAX: u64 = 8 << 20;
/// How long the end of a run waits for the last output of a process that has escaped.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(200);
/// The variables with which gregor passes information to its own child processes.
const PRIVATE_VARIABLES: [&str; 2] = ["GREGOR_CALLER_CODE_VERSION", "RUST_BACKTRACE"];

pub struct Processes {
    command: Vec<String>,
    /// The bootstrap servers of the tools and of each instance.
    bootstrap: Vec<String>,
    directory: PathBuf,
    /// The input of a service that reads no topic.
    input: Option<PathBuf>,
    /// What the tools and each instance have printed. The reader of a pipe holds a clone.
    output: Vec<Arc<OutputTail>>,
    events: mpsc::UnboundedSender<HostEvent>,
    state: Lock<ProcessTable>,
}

struct ProcessTable {
    watchdog: Watchdog,
    /// The process group of each running instance, and whether it is shutting down.
    groups: BTreeMap<usize, (Pid, bool)>,
    starts: BTreeMap<usize, u32>,
}

impl Processes {
    pub fn new(
        service: &Workload,
        ports: &[Vec<u16>],
        input: Option<String>,
        events: mpsc::UnboundedSender<HostEvent>,
    ) -> io::Result<Self> {
        let watchdog = Watchdog::start()?;
        let (directory, path) = (watchdog.directory.clone(), watchdog.directory.join("input.txt"));
        let addresses = |ports: &Vec<u16>| ports.iter().map(|port| format!("{LOOPBACK}:{port}")).collect::<Vec<_>>();
        Ok(Self {
            command: service.command.clone(),
            bootstrap: ports.iter().map(|ports| addresses(ports).join(",")).collect(),
            directory,
            input: input.map(|lines| fs::write(&path, lines).map(|()| path)).transpose()?,
            output: ports.iter().map(|_| Arc::new(OutputTail::new())).collect(),
            events,
            state: Lock::new(RANK + 1, ProcessTable { watchdog, groups: BTreeMap::new(), starts: BTreeMap::new() }),
        })
    }

    fn report(&self, event: HostEvent) {
        // The run may have ended.
        self.events.send(event).ok();
    }

    fn report_failure(&self, words: &[String], error: &io::Error) {
        let advice = match error.kind() {
            io::ErrorKind::NotFound => {
                "write a program on PATH or a path such as ./billing, with each argument as a word"
            }
            _ => "check the file, or put its interpreter first",
        };
        self.report(HostEvent::Failed(format!("cannot run '{}': {error}; {advice}", words[0])));
    }

    /// Returns a command with the environment of an instance, or of the tools.
    fn command(&self, words: &[String], instance: usize) -> io::Result<Command> {
        let (bootstrap, input) = (&self.bootstrap[instance], self.input.as_deref().unwrap_or(Path::new("")));
        let expand = |word: &String| {
            let word = word.replace("{bootstrap}", bootstrap).replace("{instance}", &instance.to_string());
            word.replace("{input}", &input.to_string_lossy())
        };
        let mut command = Command::new(&words[0]);
        command.args(words[1..].iter().map(expand)).process_group(0);
        command.env("KAFKA_BOOTSTRAP_SERVERS", bootstrap).env(DIRECTORY_VARIABLE, &self.directory);
        command.envs(self.input.iter().map(|input| ("GREGOR_INPUT", input))).env_remove(INSTANCE_VARIABLE);
        for name in PRIVATE_VARIABLES {
            command.env_remove(name);
        }
        if instance != TOOLS {
            // Kafka Streams keeps its state in the JVM's temporary directory, and locks it.
            let temporary = self.directory.join(format!("tmp-{instance}"));
            fs::create_dir_all(&temporary)?;
            let options = std::env::var("JAVA_TOOL_OPTIONS").unwrap_or_default();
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
        let ((pipe, writer), tail) = (io::pipe()?, self.output[instance].clone());
        let stdin = self.input.as_ref().map(File::open).transpose()?.map_or(Stdio::null(), Stdio::from);
        let child =
            self.command(&self.command, instance)?.stdin(stdin).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        let (group, this) = (Pid::from_child(&child), self.clone());
        let start = {
            let mut table = self.state.lock();
            table.watchdog.toggle(group);
            table.groups.insert(instance, (group, false));
            *table.starts.entry(instance).and_modify(|count| *count += 1).or_insert(1)
        };
        if start > 1 {
            tail.append(format!("--- start {start} ---\n").as_bytes());
        }
        task::spawn_detached_thread("service-output", move || tail.append_all(pipe))?;
        task::spawn_detached_thread("service-exit", move || this.await_instance(instance, child))
    }

    fn await_instance(&self, instance: usize, child: Child) {
        let group = await_exit(&child);
        // A wrapper script ends at once on SIGTERM, while its program still shuts down.
        while self.state.lock().groups[&instance].1 && !watchdog::marked(&self.directory, Some(instance)).is_empty() {
            std::thread::sleep(2 * ROUND_INTERVAL);
        }
        kill_process_group(group, Signal::KILL).ok();
        watchdog::kill_marked(&self.directory, Some(instance));
        self.state.lock().groups.remove(&instance);
        self.report(HostEvent::Exited { instance, exit: self.reap(child) });
    }

    fn reap(&self, mut child: Child) -> Exit {
        self.state.lock().watchdog.toggle(Pid::from_child(&child));
        let status = child.wait().unwrap_or_default();
        status.signal().map_or(Exit::Code(status.code().unwrap_or_default()), Exit::Signal)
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
        // The processes may be exiting.
        kill_process_group(*group, number).ok();
        let has_left_group = |pid: &Pid| getpgid(Some(*pid)).is_ok_and(|own| own != *group);
        for pid in watchdog::marked(&self.directory, Some(instance)).into_iter().filter(has_left_group) {
            kill_process(pid, number).ok();
        }
    }

    pub fn run(self: &Arc<Self>, words: &[String], stdin: &str) {
        if let Err(error) = self.try_run(words, stdin) {
            self.report_failure(words, &error);
        }
    }

    /// Uses files, because a daemon that `setup` starts would keep a pipe open.
    fn try_run(self: &Arc<Self>, words: &[String], stdin: &str) -> io::Result<()> {
        let file = || tempfile::NamedTempFile::with_prefix_in(".", &self.directory);
        let (input, stdout, stderr) = (file()?, file()?, file()?);
        fs::write(input.path(), stdin)?;
        let mut command = self.command(words, TOOLS)?;
        let child = command.stdin(input.reopen()?).stdout(stdout.reopen()?).stderr(stderr.reopen()?).spawn()?;
        self.state.lock().watchdog.toggle(Pid::from_child(&child));
        let this = self.clone();
        task::spawn_detached_thread("tool-exit", move || {
            await_exit(&child);
            let exit = this.reap(child);
            let [stdout, stderr] = [stdout, stderr].map(|file| {
                let mut bytes = Vec::new();
                file.take(TOOL_BYTES_MAX).read_to_end(&mut bytes).ok();
                String::from_utf8_lossy(&bytes).into_owned()
            });
            this.report(HostEvent::Ran(ToolResult { exit, stdout, stderr }));
        })
    }

    /// Kills all processes, and returns what each instance has printed.
    pub fn close(&self) -> Vec<String> {
        self.state.lock().watchdog.finish();
        let (instances, deadline) = (&self.output[TOOLS + 1..], time::now() + OUTPUT_TIMEOUT);
        while instances.iter().any(|tail| Arc::strong_count(tail) > 1) && time::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        instances.iter().map(|tail| tail.text()).collect()
    }
}

/// Waits until a process has exited, and returns its id. It is not reaped, so the id of its group cannot be reused.
fn await_exit(child: &Child) -> Pid {
    let (pid, options) = (Pid::from_child(child), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
    while matches!(waitid(WaitId::Pid(pid), options), Err(rustix::io::Errno::INTR)) {}
    pid
}
