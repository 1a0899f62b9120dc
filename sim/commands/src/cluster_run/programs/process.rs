//! One process of a client program, and the events of the client history that its lines stand for.

use client::{PartitionName, consumer::OffsetResetStrategy, producer::Acks};
use collections::SortedMap;
use history::{
    clients::PendingOperations,
    event::{
        Application, ClientEvent, GroupMember, MemberAction, MemberEvent, NamedPartition, ProcessStarted, ReaderAction,
        ReaderEvent, RecordTag,
    },
};
use protocol::ids::{Offset, PartitionIndex, TopicId};
use runtime::{
    observe,
    sync::{Lock, LockRank},
    task,
};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use sim::scenario::{ClientOptions, Scenario, Workload};
use std::{
    io::{self, BufRead, BufReader, Write},
    process::{Child, ChildStdout, Command, Stdio},
    sync::{Arc, OnceLock},
};
use supervisor::ClientSignal;

/// A partition in a line of a process.
#[derive(Deserialize)]
#[serde(untagged)]
enum ReportedPartition {
    OfFirstTopic(i32),
    OfTopic(String, i32),
}

/// A line of a process.
#[derive(Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
enum ProgramReport {
    Loaded,
    Ready { generation: Option<i32> },
    Sent { partition: ReportedPartition, operation: u64 },
    Acknowledged { partition: ReportedPartition, operation: u64, offset: i64 },
    Failed { partition: ReportedPartition, operation: u64 },
    Polled { partition: ReportedPartition, offset: i64, writer: u32, operation: u64 },
    Assigned { member: String, generation: i32, partitions: Vec<ReportedPartition> },
    Revoked { lost: bool, partitions: Vec<ReportedPartition> },
    Reached { partition: ReportedPartition, offset: i64 },
    Closed,
    Finished,
}

/// How far a process has got.
#[derive(Clone, Copy, Default)]
pub(super) struct ProcessProgress {
    pub is_loaded: bool,
    pub is_ready: bool,
    /// The generation in which it was last ready, if its program says.
    pub generation: Option<i32>,
    /// The number of partitions that it owns.
    pub owned: usize,
    pub was_terminated: bool,
    pub was_killed: bool,
}

/// What one process is to the history.
pub(super) struct ProcessHistory {
    /// The name of its client.
    pub client: Arc<str>,
    pub client_number: i32,
    pub workload: Workload,
    /// Its writer id or reader id.
    number: u32,
    /// The `group.instance.id`, in case it is a static member.
    pub instance: Option<String>,
    options: ClientOptions,
    topic_ids: SortedMap<String, TopicId>,
    pending: PendingOperations,
    progress: Lock<ProcessProgress>,
    /// How its output has ended.
    ending: OnceLock<Result<(), String>>,
}

impl ProcessHistory {
    pub fn new(scenario: &Scenario, client: i32, number: u32, topic_ids: SortedMap<String, TopicId>) -> Self {
        let workload = scenario.client(client).clone();
        let options = workload.options(scenario.cluster.defaults);
        let instance = options.group(&workload.group(), &scenario.instance_name(client)).instance_id;
        Self {
            client: scenario.client_name(client).into(),
            client_number: client,
            workload,
            number,
            instance: instance.map(|instance| instance.to_string()),
            options,
            topic_ids,
            pending: PendingOperations::default(),
            progress: Lock::new(LockRank::ClientOperations, ProcessProgress::default()),
            ending: OnceLock::new(),
        }
    }

    pub fn progress(&self) -> ProcessProgress {
        *self.progress.lock()
    }

    pub fn has_ended(&self) -> bool {
        self.ending.get().is_some()
    }

    /// Returns what the process has done wrong, such as `exited`.
    pub fn failure(&self) -> Option<&str> {
        self.ending.get()?.as_ref().err().map(String::as_str)
    }

    fn name(&self, partition: ReportedPartition) -> PartitionName {
        match partition {
            ReportedPartition::OfFirstTopic(index) => PartitionName::new(self.workload.topic(), PartitionIndex(index)),
            ReportedPartition::OfTopic(topic, index) => PartitionName::new(&topic, PartitionIndex(index)),
        }
    }

    fn member(&self) -> Option<GroupMember> {
        let reader = ClientEvent::FIRST_MEMBER + self.number * ClientEvent::IDS_PER_MEMBER;
        self.workload.kind().joins_group().then(|| GroupMember {
            group: self.workload.group(),
            reader,
            client: self.client.clone(),
        })
    }

    /// Returns the id under which the process polls.
    fn reader(&self) -> u32 {
        self.member().map_or(self.number, |member| member.reader)
    }

    fn emit_member(&self, action: MemberAction) {
        if let Some(member) = self.member() {
            observe::emit(|| MemberEvent { member, action });
        }
    }

    pub fn emit_reader(&self, action: ReaderAction) {
        if self.workload.kind().consumes() {
            let group = self.member().map(|member| Application::Group(member.group));
            let application = group.unwrap_or(Application::Standalone(self.client_number as u32));
            observe::emit(|| ReaderEvent { application, action });
        }
    }

    fn record_start(&self) {
        observe::emit(|| ProcessStarted { process: self.number, client: self.client.clone() });
        // This ties a member's records to its group, even if its library does not show assignments.
        let process = self.reader();
        let starts_at_beginning =
            self.member().is_none() || self.options.consumer().auto_offset_reset == Some(OffsetResetStrategy::Earliest);
        for topic in self.workload.inputs().map(str::to_owned) {
            self.emit_reader(ReaderAction::Started { process, topic, starts_at_beginning });
        }

        self.pending.set_member(self.member().as_ref());
        if let Some(instance) = self.instance.clone() {
            self.emit_member(MemberAction::Static { instance });
        }
    }

    /// Records the lines of the process until the last one.
    fn follow(&self, output: ChildStdout) -> Result<(), String> {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            let report = serde_json::from_str(&line).map_err(|error| format!("printed '{line}' ({error})"))?;
            let is_last = matches!(report, ProgramReport::Closed | ProgramReport::Finished);
            self.record(report);
            if is_last && self.pending.has_sends() {
                return Err("finished without the result of a send".into());
            }
            if is_last {
                return Ok(());
            }
        }

        let progress = self.progress();
        if progress.was_killed {
            Ok(())
        } else if progress.was_terminated {
            Err("exited at SIGTERM without closing its client, so it can play only 'client-kill'".into())
        } else {
            Err("exited".into())
        }
    }

    fn record(&self, report: ProgramReport) {
        let at = |partition| {
            let name = self.name(partition);
            let topic_id = self.topic_ids.get(&*name.topic).copied().unwrap_or(TopicId::ZERO);
            NamedPartition::new(name, topic_id)
        };
        let names = |partitions: Vec<_>| partitions.into_iter().map(|partition| self.name(partition)).collect();
        let own = |operation| RecordTag { writer: self.number, operation };
        match report {
            ProgramReport::Loaded => self.progress.lock().is_loaded = true,
            ProgramReport::Ready { generation } => {
                let mut progress = self.progress.lock();
                progress.is_ready = true;
                progress.generation = generation;
            }
            ProgramReport::Sent { partition, operation } => {
                let to = at(partition);
                let tag = own(operation);
                let safe = self.options.producer().idempotent;
                self.pending.send(tag, &to);
                observe::emit(|| ClientEvent::SendInvoked { to, tag, safe, keyed: None });
            }
            ProgramReport::Acknowledged { partition, operation, offset } => {
                let to = at(partition);
                let tag = own(operation);
                let safe = self.options.producer().acks == Acks::All;
                let offset = (offset >= 0).then_some(Offset(offset));
                self.pending.complete(tag);
                observe::emit(|| ClientEvent::SendAcknowledged { to, tag, offset, safe });
            }
            ProgramReport::Failed { partition, operation } => {
                self.pending.complete(own(operation));
                observe::emit(|| ClientEvent::SendUnknown { to: at(partition), tag: own(operation) });
            }
            ProgramReport::Polled { partition, offset, writer, operation } => {
                let reader = self.reader();
                let from = at(partition);
                let offset = Offset(offset);
                let tag = RecordTag { writer, operation };
                observe::emit(|| ClientEvent::Polled { from, offset, tag, reader });
            }
            ProgramReport::Assigned { member: id, generation, partitions } => {
                self.progress.lock().owned += partitions.len();
                self.emit_member(MemberAction::Assigned { id, generation, partitions: names(partitions) });
            }
            ProgramReport::Revoked { lost, partitions } => {
                let owned = self.progress().owned.saturating_sub(partitions.len());
                self.progress.lock().owned = owned;
                self.emit_member(MemberAction::Revoked { partitions: names(partitions), lost });
            }
            ProgramReport::Reached { partition, offset } => {
                self.emit_member(MemberAction::StoppedPolling);
                self.emit_reader(ReaderAction::Reached([(self.name(partition), Offset(offset))].into_iter().collect()));
            }
            ProgramReport::Closed => {}
            ProgramReport::Finished => self.emit_reader(ReaderAction::Finished),
        }
    }
}

/// A process of a client, which is killed on drop.
pub(super) struct ProgramProcess {
    child: Child,
    pub history: Arc<ProcessHistory>,
}

impl ProgramProcess {
    /// Runs the program, which loads and then waits for [`Self::start`].
    pub fn spawn(mut command: Command, history: ProcessHistory) -> io::Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = child.stdout.take().expect("the output is piped");
        let process = Self { child, history: Arc::new(history) };

        let history = process.history.clone();
        let follow = move || {
            let ending = history.follow(output);
            history.pending.abandon();
            history.ending.get_or_init(|| ending);
        };
        task::spawn_detached_thread("client-program", follow)?;
        Ok(process)
    }

    /// Lets the process create its client.
    pub fn start(&mut self) {
        self.history.record_start();
        self.command("start");
    }

    pub fn is_running(&self) -> bool {
        !self.history.has_ended() && !self.history.progress().was_killed
    }

    /// A process that cannot take the command has exited, which its output shows.
    pub fn command(&mut self, command: &str) {
        self.child.stdin.as_mut().and_then(|input| writeln!(input, "{command}").ok());
    }

    pub fn signal(&self, signal: ClientSignal) -> Result<(), String> {
        let number = match signal {
            ClientSignal::Terminate => {
                self.history.progress.lock().was_terminated = true;
                Signal::TERM
            }
            ClientSignal::Kill => {
                self.history.progress.lock().was_killed = true;
                Signal::KILL
            }
            ClientSignal::Pause => {
                self.history.pending.set_paused(true);
                Signal::STOP
            }
            ClientSignal::Resume => {
                self.history.pending.set_paused(false);
                Signal::CONT
            }
            ClientSignal::BeginRate(_) | ClientSignal::EndRate(_) => {
                return Err("gregor cannot change the rate of a client program".to_owned());
            }
        };
        kill_process(Pid::from_child(&self.child), number).map_err(|error| error.to_string())
    }
}

impl Drop for ProgramProcess {
    fn drop(&mut self) {
        self.history.progress.lock().was_killed = true;
        self.child.kill().and_then(|()| self.child.wait()).ok();
    }
}
