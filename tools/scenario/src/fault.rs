//! Pure. The faults that a timeline can name, with the target and the parameter of each.

use crate::{TimeSpan, quantity::parse_with_unit};
use std::ops::RangeInclusive;

/// What the `node` of a fault selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    /// Brokers or controllers.
    Node,
    /// Brokers only.
    Broker,
    /// Controllers only.
    Controller,
    /// One end of a link. `other` selects the other end, which by default is the node with the next id.
    Link,
    /// A client. Without `node`, `pick` selects one.
    Client,
    /// A node or a client, whose messages of one `api` are affected.
    Messages,
    /// Nothing: the fault affects the whole cluster.
    Cluster,
}

/// The key that sets how strong a fault is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parameter {
    /// `delay = "200ms"`, in milliseconds.
    Delay,
    /// `loss = "5%"`, in percent.
    Loss,
    /// `rate = "2.5%"`, in operations per thousand.
    Rate,
    /// `by = "-10m"`, in milliseconds.
    By,
    /// `drift = "-2%"`, in parts per million.
    Drift,
    /// `bandwidth = "20KB/s"`, in kilobytes per second.
    Bandwidth,
    /// `slowdown = 50`, a factor.
    Slowdown,
    /// `pick = 7001`, a number from which the fault derives its choices.
    Pick,
}

impl Parameter {
    /// All variants.
    pub const ALL: [Self; 8] =
        [Self::Delay, Self::Loss, Self::Rate, Self::By, Self::Drift, Self::Bandwidth, Self::Slowdown, Self::Pick];

    /// Returns the key in a timeline step.
    pub fn key(self) -> &'static str {
        match self {
            Self::Delay => "delay",
            Self::Loss => "loss",
            Self::Rate => "rate",
            Self::By => "by",
            Self::Drift => "drift",
            Self::Bandwidth => "bandwidth",
            Self::Slowdown => "slowdown",
            Self::Pick => "pick",
        }
    }

    fn range(self) -> RangeInclusive<i64> {
        const YEAR_MS: i64 = 365 * 24 * 3_600_000;
        match self {
            Self::Delay => 1..=3_600_000,
            Self::Loss => 1..=100,
            Self::Rate => 1..=1_000,
            Self::By => -YEAR_MS..=YEAR_MS,
            // A clock that stops or runs at double speed would be a different fault.
            Self::Drift => -500_000..=500_000,
            Self::Bandwidth => 1..=100_000_000,
            Self::Slowdown => 2..=100_000,
            Self::Pick => 0..=i64::MAX,
        }
    }

    /// Parses a value, and returns it in the parameter's unit.
    ///
    /// # Errors
    /// Returns a message with the valid range.
    pub fn parse(self, text: &str) -> Result<i64, String> {
        let millis = |text| i64::try_from(TimeSpan::parse(text).ok()?.0.as_millis()).ok();
        let amount = match self {
            Self::Delay => millis(text),
            Self::By => text.strip_prefix('-').map_or_else(|| millis(text), |back| millis(back).map(|back| -back)),
            Self::Loss => parse_with_unit(text, &[("%", 1)]),
            Self::Rate => parse_with_unit(text, &[("%", 10)]),
            Self::Drift => parse_with_unit(text, &[("%", 10_000), ("ppm", 1)]),
            Self::Bandwidth => parse_with_unit(text, &[("KB/s", 1), ("MB/s", 1_000)]),
            Self::Slowdown | Self::Pick => text.parse().ok(),
        };
        let range = self.range();
        let key = self.key();
        let least = self.format(*range.start());
        let most = self.format(*range.end());
        let is_valid = |amount: &i64| range.contains(amount) && (*amount != 0 || self == Self::Pick);
        amount.filter(is_valid).ok_or_else(|| format!("invalid {key} '{text}': write a value from {least} to {most}"))
    }

    /// Formats an amount in the parameter's unit as the value of its key.
    pub fn format(self, amount: i64) -> String {
        match self {
            Self::Delay | Self::By if amount < 0 => format!("-{}", TimeSpan::millis(amount.unsigned_abs())),
            Self::Delay | Self::By => TimeSpan::millis(amount.unsigned_abs()).to_string(),
            Self::Loss => format!("{amount}%"),
            Self::Rate => format!("{}%", amount as f64 / 10.0),
            Self::Drift => format!("{}%", amount as f64 / 10_000.0),
            Self::Bandwidth => format!("{amount}KB/s"),
            Self::Slowdown | Self::Pick => amount.to_string(),
        }
    }
}

/// A fault as a scenario file names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultSpec {
    /// The value of `fault`.
    pub name: &'static str,
    /// What happens, in one line.
    pub description: &'static str,
    /// What `node` may select.
    pub target: TargetKind,
    /// The parameter, if the fault has one, and its default in the parameter's unit.
    pub parameter: Option<(Parameter, i64)>,
    /// Whether the step's `duration` or `until` ends the fault. Other faults end by themselves, or never.
    pub has_duration: bool,
    /// Whether only a `service` workload can get the fault.
    pub needs_service: bool,
    /// Whether the fault exists to test gregor itself. It is valid in any scenario, but no message suggests it.
    pub is_internal: bool,
}

const fn fault(name: &'static str, target: TargetKind, description: &'static str) -> FaultSpec {
    FaultSpec {
        name,
        description,
        target,
        parameter: None,
        has_duration: true,
        needs_service: false,
        is_internal: false,
    }
}

const fn internal(name: &'static str, target: TargetKind, description: &'static str) -> FaultSpec {
    FaultSpec { is_internal: true, ..fault(name, target, description) }
}

impl FaultSpec {
    const fn with(self, parameter: Parameter, default: i64) -> Self {
        Self { parameter: Some((parameter, default)), ..self }
    }

    const fn without_duration(self) -> Self {
        Self { has_duration: false, ..self }
    }

    const fn of_service(self) -> Self {
        Self { needs_service: true, ..self }
    }

    /// Returns the description, followed by the parameter and its default.
    pub fn summary(&self) -> String {
        match self.parameter {
            Some((parameter, default)) => {
                format!("{} (default {} = {})", self.description, parameter.key(), parameter.format(default))
            }
            None => self.description.to_owned(),
        }
    }
}

use {
    Parameter::{Bandwidth, By, Delay, Drift, Loss, Pick, Rate, Slowdown},
    TargetKind::{Broker, Client, Cluster, Controller, Link, Messages, Node},
};

/// All faults: those of processes, of the network, of clients, of disks, of clocks, and maintenance.
pub const ALL: &[FaultSpec] = &[
    fault("kill", Node, "the process is killed; the page cache survives"),
    fault("power-loss", Node, "the node loses power, and with it some or all of what it has not flushed"),
    fault("node-loss", Node, "the node loses power and never returns").without_duration(),
    fault("pause", Node, "the process is paused, as by a long garbage collection, and then resumes"),
    fault("restart", Node, "the node is shut down cleanly and restarted"),
    fault(
        "rolling-restart",
        Node,
        "each node in turn is shut down cleanly, stays down for the delay, and rejoins its ISRs before the next stops",
    )
    .with(Delay, 2_000)
    .without_duration(),
    internal("crash-loop", Node, "the process is killed, and killed three more times just after it restarts"),
    internal("slow-cpu", Node, "the node is short of CPU: each task waits longer to be scheduled").with(Slowdown, 50),
    fault("isolate", Node, "the nodes cannot reach the other nodes; clients still reach all of them"),
    fault("partition", Link, "two nodes cannot reach each other"),
    internal("one-way-cut", Link, "traffic from one node to another is dropped; the opposite direction is unaffected"),
    internal("bridge", Node, "two halves of the other nodes cannot reach each other; this node reaches both"),
    internal("flapping-link", Link, "the link between two nodes goes down, and at the end flaps eight times"),
    fault("client-cut", Node, "clients cannot reach the node; traffic between nodes is unaffected"),
    internal("heartbeat-cut", Broker, "traffic from the broker to the dedicated controllers is dropped"),
    internal(
        "data-cut",
        Broker,
        "the broker cannot reach the other brokers; the dedicated controllers reach all of them",
    ),
    internal("control-delay", Broker, "traffic between the broker and the dedicated controllers is delayed")
        .with(Delay, 1_000),
    fault("slow-link", Link, "traffic from one node to another is delayed").with(Delay, 200),
    fault("loss", Link, "packets between two nodes are lost and retransmitted").with(Loss, 10),
    fault("narrow-link", Link, "the bandwidth from one node to another is limited").with(Bandwidth, 20),
    internal("clog", Link, "traffic from one node to another is buffered, and then arrives in one burst"),
    internal("reset", Link, "all connections between two nodes are reset; new connections succeed").without_duration(),
    fault("dns-slow", Node, "each DNS lookup of the node takes the delay").with(Delay, 5_000),
    fault("dns-failure", Node, "each DNS lookup of the node fails"),
    fault("dns-stale", Node, "the node's name leads to an address where nothing answers; open connections stay"),
    fault("hold-requests", Messages, "requests of one API leave a node or client late; with Fetch, a follower lags")
        .with(Delay, 1_000),
    internal("hold-answers", Messages, "responses of one API reach a node or client late").with(Delay, 1_000),
    internal("late-requests", Messages, "some requests of one API arrive after their retry, by up to the delay; a service's are held, and outlive its process")
        .with(Delay, 1_000),
    fault("client-pause", Client, "a client is paused and later resumes").with(Pick, 1),
    fault("client-kill", Client, "a client's host crashes, and a new process starts later").with(Pick, 1),
    internal("client-loss", Client, "a client's host vanishes for good, and its connections stay open")
        .with(Pick, 1)
        .without_duration(),
    internal("client-exit", Client, "a client's process is killed for good, and its connections close")
        .with(Pick, 1)
        .without_duration(),
    fault("client-restart", Client, "an instance of a service gets SIGTERM, and starts again later").of_service(),
    fault(
        "lose-response",
        Messages,
        "a service's next request succeeds, but its connection closes before the response",
    )
    .without_duration()
    .of_service(),
    fault(
        "reject-request",
        Messages,
        "a service's next request gets the step's error; with `duration`, so do all that follow in that time",
    )
    .of_service(),
    fault("aborted-input", Cluster, "a transaction writes to a service's input topics, and is aborted")
        .without_duration()
        .of_service(),
    fault("disk-replaced", Broker, "the node loses power and its data disks; it restarts with empty ones"),
    fault(
        "disk-slow",
        Node,
        "every flush takes `delay` longer; without that key, some flushes take up to 3 s and some reads 0.1 s",
    )
    .with(Rate, 100),
    internal("disk-stall", Node, "every sync on the node blocks"),
    internal("disk-throttled", Broker, "each append of a producer keeps its partition busy for 200 ms"),
    fault("disk-full", Node, "the disks are full: writes fail with ENOSPC"),
    internal("disk-error", Node, "some reads and writes fail with EIO, some after a partial write").with(Rate, 20),
    fault("disk-offline", Node, "every operation on the node's data disks fails with EIO"),
    internal("directory-offline", Broker, "every operation on one of several log directories fails with EIO"),
    fault("disk-hang", Node, "no operation on the node's disks returns, so they time out"),
    internal("directory-hang", Broker, "no operation on one of several log directories returns, so it times out"),
    internal("sync-fails", Node, "syncs fail with EIO and drop the dirty pages").with(Rate, 1_000),
    fault("bit-flip", Broker, "one bit of a closed segment flips on disk").with(Pick, 1).without_duration(),
    internal("header-flip", Broker, "one bit of a batch's offset, length, leader epoch or version flips on disk")
        .with(Pick, 1)
        .without_duration(),
    internal("misdirected-write", Broker, "a sector of a closed segment is overwritten with another sector's bytes")
        .with(Pick, 1)
        .without_duration(),
    internal(
        "lost-files",
        Broker,
        "the process is killed, and indexes, snapshots and checkpoints are lost or corrupted",
    )
    .with(Pick, 1),
    internal("corrupt-files", Node, "the node is stopped or killed, and a bit flips in some of its files, of any kind")
        .with(Pick, 1),
    internal("directory-unreadable", Broker, "the node restarts while a log directory fails, and at the end with it")
        .with(Pick, 1),
    internal("directory-left-out", Broker, "the node restarts without one of its log.dirs, and at the end with it")
        .with(Pick, 1),
    internal("clock-jump", Node, "the node's wall clock jumps, and jumps back at the end").with(By, 60_000),
    internal("clock-skew", Node, "the node's clocks are offset and run too fast or too slowly").with(Drift, 20_000),
    internal("disks-swapped", Link, "two brokers are restarted with each other's data disks, and then with their own"),
    internal("stop-and-replace-disk", Broker, "the node is stopped cleanly, and starts again with empty data disks"),
    internal(
        "stop-and-remove-directory",
        Broker,
        "the node is stopped cleanly, and starts again without one of its several log directories",
    ),
    internal("restore-disk", Broker, "the data disks are backed up; at the end the node restarts with that backup"),
    internal(
        "replace-metadata-disk",
        Controller,
        "a controller is stopped, and starts again with an empty metadata disk",
    ),
    internal(
        "restore-metadata-disk",
        Controller,
        "the metadata is backed up; at the end the node restarts with that backup",
    ),
    internal(
        "listener-change",
        Cluster,
        "three rolling restarts add a listener, make it the inter-broker listener, and remove the old one",
    )
    .with(Delay, 100)
    .without_duration(),
    internal("upgrade", Node, "the node restarts without its gregor.metadata.version.max, as a newer build"),
    internal(
        "lose-metadata-log",
        Controller,
        "a controller is stopped, and starts again without its metadata log; the other files of the disk stay",
    ),
    internal(
        "format-standalone",
        Controller,
        "a dedicated controller restarts on an empty disk, formatted with --standalone; at the end its own disk is back",
    ),
    internal(
        "metadata-logs-away",
        Cluster,
        "all dedicated controllers restart without their metadata logs; at the end the logs are back",
    ),
    internal(
        "remove-voter",
        Controller,
        "an operator removes the voter, and at the end adds it back; a static quorum is upgraded first",
    ),
    internal("restore-quorum", Cluster, "all controllers are backed up; at the end they restart with that backup"),
];

/// Returns the faults that are meant for users.
pub fn for_users() -> impl Iterator<Item = &'static FaultSpec> {
    ALL.iter().filter(|spec| !spec.is_internal)
}

/// Looks up a fault by name.
pub fn find(name: &str) -> Option<&'static FaultSpec> {
    ALL.iter().find(|spec| spec.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameter_parses_its_own_format_and_rejects_values_out_of_range() {
        for parameter in Parameter::ALL {
            let range = parameter.range();
            for amount in [*range.start(), 37, *range.end()] {
                assert_eq!(parameter.parse(&parameter.format(amount)), Ok(amount), "{parameter:?}");
            }
        }
        assert_eq!(By.parse("-10m"), Ok(-600_000));
        assert_eq!(Loss.parse("5"), Err("invalid loss '5': write a value from 1% to 100%".into()));
        assert!(Loss.parse("101%").is_err() && Delay.parse("-1s").is_err() && Drift.parse("0%").is_err());
    }
}
