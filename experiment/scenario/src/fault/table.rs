//! Pure. The table of all faults. A row says how a scenario file writes the fault, and what it does to the cluster.
//!
//! # Adding a fault
//!
//! 1. Add a row here. Its comment is the description in `gregor sim list` and in the reference. It must state all four
//!    [effects](FaultEffects), from which the checker knows what the fault excuses. Write `internal` in place of `fault`
//!    if it only serves to test gregor itself, so that no message suggests it to users.
//!
//!    ```text
//!    /// the node's disks are mounted read-only
//!    DiskReadOnly = fault("disk-read-only", Node),
//!        process: None, network: None, disk: Errors, clock: None;
//!    ```
//!
//! 2. Add a file in `sim/src/world/faults/` that begins the fault and heals it. `pause.rs` is a short one to copy.
//! 3. Declare that module in `sim/src/world/faults.rs`, and add a last line to `injectors!` there. Until you do, the
//!    compiler reports that your fault is not covered.
//!
//! Scenarios can now name the fault, the random search draws it, and a test checks that it changes a run. Run
//! `make bless` to add it to the reference. A cluster of real processes refuses it, unless you also add it to
//! `real.rs`.
//!
//! Three things for users are opt-in, and affect no invariant: the faults that a sweep adds to their own scenario
//! (`sim/src/search/swarm/given.rs`), the wording that explains a loss (`sim/analysis/src/findings.rs`), and the notes on where
//! Kafka behaves otherwise (`experiment/knowledge/src/differences/table.rs`).

use super::{
    ClockEffect, DiskEffect, FaultEffects, FaultSpec, NetworkEffect,
    Parameter::{Bandwidth, By, Delay, Drift, Loss, Pick, Rate, Slowdown},
    Prerequisite::{DedicatedControllers, Service, SeveralDirectories},
    ProcessEffect,
    TargetKind::{Broker, Client, Cluster, Controller, Link, Messages, Node},
    fault, internal,
};

macro_rules! faults {
    ($(
        $(#[doc = $description:literal])+
        $kind:ident = $spec:expr,
            process: $process:ident, network: $network:ident, disk: $disk:ident, clock: $clock:ident;
    )*) => {
        /// A kind of fault. Files and output have it as its [name](Self::name).
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FaultKind {
            $($(#[doc = $description])+ $kind,)*
        }

        impl FaultKind {
            /// All variants, in the order in which the reference lists them.
            pub const ALL: [Self; [$(Self::$kind),*].len()] = [$(Self::$kind),*];

            /// Returns how a timeline step writes the fault.
            pub const fn spec(self) -> &'static FaultSpec {
                const SPECS: &[FaultSpec] = &[$($spec),*];
                &SPECS[self as usize]
            }

            /// Returns what happens, in one line.
            pub(super) fn description(self) -> &'static str {
                const COMMENTS: &[&str] = &[$(concat!($($description),+)),*];
                COMMENTS[self as usize].trim_start()
            }

            /// Returns what the fault does to its target.
            pub fn effects(self) -> FaultEffects {
                const EFFECTS: &[FaultEffects] = &[$(FaultEffects {
                    process: ProcessEffect::$process,
                    network: NetworkEffect::$network,
                    disk: DiskEffect::$disk,
                    clock: ClockEffect::$clock,
                }),*];
                EFFECTS[self as usize]
            }
        }
    };
}

faults! {
    // Processes

    /// the process is killed; the page cache survives
    Kill = fault("kill", Node),
        process: Killed, network: None, disk: None, clock: None;

    /// the node loses power, and with it some or all of what it has not flushed; so do those with the same `gregor.machine.id`
    PowerLoss = fault("power-loss", Node),
        process: Killed, network: None, disk: UnflushedLost, clock: None;

    /// the node loses power and never returns
    NodeLoss = fault("node-loss", Node).without_duration(),
        process: Lost, network: None, disk: UnflushedLost, clock: None;

    /// the process is paused, as by a long garbage collection, and then resumes
    Pause = fault("pause", Node),
        process: Paused, network: None, disk: None, clock: None;

    /// the node is shut down cleanly and restarted
    Restart = fault("restart", Node),
        process: Restarted, network: None, disk: None, clock: None;

    /// each node in turn is shut down cleanly, stays down for the delay, and rejoins its ISRs before the next stops
    RollingRestart = fault("rolling-restart", Node).with(Delay, 2_000).without_duration(),
        process: Restarted, network: None, disk: None, clock: None;

    /// the process is killed, and killed three more times just after it restarts
    CrashLoop = fault("crash-loop", Node),
        process: Killed, network: None, disk: None, clock: None;

    /// the node is short of CPU: each task waits longer to be scheduled
    SlowCpu = internal("slow-cpu", Node).with(Slowdown, 50),
        process: Slow, network: None, disk: None, clock: None;

    // The network

    /// the nodes cannot reach the other nodes; clients still reach all of them
    Isolate = fault("isolate", Node),
        process: None, network: Isolated, disk: None, clock: None;

    /// two nodes cannot reach each other
    Partition = fault("partition", Link),
        process: None, network: Cut, disk: None, clock: None;

    /// traffic from one node to another is dropped; the opposite direction is unaffected
    OneWayCut = fault("one-way-cut", Link),
        process: None, network: Cut, disk: None, clock: None;

    /// two halves of the other nodes cannot reach each other; this node reaches both
    Bridge = internal("bridge", Node),
        process: None, network: Cut, disk: None, clock: None;

    /// the link between two nodes goes down, and at the end flaps eight times
    FlappingLink = internal("flapping-link", Link),
        process: None, network: Unreliable, disk: None, clock: None;

    /// clients cannot reach the node; traffic between nodes is unaffected
    ClientCut = fault("client-cut", Node),
        process: None, network: Cut, disk: None, clock: None;

    /// traffic from the broker to the dedicated controllers is dropped
    HeartbeatCut = internal("heartbeat-cut", Broker).needs(DedicatedControllers),
        process: None, network: Cut, disk: None, clock: None;

    /// the broker cannot reach the other brokers; the dedicated controllers reach all of them
    DataCut = internal("data-cut", Broker).needs(DedicatedControllers),
        process: None, network: Cut, disk: None, clock: None;

    /// traffic between the broker and the dedicated controllers is delayed
    ControlDelay = internal("control-delay", Broker).with(Delay, 1_000).needs(DedicatedControllers),
        process: None, network: Slow, disk: None, clock: None;

    /// traffic from one node to another is delayed
    SlowLink = fault("slow-link", Link).with(Delay, 200),
        process: None, network: Slow, disk: None, clock: None;

    /// packets between two nodes are lost and retransmitted
    Loss = fault("loss", Link).with(Loss, 10),
        process: None, network: Unreliable, disk: None, clock: None;

    /// the bandwidth from one node to another is limited
    NarrowLink = fault("narrow-link", Link).with(Bandwidth, 20),
        process: None, network: Slow, disk: None, clock: None;

    /// traffic from one node to another is buffered, and then arrives in one burst
    Clog = internal("clog", Link),
        process: None, network: Cut, disk: None, clock: None;

    /// all connections between two nodes are reset; new connections succeed
    Reset = internal("reset", Link).without_duration(),
        process: None, network: Reset, disk: None, clock: None;

    /// each DNS lookup of the node takes the delay
    DnsSlow = fault("dns-slow", Node).with(Delay, 5_000),
        process: None, network: DnsFaulty, disk: None, clock: None;

    /// each DNS lookup of the node fails
    DnsFailure = fault("dns-failure", Node),
        process: None, network: DnsFaulty, disk: None, clock: None;

    /// the node's name leads to an address where nothing answers; open connections stay
    DnsStale = fault("dns-stale", Node),
        process: None, network: DnsFaulty, disk: None, clock: None;

    /// requests of one API leave a node or client late; with Fetch, a follower lags
    HoldRequests = fault("hold-requests", Messages).with(Delay, 1_000),
        process: None, network: MessagesHeld, disk: None, clock: None;

    /// responses of one API reach a node or client late
    HoldAnswers = internal("hold-answers", Messages).with(Delay, 1_000),
        process: None, network: MessagesHeld, disk: None, clock: None;

    /// some requests of one API arrive after their retry, by up to the delay; those of a service arrive even if its
    /// process has ended
    LateRequests = internal("late-requests", Messages).with(Delay, 1_000),
        process: None, network: MessagesHeld, disk: None, clock: None;

    // Clients and services

    /// a client is paused and later resumes
    ClientPause = fault("client-pause", Client).with(Pick, 1),
        process: Paused, network: None, disk: None, clock: None;

    /// a client's host crashes, and a new process starts later
    ClientKill = fault("client-kill", Client).with(Pick, 1),
        process: Killed, network: None, disk: None, clock: None;

    /// a client's host vanishes for good, and its connections stay open
    ClientLoss = internal("client-loss", Client).with(Pick, 1).without_duration(),
        process: Lost, network: None, disk: None, clock: None;

    /// a client's process is killed for good, and its connections close
    ClientExit = internal("client-exit", Client).with(Pick, 1).without_duration(),
        process: Lost, network: None, disk: None, clock: None;

    /// a client or an instance of a service gets SIGTERM, and starts again later
    ClientRestart = fault("client-restart", Client),
        process: Restarted, network: None, disk: None, clock: None;

    /// producers or members of a group start, and do not run before
    ClientStart = fault("client-start", Client).without_duration(),
        process: None, network: None, disk: None, clock: None;

    /// producers or members of a group get SIGTERM, and stay away
    ClientStop = fault("client-stop", Client).without_duration(),
        process: Restarted, network: None, disk: None, clock: None;

    /// each of the producers sends `rate_per_s` records a second, as in a burst of traffic
    ClientRate = fault("client-rate", Client),
        process: None, network: None, disk: None, clock: None;

    /// one client after another gets SIGTERM and starts again, or is replaced by one of `other`
    Deploy = fault("deploy", Client).with(Delay, 5_000).without_duration(),
        process: Restarted, network: None, disk: None, clock: None;

    /// a service's next request succeeds, but its connection closes before the response
    LoseResponse = fault("lose-response", Messages).without_duration().needs(Service),
        process: None, network: RequestsFail, disk: None, clock: None;

    /// a service's next request gets the step's error; with `duration`, so do all that follow in that time
    RejectRequest = fault("reject-request", Messages).needs(Service),
        process: None, network: RequestsFail, disk: None, clock: None;

    /// a transaction writes to a service's input topics, and is aborted
    AbortedInput = fault("aborted-input", Cluster).without_duration().needs(Service),
        process: None, network: None, disk: None, clock: None;

    // Disks

    /// the node loses power and its data disks; it restarts with empty ones
    DiskReplaced = fault("disk-replaced", Broker),
        process: Killed, network: None, disk: LogsReplaced, clock: None;

    /// each append to a log and each flush takes `delay` longer, by default 200 ms
    DiskSlow = fault("disk-slow", Node).with(Rate, 1_000),
        process: None, network: None, disk: Slow, clock: None;

    /// every sync on the node blocks
    DiskStall = internal("disk-stall", Node),
        process: None, network: None, disk: Stalled, clock: None;

    /// each append of a producer keeps its partition busy for 200 ms
    DiskThrottled = internal("disk-throttled", Broker),
        process: None, network: None, disk: Throttled, clock: None;

    /// single replicas of the broker do not respond for up to 4 s each, again and again, while its disks work
    ReplicaStall = internal("replica-stall", Broker),
        process: None, network: None, disk: Stalled, clock: None;

    /// the disks are full: writes fail with ENOSPC
    DiskFull = fault("disk-full", Node),
        process: None, network: None, disk: Errors, clock: None;

    /// some reads and writes fail with EIO, some after a partial write
    DiskError = internal("disk-error", Node).with(Rate, 20),
        process: None, network: None, disk: Errors, clock: None;

    /// every operation on the node's data disks fails with EIO
    DiskOffline = fault("disk-offline", Node),
        process: None, network: None, disk: Offline, clock: None;

    /// every operation on one of several log directories fails with EIO
    DirectoryOffline = internal("directory-offline", Broker).needs(SeveralDirectories),
        process: None, network: None, disk: Offline, clock: None;

    /// no operation on the node's disks returns, so they time out
    DiskHang = fault("disk-hang", Node),
        process: None, network: None, disk: Hung, clock: None;

    /// no operation on one of several log directories returns, so it times out
    DirectoryHang = internal("directory-hang", Broker).needs(SeveralDirectories),
        process: None, network: None, disk: DirectoryHung, clock: None;

    /// syncs fail with EIO and drop the dirty pages
    SyncFails = internal("sync-fails", Node).with(Rate, 1_000),
        process: None, network: None, disk: Errors, clock: None;

    /// one bit of a closed segment flips on disk
    BitFlip = fault("bit-flip", Broker).with(Pick, 1).without_duration(),
        process: None, network: None, disk: BatchesCorrupted, clock: None;

    /// one bit of a batch's offset, length, leader epoch or version flips on disk
    HeaderFlip = internal("header-flip", Broker).with(Pick, 1).without_duration(),
        process: None, network: None, disk: BatchesCorrupted, clock: None;

    /// a sector of a closed segment is overwritten with another sector's bytes
    MisdirectedWrite = internal("misdirected-write", Broker).with(Pick, 1).without_duration(),
        process: None, network: None, disk: BatchesCorrupted, clock: None;

    /// the process is killed, and indexes, snapshots and checkpoints are lost or corrupted
    LostFiles = internal("lost-files", Broker).with(Pick, 1),
        process: Killed, network: None, disk: DerivedFilesLost, clock: None;

    /// the node is stopped or killed, and a bit flips in some of its files, of any kind
    CorruptFiles = internal("corrupt-files", Node).with(Pick, 1),
        process: Restarted, network: None, disk: FilesCorrupted, clock: None;

    /// the node restarts with a failing log directory, and again at the end, when it works
    DirectoryUnreadable = internal("directory-unreadable", Broker).with(Pick, 1).needs(SeveralDirectories),
        process: Restarted, network: None, disk: DirectoryAway, clock: None;

    /// the node restarts without one of its log.dirs, and at the end with all of them
    DirectoryLeftOut = internal("directory-left-out", Broker).with(Pick, 1).needs(SeveralDirectories),
        process: Restarted, network: None, disk: DirectoryAway, clock: None;

    // Clocks

    /// the node's wall clock jumps, and jumps back at the end
    ClockJump = fault("clock-jump", Node).with(By, 60_000),
        process: None, network: None, disk: None, clock: Jumps;

    /// the node's clocks are offset and run too fast or too slowly
    ClockSkew = internal("clock-skew", Node).with(Drift, 20_000),
        process: None, network: None, disk: None, clock: Drifts;

    // Maintenance

    /// two brokers are restarted with each other's data disks, and then with their own
    DisksSwapped = internal("disks-swapped", Link),
        process: Restarted, network: None, disk: LogsReplaced, clock: None;

    /// the node is stopped cleanly, and starts again with empty data disks
    StopAndReplaceDisk = internal("stop-and-replace-disk", Broker),
        process: Restarted, network: None, disk: LogsReplaced, clock: None;

    /// the node is stopped cleanly, and starts again without one of its several log directories
    StopAndRemoveDirectory = internal("stop-and-remove-directory", Broker).needs(SeveralDirectories),
        process: Restarted, network: None, disk: LogsReplaced, clock: None;

    /// the data disks are backed up; at the end the node restarts with that backup
    RestoreDisk = internal("restore-disk", Broker),
        process: Restarted, network: None, disk: LogsReplaced, clock: None;

    /// a controller is stopped, and starts again with an empty metadata disk
    ReplaceMetadataDisk = internal("replace-metadata-disk", Controller),
        process: Restarted, network: None, disk: MetadataReplaced, clock: None;

    /// the metadata is backed up; at the end the node restarts with that backup
    RestoreMetadataDisk = internal("restore-metadata-disk", Controller),
        process: Restarted, network: None, disk: MetadataReplaced, clock: None;

    /// three rolling restarts add a listener, make it the inter-broker listener, and remove the old one
    ListenerChange = internal("listener-change", Cluster).with(Delay, 100).without_duration(),
        process: Restarted, network: None, disk: None, clock: None;

    /// the node restarts without gregor.metadata.version.max, which imitates a newer build
    Upgrade = internal("upgrade", Node),
        process: Restarted, network: None, disk: None, clock: None;

    /// a controller is stopped, and starts again without its metadata log; the other files of the disk stay
    LoseMetadataLog = internal("lose-metadata-log", Controller),
        process: Restarted, network: None, disk: MetadataReplaced, clock: None;

    /// a dedicated controller restarts on an empty disk, formatted with --standalone; at the end its own disk is back
    FormatStandalone = internal("format-standalone", Controller),
        process: Restarted, network: None, disk: MetadataReplaced, clock: None;

    /// all dedicated controllers restart without their metadata logs; at the end the logs are back
    MetadataLogsAway = internal("metadata-logs-away", Cluster),
        process: Restarted, network: None, disk: MetadataReplaced, clock: None;

    /// an operator removes the voter, and at the end adds it back; a static quorum is upgraded first
    RemoveVoter = internal("remove-voter", Controller),
        process: RemovedFromQuorum, network: None, disk: None, clock: None;

    /// all controllers are backed up; at the end they restart with that backup
    RestoreQuorum = internal("restore-quorum", Cluster),
        process: Restarted, network: None, disk: MetadataReplaced, clock: None;

    /// the broker cannot reach the object store of tiered storage
    StoreOutage = fault("store-outage", Broker),
        process: None, network: StoreFaulty, disk: None, clock: None;

    /// the object store refuses the broker's writes; reads and deletions work
    StoreFull = fault("store-full", Broker),
        process: None, network: StoreFaulty, disk: None, clock: None;

    /// half of the broker's requests to the object store fail, take effect late, or return corrupt data
    StoreFlaky = fault("store-flaky", Broker),
        process: None, network: StoreFaulty, disk: None, clock: None;
}
