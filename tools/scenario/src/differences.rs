//! Pure. The behaviours in which gregor differs from Apache Kafka on purpose, and what `defaults = "kafka"` does about
//! each. The table is the source of that mode's properties, of the caveats beside a result, and of `docs/differences.md`.

use crate::{Defaults, Scenario, fault::FaultKind};
use collections::SortedSet;
use history::outcomes::{OutcomeName, Outcomes};

/// A behaviour in which gregor differs from Kafka.
struct Difference {
    /// The situation, as a noun phrase.
    subject: &'static str,
    /// What gregor does, as a predicate.
    gregor: &'static str,
    /// What Kafka does, as a predicate.
    kafka: &'static str,
    treatment: Treatment,
}

/// What [`Defaults::Kafka`] does about a difference.
enum Treatment {
    /// It sets these server properties, with which gregor behaves as Kafka does.
    Sets(&'static [(&'static str, &'static str)]),
    /// Nothing: with the default of this server property, a run is as on Kafka.
    Keeps(&'static str),
    /// gregor's behaviour remains. It concerns a run that has a word of each list: an injected fault, a kind of
    /// workload, a property of the servers or of a topic, `record_bytes` or a property of a workload that has it, or an
    /// outcome that is not 0.
    NotModelled(&'static [&'static [&'static str]]),
}

use Treatment::{Keeps, NotModelled, Sets};

/// The word of a run with a producer that waits only for the leader.
const WEAK_ACKS: &str = "acks=1";

const TRANSACTIONAL: &[&str] = &["transact", "pipeline"];

/// The faults that can leave a partition without a working leader for seconds.
const OUTAGES: &[&str] = &[
    FaultKind::Kill.name(),
    FaultKind::PowerLoss.name(),
    FaultKind::Pause.name(),
    FaultKind::Isolate.name(),
    FaultKind::Clog.name(),
];

/// Each comment names the source of Kafka's behaviour.
const ALL: &[Difference] = &[
    // `BrokerHeartbeatManager`, `FollowerState`.
    Difference {
        subject: "a node whose process has died",
        gregor: "replaces it as soon as its port refuses connections",
        kafka: "waits for the broker's session timeout, or the controllers' fetch timeout",
        treatment: Sets(&[("gregor.fast.failover.enable", "false")]),
    },
    // `KRaftConfigs`, `QuorumConfig`.
    Difference {
        subject: "a node that is silent",
        gregor: "has shorter timeouts",
        kafka: "fences a broker after 9 s",
        treatment: Sets(&[
            ("broker.heartbeat.interval.ms", "2000"),
            ("broker.session.timeout.ms", "9000"),
            ("controller.quorum.election.timeout.ms", "1000"),
        ]),
    },
    // `PartitionChangeBuilder.electAnyLeader`.
    Difference {
        subject: "an unclean election",
        gregor: "compares the logs, and elects the most complete replica",
        kafka: "elects the last known leader, or the first replica that is available",
        treatment: Sets(&[("gregor.unclean.recovery.enable", "false")]),
    },
    // KAFKA-8733. No run lasts a year.
    Difference {
        subject: "a disk that hangs",
        gregor: "fails the log directory after 30 s, so that other replicas take over",
        kafka: "waits for ever, and the broker stays the leader",
        treatment: Sets(&[("gregor.log.dir.io.timeout.ms", "31536000000")]),
    },
    // `LogManager.flushDirtyLogs`, `UnifiedLog.roll`.
    Difference {
        subject: "the records of an active segment",
        gregor: "flushes them in the background, about once a minute",
        kafka: "leaves them to the operating system until the segment rolls",
        treatment: Sets(&[("gregor.log.background.flush.interval.ms", "0")]),
    },
    // `SocketServer.processCompletedReceives` mutes the channel. In gregor, this property limits a connection.
    Difference {
        subject: "several requests on one connection",
        gregor: "appends the next batch while an earlier one waits for its replicas",
        kafka: "handles one request at a time",
        treatment: Sets(&[("queued.max.requests", "1")]),
    },
    // KIP-936 proposes a quota.
    Difference {
        subject: "a million producer ids on one broker",
        gregor: "rejects new producers in the partitions with the most",
        kafka: "accepts them until its heap is full",
        treatment: Keeps("gregor.producer.ids.max"),
    },
    // `BrokerSecurityConfigs`.
    Difference {
        subject: "a request before the login",
        gregor: "accepts a smaller one",
        kafka: "accepts 512 KiB",
        treatment: Sets(&[("sasl.server.max.receive.size", "524288")]),
    },
    // `KafkaRequestHandler` appends on its own thread.
    Difference {
        subject: "a hang of one of several log directories",
        gregor: "goes on serving the other directories",
        kafka: "blocks a request handler thread with each write, until the broker serves no request",
        treatment: NotModelled(&[&[FaultKind::DirectoryHang.name()]]),
    },
    // `LogDirFailureChannel`, `LogManager.handleLogDirFailure`.
    Difference {
        subject: "a full disk",
        gregor: "keeps a reserve of space, and first deletes what exceeds retention",
        kafka: "takes the log directory offline, and needs an operator to free space",
        treatment: NotModelled(&[&[FaultKind::DiskFull.name()]]),
    },
    // `LogSegment.read` returns a slice of the file, and `LogSegment.recover` truncates.
    Difference {
        subject: "corrupt files",
        gregor: "verifies what it reads, and repairs the log from another replica",
        kafka: "sends corrupt batches to consumers and followers, and in log recovery truncates at the first one",
        treatment: NotModelled(&[&[
            FaultKind::BitFlip.name(),
            FaultKind::HeaderFlip.name(),
            FaultKind::MisdirectedWrite.name(),
            FaultKind::CorruptFiles.name(),
            FaultKind::LostFiles.name(),
        ]]),
    },
    // `PartitionChangeBuilder.canElectLastKnownLeader`, `ReplicationControlManager.handleAssignReplicasToDirs`.
    Difference {
        subject: "a replica that returns with an empty disk to a partition without a leader",
        gregor: "does not elect it unless the election may be unclean",
        kafka: "can elect it as the last known leader, and so lose every record",
        treatment: NotModelled(&[&[FaultKind::DiskReplaced.name(), FaultKind::StopAndReplaceDisk.name()]]),
    },
    // `Partition.isReplicaIsrEligible`.
    Difference {
        subject: "a follower whose log directory has failed",
        gregor: "keeps it out of the ISR",
        kafka: "can add it again, and then waits for it for replica.lag.time.max.ms",
        treatment: NotModelled(&[&[
            FaultKind::DirectoryOffline.name(),
            FaultKind::DiskError.name(),
            FaultKind::SyncFails.name(),
        ]]),
    },
    // `Partition.maybeIncrementLeaderHW`, `ReplicaState.isCaughtUp`.
    Difference {
        subject: "a follower that returns with an empty disk within replica.lag.time.max.ms",
        gregor: "commits records while it copies the log",
        kafka: "can wait for it for the rest of that time",
        treatment: NotModelled(&[&[FaultKind::DiskReplaced.name(), FaultKind::StopAndReplaceDisk.name()]]),
    },
    // `Cleaner`.
    Difference {
        subject: "tombstones while a replica is out of sync",
        gregor: "keeps them",
        kafka: "removes them, so that deleted keys can return on that replica",
        treatment: NotModelled(&[&["delete.retention.ms", "log.cleaner.delete.retention.ms"]]),
    },
    // `ReplicaManager.findPreferredReadReplica`.
    Difference {
        subject: "a consumer of a follower that is out of sync or out of reach",
        gregor: "returns it to the leader within replica.lag.time.max.ms",
        kafka: "can leave it there for metadata.max.age.ms",
        treatment: NotModelled(&[&["replica.selector.class"]]),
    },
    // `TransactionCoordinator.abortTimedOutTransactions`.
    Difference {
        subject: "a transaction that has timed out",
        gregor: "aborts it at once",
        kafka: "aborts it at the next check, up to 10 s later",
        treatment: NotModelled(&[
            TRANSACTIONAL,
            &[
                FaultKind::ClientKill.name(),
                FaultKind::ClientPause.name(),
                FaultKind::ClientLoss.name(),
                FaultKind::ClientExit.name(),
            ],
        ]),
    },
    // `producer.id.expiration.check.interval.ms`.
    Difference {
        subject: "a producer that has expired",
        gregor: "forgets it within log.retention.check.interval.ms",
        kafka: "forgets it at the next check, up to 10 minutes later",
        treatment: NotModelled(&[&["producer.id.expiration.ms"], &["duplicated"]]),
    },
    // `ProducerAppendInfo.appendEndTxnMarker`.
    Difference {
        subject: "a delayed copy of a transaction's marker",
        gregor: "ignores it",
        kafka: "ignores it only with transaction.version=2, and otherwise ends the next transaction",
        treatment: NotModelled(&[TRANSACTIONAL, &[FaultKind::LateRequests.name(), FaultKind::Clog.name()]]),
    },
    // `GroupCoordinatorService.fetchOffsets`.
    Difference {
        subject: "a fetch of stable offsets from a coordinator that cannot commit",
        gregor: "lets the client retry",
        kafka: "responds, with old offsets if the coordinator has been replaced",
        treatment: NotModelled(&[TRANSACTIONAL, &[FaultKind::Isolate.name(), FaultKind::HeartbeatCut.name()]]),
    },
    // `ClusterConnectionStates`, and Java's `networkaddress.cache.ttl`.
    Difference {
        subject: "slow, stale or failing DNS",
        gregor: "looks a name up again after 1 s, and meanwhile uses the last answer",
        kafka: "keeps an answer for 30 s and a failure for 10 s, and waits for each lookup",
        treatment: NotModelled(&[&[
            FaultKind::DnsSlow.name(),
            FaultKind::DnsFailure.name(),
            FaultKind::DnsStale.name(),
        ]]),
    },
    // `ShareGroupDLQStateManager`.
    Difference {
        subject: "a dead-letter topic that is unavailable",
        gregor: "retries until the dead letter is written",
        kafka: "drops it after five attempts",
        treatment: NotModelled(&[&["dead_lettered"], OUTAGES]),
    },
    // `SharePartition.rollbackOrProcessStateUpdates`.
    Difference {
        subject: "an acknowledgement while the share coordinator is unavailable",
        gregor: "retries until it is stored",
        kafka: "can roll it back, and deliver the records again",
        treatment: NotModelled(&[&["share"], OUTAGES]),
    },
    // `ShareCoordinatorShard.initializeState`, `ShareCoordinatorShard.deleteState`.
    Difference {
        subject: "a delayed copy of a request that initializes or deletes a share group's state",
        gregor: "ignores it",
        kafka: "can discard newer acknowledgements",
        treatment: NotModelled(&[&["share"], &[FaultKind::LateRequests.name(), FaultKind::Clog.name()]]),
    },
    // `Sender.completeBatch`, `RecordAccumulator.splitAndReenqueue`.
    Difference {
        subject: "a batch of several records above max.message.bytes",
        gregor: "has a producer that fails them all",
        kafka: "has one that splits the batch and sends it again",
        treatment: NotModelled(&[&["record_bytes"], &["failed"]]),
    },
    // `TransactionManager.canRetry`.
    Difference {
        subject: "OUT_OF_ORDER_SEQUENCE_NUMBER after a loss",
        gregor: "has a producer that fails the batches which may have been written",
        kafka: "has one that sends them again in a new epoch, and can duplicate them",
        treatment: NotModelled(&[&["lost"], &["failed"]]),
    },
    // Measured: tests/calibration/random/7-restart.toml.
    Difference {
        subject: "the handover of a partition in a clean shutdown",
        gregor: "has brokers that learn of it within milliseconds of each other",
        kafka: "can let the old leader acknowledge a few more records, which are lost",
        treatment: NotModelled(&[&[FaultKind::Restart.name(), FaultKind::RollingRestart.name()], &[WEAK_ACKS]]),
    },
    // `QuorumState.initialize`, and the motivation of KIP-853.
    Difference {
        subject: "controllers with empty metadata logs",
        gregor: "founds a quorum only once, and only when all of its voters run",
        kafka: "starts a new log with any majority of them",
        treatment: NotModelled(&[&[FaultKind::MetadataLogsAway.name()]]),
    },
    // `RemoveVoterHandler`.
    Difference {
        subject: "a change after which the running voters are no majority",
        gregor: "refuses it",
        kafka: "makes it",
        treatment: NotModelled(&[&[FaultKind::RemoveVoter.name()]]),
    },
    Difference {
        subject: "timeouts and sizes below Kafka's limits",
        gregor: "can accept them",
        kafka: "rejects them",
        treatment: Keeps("gregor.config.limits"),
    },
    Difference {
        subject: "the features of a new cluster",
        gregor: "can start with an older transaction.version",
        kafka: "has an option of kafka-storage.sh for that",
        treatment: Keeps("gregor.transaction.version.initial"),
    },
    Difference {
        subject: "tests of upgrades",
        gregor: "can behave like an older build",
        kafka: "needs the older build",
        treatment: Keeps(crate::VERSION_LIMIT),
    },
    Difference {
        subject: "metrics",
        gregor: "serves them over HTTP",
        kafka: "serves them over JMX",
        treatment: Keeps("gregor.http.listener"),
    },
    Difference {
        subject: "the server log",
        gregor: "writes text or JSON",
        kafka: "uses Log4j",
        treatment: Keeps("gregor.log.format"),
    },
];

/// Returns the server properties of [`Defaults::Kafka`].
pub(crate) fn kafka_properties() -> impl Iterator<Item = (&'static str, &'static str)> {
    let of_row = |row: &Difference| if let Sets(properties) = row.treatment { properties } else { &[] };
    ALL.iter().flat_map(of_row).copied()
}

impl Scenario {
    /// Returns a sentence for each difference that `defaults = "kafka"` does not model, and that concerns a run with
    /// these kinds of faults and these outcomes.
    pub fn caveats<'a>(&self, faults: impl Iterator<Item = &'a String>, outcomes: &Outcomes) -> Vec<String> {
        let mut words: SortedSet<String> = self.cluster.property_names();
        words.extend(faults.cloned());
        words.extend(self.topics.iter().flat_map(|topic| topic.configs().into_keys()));
        let kinds = self.workloads.iter().filter_map(|workload| toml::Value::try_from(workload.kind).ok());
        words.extend(kinds.filter_map(|kind| kind.as_str().map(str::to_owned)));
        for workload in self.workloads.iter().filter(|workload| workload.record_bytes.is_some()) {
            words.extend(workload.properties.keys().cloned().chain(["record_bytes".to_owned()]));
        }
        let acks = self.workloads.iter().filter_map(|workload| workload.properties.get("acks"));
        words.extend(acks.map(|acks| format!("acks={acks}")));
        let harms = OutcomeName::ALL.into_iter().filter(|name| outcomes.get(*name) > Some(0));
        words.extend(harms.map(|name| name.key().to_owned()));
        let is_met = |list: &&[&str]| list.iter().any(|word| words.contains(*word));
        let concerns = |row: &&Difference| matches!(row.treatment, NotModelled(lists) if lists.iter().all(is_met));
        let sentence = |Difference { subject, gregor, kafka, .. }: &Difference| {
            format!("Kafka's handling of {subject} is not modelled: gregor {gregor}; Kafka {kafka}.")
        };
        ALL.iter().filter(|_| self.cluster.defaults == Defaults::Kafka).filter(concerns).map(sentence).collect()
    }
}

const INTRODUCTION: &str = "\
# Differences from Kafka in a scenario

A [scenario](scenarios.md) runs gregor's brokers, which handle some situations differently from Apache Kafka on purpose.
`defaults = \"kafka\"`, the default of a scenario file, selects Kafka's behaviour where gregor has it. Where it does not, a
run that the difference concerns says so beside its result, and has it in `caveats` with `-o json`.

[Scenarios on Apache Kafka](kafka-comparison.md) compares predictions with measurements, and
[Compatibility](interop.md#responses-compared-with-kafkas) has the differences between single responses. `make bless`
generates this page.

| Situation | gregor | Kafka | `defaults = \"kafka\"` |
|---|---|---|---|
";

/// Returns the page of the differences, in Markdown.
pub fn page() -> String {
    let row = |Difference { subject, gregor, kafka, treatment }: &Difference| {
        let treatment = match treatment {
            Sets(all) => {
                format!("Sets {}.", Vec::from_iter(all.iter().map(|(key, to)| format!("`{key}={to}`"))).join(", "))
            }
            Keeps(key) => format!("Keeps the default of `{key}`, with which a run does not differ."),
            NotModelled(lists) => {
                let lists = Vec::from_iter(lists.iter().map(|words| format!("`{}`", words.join("` or `"))));
                format!("**Not modelled.** A run says so if it has {}.", lists.join(", and also "))
            }
        };
        format!("| {}{} | {gregor} | {kafka} | {treatment} |\n", subject[..1].to_uppercase(), &subject[1..])
    };
    INTRODUCTION.to_owned() + &ALL.iter().map(row).collect::<String>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema;
    use metadata::config::keys::{self, ConfigScope};

    #[test]
    fn table_has_every_key_of_gregor_and_every_default_that_differs() {
        let set = Vec::from_iter(kafka_properties());
        for key in keys::all(ConfigScope::Broker) {
            let is_kept = ALL.iter().any(|row| matches!(row.treatment, Keeps(name) if name == key.name));
            let value = set.iter().find(|(name, _)| *name == key.name).map(|(_, value)| *value);
            assert!(!key.name.starts_with("gregor.") || is_kept || value.is_some(), "add {} to the table", key.name);
            assert!(key.kafka_default().is_none() || key.kafka_default() == value, "{} is {value:?}", key.name);
        }
    }

    #[test]
    fn table_names_only_words_that_a_scenario_can_have() {
        let lists = ALL.iter().flat_map(|row| if let NotModelled(lists) = row.treatment { lists } else { &[] });
        let reference = schema::reference();
        for word in lists.copied().flatten() {
            let is_known = FaultKind::from_name(word).is_some()
                || *word == WEAK_ACKS
                || [ConfigScope::Broker, ConfigScope::Topic].into_iter().any(|scope| keys::find(scope, word).is_some())
                || [format!("`{word}`"), format!("`\"{word}\"`")].iter().any(|quoted| reference.contains(quoted));
            assert!(is_known, "{word}");
        }
    }

    #[test]
    fn run_has_caveat_only_with_kafka_defaults_and_a_word_of_each_list() {
        let caveats = |cluster: &str, fault: &str, lost| {
            let text = format!("title = 't'\nduration = '1s'\ntopic = [{{ name = 'a' }}]\n{cluster}");
            let outcomes = Outcomes { lost: Some(lost), ..Outcomes::default() };
            Scenario::parse(&text).unwrap().caveats([fault.to_owned()].iter(), &outcomes).len()
        };
        assert_eq!([caveats("", "bit-flip", 0), caveats("", "disk-full", 1)], [1, 1]);
        assert_eq!([caveats("", "kill", 1), caveats("", "power-loss", 0)], [0, 0]);
        let acks =
            |acks| format!("workload = [{{ kind = 'produce', topic = 'a', properties = {{ acks = '{acks}' }} }}]");
        assert_eq!(["1", "all"].map(|value| caveats(&acks(value), "restart", 0)), [1, 0]);
        let share = "workload = [{ kind = 'produce', topic = 'a' }, { kind = 'share', topic = 'a' }]";
        assert_eq!(["kill", "client-kill"].map(|fault| caveats(share, fault, 0)), [1, 0]);
        assert_eq!(caveats("cluster.defaults = 'gregor'", "bit-flip", 0), 0);
    }
}
