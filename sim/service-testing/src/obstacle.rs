//! Pure. What keeps a service from working with the cluster as it is set up, and the option that removes it.
//!
//! A client hides most of these behind retries, so they would otherwise show only as a timeout. One that no service can
//! get past ends the run at once. The others explain a run that ends badly.

use crate::journal::Journal;
use collections::SortedSet;
use protocol::{
    api::{self, ApiKey, Plane},
    error_code::ErrorCode,
    tree::Struct,
    wording::capitalized,
};
use scenario::Scenario;
use serde::{Deserialize, Serialize};
use sim::{
    external::{Diagnosis, ParagraphKind, ServiceWarning, UNUSABLE, WarningKind},
    run::ServiceResult,
};
use std::fmt;

/// Kafka's default port. Setups with containers use 19092, 29092 and so on.
const KAFKA_PORT: u16 = 9_092;
/// A service cannot do without the APIs that carry its records and its offsets.
const ESSENTIAL: [ApiKey; 7] = [
    api::PRODUCE,
    api::FETCH,
    api::LIST_OFFSETS,
    api::OFFSET_COMMIT,
    api::OFFSET_FETCH,
    api::SHARE_FETCH,
    api::SHARE_ACKNOWLEDGE,
];
/// How many obstacles are kept. A service may ask for ever new topics.
const OBSTACLES_MAX: usize = 100;
const NOT_CONNECTED: &str =
    "give it $KAFKA_BOOTSTRAP_SERVERS or {bootstrap} in an argument, or write --port for a fixed address";

/// Something that a service has tried in vain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Obstacle {
    /// It has printed that this port of `localhost` refuses its connections.
    FixedPort(u16),
    TlsNotEnabled,
    TlsFromTool,
    TlsNotUsed,
    /// With the error of the handshake.
    TlsFailed(String),
    /// It has closed a connection during the TLS handshake, as a probe of the port does too.
    TlsAbandoned,
    /// With the mechanism.
    SaslNotEnabled(String),
    UnknownMechanism(String),
    /// With the user and the reason.
    LoginFailed(Option<String>, String),
    Refused {
        api: i16,
        version: i16,
    },
    /// With the length that a frame declares.
    BadFrame(i32),
    UnknownTopic(String),
}

impl Obstacle {
    /// Returns what a frame's impossible length means.
    pub fn of_frame_length(declared: i32) -> Self {
        // A TLS record starts with its type, 22 for a handshake, and the major version 3 (RFC 8446, section 5.1).
        if declared.to_be_bytes().starts_with(&[22, 3]) { Self::TlsNotEnabled } else { Self::BadFrame(declared) }
    }

    /// Finds a client's complaint that nothing listens on Kafka's usual port of this host.
    pub fn in_output(output: &str) -> Option<Self> {
        let complaints = output.lines().filter(|line| {
            let line = line.to_lowercase();
            line.contains("refused") || line.contains("could not be established")
        });
        let rests = complaints
            .flat_map(|line| ["localhost:", "127.0.0.1:", "::1]:", "::1:"].map(|host| line.split(host).skip(1)))
            .flatten();
        let mut ports = rests.filter_map(|rest| rest.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok());
        ports.find(|port: &u16| port % 10_000 == KAFKA_PORT).map(Self::FixedPort)
    }

    /// Returns whether no service works in spite of it. A client may probe for other APIs, or wait for a topic.
    fn is_decisive(&self) -> bool {
        match self {
            Self::Refused { api, .. } => ESSENTIAL.contains(&ApiKey(*api)),
            Self::TlsAbandoned | Self::BadFrame(_) | Self::UnknownTopic(_) => false,
            Self::FixedPort(_) | Self::TlsNotEnabled | Self::TlsFromTool | Self::TlsNotUsed | Self::TlsFailed(_) => {
                true
            }
            Self::SaslNotEnabled(_) | Self::UnknownMechanism(_) | Self::LoginFailed(..) => true,
        }
    }
}

/// A clause that starts with `it` or `its`, which is the service.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const TRUST: &str = "let it trust the PEM file $GREGOR_CA_FILE, which is {ca} in an argument";
        match self {
            Self::FixedPort(port) => write!(f, "it tries to connect to localhost:{port}: write --port {port}"),
            Self::TlsNotEnabled => write!(f, "it connects with TLS: write --tls"),
            Self::TlsFromTool => write!(f, "it has a command that connects with TLS: only the service itself may"),
            Self::TlsNotUsed => write!(f, "it connects without TLS: remove --tls"),
            Self::TlsFailed(error) => write!(f, "its TLS handshake failed ({error}): {TRUST}"),
            Self::TlsAbandoned => write!(f, "it closed a connection during the TLS handshake: {TRUST}"),
            Self::SaslNotEnabled(name) if name.starts_with("SCRAM") => {
                write!(f, "it logs in with SASL {name}: write --scram-user NAME:PASSWORD")
            }
            Self::SaslNotEnabled(name) => write!(f, "it logs in with SASL {name}: write --allow-sasl"),
            Self::UnknownMechanism(name) => {
                write!(
                    f,
                    "it logs in with SASL {name}: let it use PLAIN or OAUTHBEARER (--allow-sasl), or SCRAM (--scram-user)"
                )
            }
            Self::LoginFailed(Some(user), reason) => {
                write!(f, "its SCRAM login failed ({reason}): write --scram-user {user}:PASSWORD, with its password")
            }
            Self::LoginFailed(None, reason) => write!(f, "its login failed ({reason}): check its SASL settings"),
            Self::Refused { api, version } => match api::find(ApiKey(*api)).filter(|api| api.is_on(Plane::Client)) {
                Some(api::Api { name, min, max, .. }) => write!(
                    f,
                    "it sent {name} version {version}, but the cluster serves versions {min} to {max}: update its \
                     client, or the Kafka version that it is set to"
                ),
                None => write!(f, "it sent a request with the API key {api}, which the cluster does not serve"),
            },
            Self::BadFrame(bytes) => {
                write!(f, "it sent something other than a Kafka request, or one that is too large ({bytes} bytes)")
            }
            Self::UnknownTopic(name) => write!(
                f,
                "it asked for the topic '{name}', which does not exist: write --output-topic {name}, or --input-topic \
                 if it only reads it, or --topic if it does both"
            ),
        }
    }
}

/// The obstacles of one run.
#[derive(Default)]
pub struct Obstacles {
    met: SortedSet<Obstacle>,
    /// Whether any process of the service has connected.
    pub has_connected: bool,
}

impl Obstacles {
    /// Records an obstacle. Returns whether it is now certain that the service cannot be tested.
    pub fn meet(&mut self, obstacle: &Obstacle, journal: &Journal) -> bool {
        // A fault may end a process during a handshake.
        if self.met.len() < OBSTACLES_MAX && !(*obstacle == Obstacle::TlsAbandoned && journal.has_had_fault()) {
            self.met.insert(obstacle.clone());
        }
        obstacle.is_decisive() && !journal.has_had_fault()
    }

    /// Takes a broker's Metadata response. A topic is no obstacle once the service or the broker has created it.
    pub fn read_metadata(&mut self, response: &Struct, scenario: &Scenario, journal: &Journal) {
        for topic in response.structs("topics").filter(|topic| scenario.topic(topic.text("name")).is_none()) {
            let obstacle = Obstacle::UnknownTopic(topic.text("name").to_owned());
            match ErrorCode::from_wire(topic.number("error_code") as i16) {
                ErrorCode::UnknownTopicOrPartition => {
                    self.meet(&obstacle, journal);
                }
                _ => {
                    self.met.remove(&obstacle);
                }
            }
        }
    }

    /// Adds the first obstacle to the result of a service that cannot be tested or has not finished, and warns of
    /// outputs that are not judged. `reported` is the obstacle that the failure already describes.
    pub fn explain(
        &self,
        mut result: ServiceResult,
        reported: Option<&Obstacle>,
        scenario: &Scenario,
        journal: &Journal,
    ) -> ServiceResult {
        result.summary.warnings.extend(unjudged_topics(scenario, journal).into_iter().map(|name| {
            let text = format!("the service wrote ids to '{name}', which is not judged: write --output-topic {name}");
            ServiceWarning { kind: WarningKind::UnjudgedTopic(name), text }
        }));
        let is_stuck = |name: &str| [UNUSABLE, crate::search::STALLED].contains(&name);
        let failure = result.failure.as_mut().filter(|failure| is_stuck(&failure.name));
        let Some(what) = failure.map(|failure| &mut failure.what).or(result.summary.pending.as_mut()) else {
            return result;
        };
        let is_unexplained = result.summary.diagnosis == Diagnosis::Unknown;
        match self.met.iter().min_by_key(|it| !it.is_decisive()) {
            Some(obstacle) if Some(obstacle) != reported => {
                *what += &format!("; {obstacle}");
                let causes = result.summary.explanation.iter_mut().filter(|it| it.kind == ParagraphKind::Cause);
                for cause in causes {
                    cause.lines.insert(0, format!("{}.", capitalized(&obstacle.to_string())));
                }
            }
            None if is_unexplained && !self.has_connected && journal.has_started() => {
                *what += &format!("; it never connected: if that is the cause, {NOT_CONNECTED}");
            }
            _ => return result,
        }
        if is_unexplained {
            result.summary.diagnosis = Diagnosis::Stated;
        }
        result
    }
}

/// Returns the topics outside the scenario to which the service has written ids, except those that it reads itself.
fn unjudged_topics(scenario: &Scenario, journal: &Journal) -> SortedSet<String> {
    let writes = journal.exchanges().filter(|(_, exchange)| exchange.api.key == api::PRODUCE);
    let topics: SortedSet<&str> = writes.flat_map(|(_, it)| &it.parts).map(|part| &*part.tp.topic).collect();
    let is_internal = |name: &str| name.ends_with("-changelog") || journal.relays.keys().any(|tp| *tp.topic == *name);
    topics.into_iter().filter(|name| scenario.topic(name).is_none() && !is_internal(name)).map(str::to_owned).collect()
}

impl Journal {
    fn has_started(&self) -> bool {
        self.instances.values().any(|status| status.incarnation > 0)
    }
}

/// Returns what to add to a message without advice, if the service has printed that a topic is unknown. The wire need
/// not show that: kafka-go asks for all topics, and looks for its own among them.
pub fn advice_from_output(output: &[String]) -> Option<&'static str> {
    let complains = output.iter().any(|text| text.to_lowercase().contains("unknown topic"));
    complains.then_some("; it has printed that a topic is unknown: name each with --output-topic or --input-topic")
}

/// Says what a service has failed to do within its start timeout, and what to do about that.
pub fn why_not_ready(journal: &Journal) -> (String, String) {
    const SLOW: &str = "or raise --start-timeout";
    if journal.instances.values().any(|status| status.lacks_database) {
        return ("it did not use its database".into(), format!("give it {{database}} as the address, {SLOW}"));
    }
    if journal.instances.values().any(|status| status.lacks_listener) {
        let advice = format!("write its port in --input-url, or give it $PORT or {{port}} in an argument, {SLOW}");
        return ("it did not listen".into(), advice);
    }
    let unread: Vec<String> =
        journal.partitions.iter().filter(|(_, it)| !it.is_read()).map(|(tp, _)| tp.to_string()).collect();
    match journal.instances.iter().find(|(_, status)| !status.has_connected) {
        Some(_) if journal.instances.values().all(|status| !status.has_connected) => {
            ("it did not connect".into(), format!("{NOT_CONNECTED}, or --start-timeout for a slow start"))
        }
        Some((instance, _)) => {
            (format!("instance {instance} did not connect"), format!("give each its own ports and files, {SLOW}"))
        }
        None if unread.is_empty() => ("its group did not settle".into(), "raise --start-timeout".into()),
        None if journal.partitions.iter().all(|(tp, progress)| progress.is_read() == (tp.partition.0 == 0)) => (
            format!("it read only partition 0, and not {}", unread.join(", ")),
            "if its topic has a single partition in production, write --partitions 1".into(),
        ),
        None => (
            format!("it connected, but did not read {}", unread.join(", ")),
            format!("name the topic that it reads as the input, {SLOW}"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{EntryKind, Process};
    use sim::run::RunFailure;
    use std::time::Duration;

    #[test]
    fn fixed_port_is_read_from_complaint_of_each_client_but_not_from_other_lines() {
        for (line, port) in [
            ("localhost:9092/bootstrap: Connect to ipv4#127.0.0.1:9092 failed: Connection refused", Some(9_092)),
            ("Connection to node -1 (localhost/127.0.0.1:29092) could not be established.", Some(29_092)),
            ("Connection error: connect ECONNREFUSED ::1:9092", Some(9_092)),
            ("dial tcp [::1]:19092: connect: connection refused", Some(19_092)),
            ("bootstrap.servers = [localhost:9092]", None),
            ("Connection to localhost:5432 refused", None),
        ] {
            assert_eq!(Obstacle::in_output(line), port.map(Obstacle::FixedPort), "{line}");
        }
    }

    #[test]
    fn refused_version_ends_run_only_if_essential_and_before_faults_and_else_explains_stall() {
        let mut obstacles = Obstacles::default();
        let mut journal = Journal::default();
        let refused = |key: ApiKey, version| Obstacle::Refused { api: key.0, version };
        assert!(!obstacles.meet(&refused(api::METADATA, 99), &journal));
        assert!(obstacles.meet(&refused(api::PRODUCE, 2), &journal));
        journal.add(Duration::ZERO, Process::default(), EntryKind::Fault("kill".into()));
        assert!(!obstacles.meet(&refused(api::PRODUCE, 2), &journal));
        let explained = |name: &str, reported: Option<Obstacle>| {
            let failure = Some(RunFailure { name: name.into(), what: "x".into(), ..RunFailure::default() });
            let result = ServiceResult { failure, ..ServiceResult::default() };
            obstacles.explain(result, reported.as_ref(), &Scenario::default(), &journal).failure.unwrap().what
        };
        assert!(
            explained("stalled", None)
                .starts_with("x; it sent Produce version 2, but the cluster serves versions 3 to")
        );
        assert_eq!(explained("lost", None), "x");
        assert_eq!(explained(UNUSABLE, Some(refused(api::PRODUCE, 2))), "x");
    }

    #[test]
    fn service_that_reads_only_partition_0_is_advised_of_the_number_of_partitions() {
        let tp = |index| client::PartitionName::new("in", client::PartitionIndex(index));
        let mut journal = Journal::default();
        journal.partitions.extend([0, 1].map(|index| (tp(index), Default::default())));
        journal.instance(1).has_connected = true;
        assert!(why_not_ready(&journal).1.starts_with("name the topic"));

        journal.fetch(Duration::ZERO, journal.process_of(1), &tp(0), 0);
        let (missing, advice) = why_not_ready(&journal);
        assert_eq!(missing, "it read only partition 0, and not in-1");
        assert!(advice.ends_with("write --partitions 1"));
    }

    #[test]
    fn guess_is_added_only_to_failure_of_unknown_cause() {
        let mut journal = Journal::default();
        journal.instance(1).incarnation = 1;
        let explained = |what: &str, diagnosis| {
            let failure = Some(RunFailure { name: UNUSABLE.into(), what: what.into(), ..RunFailure::default() });
            let mut result = ServiceResult { failure, ..ServiceResult::default() };
            result.summary.diagnosis = diagnosis;
            Obstacles::default().explain(result, None, &Scenario::default(), &journal).failure.unwrap().what
        };
        assert!(explained("x: y", Diagnosis::Unknown).starts_with("x: y; it never connected"));
        assert_eq!(explained("x", Diagnosis::Stated), "x");
    }
}
