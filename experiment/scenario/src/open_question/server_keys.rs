//! Pure. The keys of brokers, topics and groups that a run does not use, and whether that can make it too kind.
//!
//! The tests compare these tables with the definitions of Kafka in `tests/calibration/keys`. Every key there is used by a
//! run with Kafka's default, is an address or a credential, or is in a table here.

use super::{
    AVAILABILITY, OpenQuestion, SPEED,
    Situation::{
        self, Always, CleanShutdown, DiskFailure, NoEligibleReplica, NodeFailure, ShareGroup, ShiftedTimestamps,
        TransactionTimedOut,
    },
};
use Harm::{Higher, Lower, Other};
use history::outcomes::OutcomeName::{self, Acknowledged, Failed, Reprocessed, Skipped};
use std::fmt::Write;

/// The keys that change no outcome of a run. A `*` at the start or at the end stands for any text.
const INERT: &[&str] = &[
    // Addresses, ids and credentials.
    "advertised.host.name",
    "advertised.port",
    "broker.id.generation.enable",
    "config.providers*",
    "control.plane.listener.name",
    "delegation.token.*",
    "host.name",
    "password.encoder.*",
    "port",
    "reserved.broker.max.id",
    // Metrics.
    "auto.include.jmx.reporter",
    "controller.performance.*",
    "kafka.metrics.*",
    "metric.reporters",
    "metrics.*",
    "telemetry.max.bytes",
    // The layout of files, and housekeeping.
    "*.compression.codec",
    "*.purgatory.purge.interval.requests",
    "compression.lz4.level",
    "internal.metadata.*",
    "log.flush.offset.checkpoint.interval.ms",
    "log.flush.start.offset.checkpoint.interval.ms",
    "log.initial.task.delay.ms",
    "log.preallocate",
    "log.roll.jitter.*",
    "metadata.log.max.snapshot.interval.ms",
    "metadata.log.segment.*",
    "metadata.max.idle.interval.ms",
    "metadata.max.retention.*",
    "preallocate",
    "segment.jitter.ms",
    // Background work and caches. No request waits for them, and gregor expires state no later than Kafka does.
    "*.assignor.offload.enable",
    "*.cached.buffer.max.bytes",
    "background.threads",
    "group.coordinator.background.threads",
    "log.cleaner.io.max.bytes.per.second",
    "log.cleaner.threads",
    "num.replica.alter.log.dirs.threads",
    "producer.id.expiration.check.interval.ms",
    "transaction.remove.expired.transaction.cleanup.interval.ms",
    // It decides only how soon preferred leaders return.
    "leader.imbalance.per.broker.percentage",
    // Rules for what an administrator may create or set.
    "alter.config.policy.class.name",
    "create.topic.policy.class.name",
    "group.share.max.groups",
    // Features that the clients of a run do not use, and the switches of previews.
    "*.num.warmup.replicas",
    "*message.downconversion.enable",
    "eligible.leader.replicas.enable",
    "group.coordinator.new.enable",
    "group.share.enable",
    "group.streams.assignors",
    "group.streams.topology.description.plugin.class",
    "message.format.version",
    "streams.assignor.name",
    "transaction.two.phase.commit.enable",
    "unstable.*",
    // The plug-ins and the tuning of tiered storage. A tiered topic has an open question of its own.
    "remote.fetch.*",
    "remote.list.*",
    "remote.log.index.*",
    "remote.log.manager.copier.*",
    "remote.log.manager.copy.quota.*",
    "remote.log.manager.expiration.*",
    "remote.log.manager.fetch.quota.*",
    "remote.log.manager.follower.*",
    "remote.log.manager.task.retry.*",
    "remote.log.manager.thread.*",
    "remote.log.metadata.*",
    "remote.log.reader.max.*",
    "remote.log.storage.manager.*",
    // Confluent's services beside the broker, and their topics.
    "confluent.authorizer.*",
    "confluent.balancer.*",
    "confluent.cluster.link.*",
    "confluent.command.*",
    "confluent.consumer.lag.*",
    "confluent.durability.*",
    "confluent.http.*",
    "confluent.license*",
    "confluent.metadata.*",
    "confluent.metrics.*",
    "confluent.reporters.*",
    "confluent.schema.registry.*",
    "confluent.security.*",
    "confluent.ssl.*",
    "confluent.support.*",
    "confluent.telemetry.*",
    "confluent.tier.metadata.*",
];

/// The starts of the keys that Apache Kafka ignores, but that change how another product stores or places records.
const VENDORS: [&str; 6] = ["automq.", "confluent.", "diskless.", "elasticstream.", "inkless.", "redpanda."];

/// The values with which Kafka may do worse than with its default.
#[derive(Clone, Copy)]
enum Harm {
    /// A negative number leaves the choice to Kafka or the operating system, and does not count.
    Lower,
    Higher,
    Other,
}

/// Keys that a run does not model, and that concern the same runs.
struct UnmodelledKeys {
    when: Situation,
    outcomes: &'static [OutcomeName],
    /// Each name, with the values that raise an open question and Kafka's default.
    keys: &'static [(&'static str, Harm, &'static str)],
}

const UNLIMITED: &str = "9223372036854775807";

const UNMODELLED: &[UnmodelledKeys] = &[
    UnmodelledKeys {
        when: Always,
        outcomes: SPEED,
        keys: &[
            ("group.coordinator.append.linger.ms", Higher, "10"),
            ("group.coordinator.threads", Lower, "1"),
            ("num.io.threads", Lower, "8"),
            ("num.network.threads", Lower, "3"),
            ("num.replica.fetchers", Lower, "1"),
            ("queued.max.requests", Lower, "500"),
            ("replica.socket.receive.buffer.bytes", Lower, "65536"),
            ("socket.listen.backlog.size", Lower, "50"),
            ("socket.receive.buffer.bytes", Lower, "102400"),
            ("socket.send.buffer.bytes", Lower, "102400"),
        ],
    },
    UnmodelledKeys {
        when: Always,
        outcomes: AVAILABILITY,
        keys: &[
            ("client.quota.callback.class", Other, ""),
            ("quota.consumer.default", Lower, UNLIMITED),
            ("quota.producer.default", Lower, UNLIMITED),
        ],
    },
    UnmodelledKeys {
        when: NodeFailure,
        outcomes: AVAILABILITY,
        keys: &[
            ("controller.quorum.append.linger.ms", Higher, "25"),
            ("controller.quorum.election.backoff.max.ms", Higher, "1000"),
            ("controller.quorum.fetch.max.bytes", Lower, "1048576"),
            ("controller.quorum.fetch.snapshot.max.bytes", Lower, "1048576"),
            ("controller.quorum.request.timeout.ms", Other, "2000"),
            ("controller.quorum.retry.backoff.ms", Higher, "20"),
            ("controller.socket.timeout.ms", Higher, "30000"),
            ("initial.broker.registration.timeout.ms", Lower, "60000"),
            ("request.timeout.ms", Higher, "30000"),
            ("server.max.startup.time.ms", Lower, UNLIMITED),
            ("socket.connection.setup.timeout.max.ms", Higher, "30000"),
            ("socket.connection.setup.timeout.ms", Higher, "10000"),
        ],
    },
    UnmodelledKeys {
        when: NodeFailure,
        outcomes: &[Skipped, Reprocessed],
        keys: &[("offsets.commit.required.acks", Other, "-1")],
    },
    UnmodelledKeys {
        when: CleanShutdown,
        outcomes: AVAILABILITY,
        keys: &[
            ("controlled.shutdown.max.retries", Lower, "3"),
            ("controlled.shutdown.retry.backoff.ms", Lower, "5000"),
        ],
    },
    UnmodelledKeys {
        when: DiskFailure,
        outcomes: AVAILABILITY,
        keys: &[("log.dir.failure.timeout.ms", Other, "30000")],
    },
    UnmodelledKeys {
        when: NoEligibleReplica,
        outcomes: AVAILABILITY,
        keys: &[("unclean.leader.election.interval.ms", Higher, "300000")],
    },
    UnmodelledKeys {
        when: TransactionTimedOut,
        outcomes: AVAILABILITY,
        keys: &[("transaction.abort.timed.out.transaction.cleanup.interval.ms", Higher, "10000")],
    },
    UnmodelledKeys {
        when: ShiftedTimestamps,
        outcomes: &[Acknowledged, Failed],
        keys: &[
            ("log.message.timestamp.difference.max.ms", Lower, UNLIMITED),
            ("message.timestamp.difference.max.ms", Lower, UNLIMITED),
        ],
    },
    UnmodelledKeys {
        when: ShareGroup,
        outcomes: AVAILABILITY,
        keys: &[
            ("group.share.assignors", Other, "simple"),
            ("group.share.initialize.retry.interval.ms", Higher, "30000"),
            ("share.coordinator.append.linger.ms", Higher, "-1"),
            ("share.coordinator.threads", Lower, "1"),
        ],
    },
    UnmodelledKeys {
        when: ShareGroup,
        outcomes: &OutcomeName::ALL,
        keys: &[
            (
                "group.share.dlq.manager.class.name",
                Other,
                "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager",
            ),
            (
                "group.share.persister.class.name",
                Other,
                "org.apache.kafka.server.share.persister.DefaultStatePersister",
            ),
        ],
    },
];

impl Harm {
    fn applies(self, value: &str, default: &str) -> bool {
        match (self, value.parse::<i64>(), default.parse::<i64>()) {
            (Lower, Ok(value), Ok(default)) => (0..default).contains(&value),
            (Higher, Ok(value), Ok(default)) => value > default,
            _ => !value.eq_ignore_ascii_case(default),
        }
    }
}

fn is_inert(name: &str) -> bool {
    INERT.iter().any(|pattern| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(end), _) => name.ends_with(end),
        (_, Some(start)) => name.starts_with(start),
        _ => name == *pattern,
    })
}

fn is_of_vendor(name: &str) -> bool {
    VENDORS.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns whether a table has the key, which may be one of an older Kafka or of another product.
pub(crate) fn is_classified(name: &str) -> bool {
    let mut unmodelled = UNMODELLED.iter().flat_map(|group| group.keys);
    is_inert(name) || is_of_vendor(name) || unmodelled.any(|(key, ..)| *key == name)
}

/// Returns whether a server property, whatever its value, can worsen no more than the [`SPEED`] of a cluster.
pub fn can_only_slow_down(name: &str) -> bool {
    let of_speed = UNMODELLED.iter().filter(|group| group.outcomes == SPEED);
    is_inert(name) || of_speed.flat_map(|group| group.keys).any(|(key, ..)| *key == name)
}

/// Returns the question about a property that a run drops, unless Kafka does no worse with it than without.
pub(super) fn question(name: &str, value: &str) -> Option<OpenQuestion> {
    for UnmodelledKeys { when, outcomes, keys } in UNMODELLED {
        if keys.iter().any(|(key, harm, default)| *key == name && harm.applies(value, default)) {
            return Some(OpenQuestion { when: *when, ..OpenQuestion::unmodelled(name, value).about(outcomes) });
        }
    }
    if !is_of_vendor(name) || is_inert(name) || ["", "false"].contains(&value) {
        return None;
    }

    let cause = format!("{name} is not a key of Apache Kafka, which is what a run models");
    let question = OpenQuestion::new(name, cause, "remove it, or test it on a real cluster");
    // The text of an unknown key may be a credential.
    let is_harmless = value == "true" || value.parse::<i16>().is_ok();
    Some(question.with_value(if is_harmless {
        value.to_owned()
    } else {
        secrets::fingerprint(&format!("{name}={value}"))
    }))
}

/// Returns the rows of the table of keys in `docs/differences.md`.
pub fn rows() -> String {
    let mut text = String::new();
    for UnmodelledKeys { when, outcomes, keys } in UNMODELLED {
        let values = keys.iter().map(|(name, harm, default)| match harm {
            _ if ["", UNLIMITED].contains(default) => format!("`{name}`"),
            Lower => format!("`{name}` below {default}"),
            Higher => format!("`{name}` above {default}"),
            Other => format!("`{name}` other than `{default}`"),
        });
        let values = Vec::from_iter(values).join("<br>");
        let outcomes = super::list_outcomes(outcomes);
        writeln!(text, "| {values} | {} | {outcomes} |", when.describe()).expect("writing to a string does not fail");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterSpec, Defaults,
        properties::{KeyUse, PropertyOwner},
        version::ZOOKEEPER_SESSION,
    };
    use metadata::config::keys::{self, ConfigScope};

    const RELEASES: [(&str, &str); 3] = [
        ("4.4", include_str!("../../../../tests/calibration/keys/kafka-4.4.0.txt")),
        ("3.9", include_str!("../../../../tests/calibration/keys/kafka-3.9.1.txt")),
        ("2.8", include_str!("../../../../tests/calibration/keys/kafka-2.8.2.txt")),
    ];

    #[derive(Debug)]
    struct Definition {
        release: &'static str,
        scope: ConfigScope,
        name: &'static str,
        default: &'static str,
        key_use: KeyUse,
    }

    fn definitions() -> Vec<Definition> {
        let mut all = Vec::new();
        for (release, text) in RELEASES {
            for (scope, key) in text.lines().map(|line| line.split_once(' ').unwrap()) {
                let (scope, owner) = match scope {
                    "broker" => (ConfigScope::Broker, PropertyOwner::Server),
                    "topic" => (ConfigScope::Topic, PropertyOwner::Topic),
                    "group" => (ConfigScope::Group, PropertyOwner::Group),
                    _ => continue,
                };
                let (name, default) = key.split_once('=').unwrap_or((key, ""));
                all.push(Definition { release, scope, name, default, key_use: owner.classify(name) });
            }
        }
        all
    }

    #[test]
    fn every_key_of_kafka_has_exactly_one_class() {
        let mut wrong = definitions();
        wrong.retain(|key| matches!(key.key_use, KeyUse::Used | KeyUse::Replaced) == is_classified(key.name));
        assert!(wrong.is_empty(), "{wrong:?}");
    }

    #[test]
    fn table_has_defaults_of_kafka_and_no_default_raises_a_question() {
        let all = definitions();
        for (name, _, default) in UNMODELLED.iter().flat_map(|group| group.keys) {
            assert!(all.iter().any(|key| key.name == *name && key.default == *default), "{name}={default}");
        }
        for key in all {
            assert_eq!(question(key.name, key.default), None, "{key:?}");
        }
    }

    #[test]
    fn run_has_default_of_its_release_for_every_key_that_it_uses() {
        let mut wrong = Vec::new();
        for key in definitions().into_iter().filter(|key| key.key_use == KeyUse::Used) {
            let kafka = Some(key.release.parse().unwrap());
            let cluster = ClusterSpec { defaults: Defaults::Kafka, kafka, ..ClusterSpec::default() };
            if key.name == ZOOKEEPER_SESSION {
                let session_ms = ClusterSpec { zookeeper: true, ..cluster }.zookeeper_session_ms();
                assert_eq!(session_ms, key.default.parse().ok(), "{key:?}");
                continue;
            }
            if cluster.ignored_by_version(key.name).is_some() {
                continue;
            }

            let server = cluster.properties_of(1);
            let server_key = match key.scope {
                ConfigScope::Topic => keys::synonyms(key.name).first().map_or("", |synonym| synonym.name),
                _ => key.name,
            };
            let own = server.get(server_key).map(String::as_str).or(keys::find(key.scope, key.name).unwrap().default);

            // A scenario for 3.9 cannot have these kinds of group.
            let is_preview = key.release == "3.9"
                && ["group.share.", "group.consumer."].iter().any(|start| key.name.starts_with(start));
            // It only limits what a scenario may set.
            let is_bound = key.name == "group.share.min.record.lock.duration.ms";
            if own.unwrap_or_default() != key.default && !is_preview && !is_bound {
                wrong.push(format!("{key:?} is {own:?}"));
            }
        }
        assert_eq!(wrong, [""; 0]);
    }
}
