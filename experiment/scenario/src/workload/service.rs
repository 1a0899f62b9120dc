//! Pure. The workload of kind `service`: a user's own program, which runs as real processes.

mod http;
mod outputs;

pub use http::{InputUrl, WEBHOOK};
pub use outputs::{DistinctOutputs, EFFECTS, OutputCounts};

use super::{DeliverySemantics, InputValues, WorkloadKind, with_defaults};
use crate::{
    DatabaseAddress, InvalidValue, PropertyMap, Scenario, TimeSpan, error::unknown, is_default, is_one, one,
    time_span::LONGEST,
};
use collections::SortedMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const INSTANCES_MAX: i32 = 8;
/// With the largest input, this many rounds leave the ids their six digits.
const ROUNDS_MAX: u32 = 50;

/// A user's own program. Most options of `gregor sim service` set the field with their name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct ServiceWorkload {
    /// The topic that the service reads. Without one, the keys for its input belong in this workload.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub topic: String,
    /// The number of the service's instances. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// For a service without a `topic`: the number of inputs. The default is 24, or the number of samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// How often the service gets its input in one run, each time with new ids and with the steps of that `round`. Each
    /// round is judged before the next. Times, counts of messages and the numbers of inputs in a step start again in
    /// each. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rounds: Option<u32>,
    /// What the service promises.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delivers: DeliverySemantics,
    /// For a service without a `topic`: the values of its input.
    #[serde(flatten)]
    pub input: InputValues,
    /// The service's program and its arguments, run in the working directory. It gets `KAFKA_BOOTSTRAP_SERVERS`,
    /// `SCHEMA_REGISTRY_URL`, `GREGOR_INSTANCE`, `GREGOR_RUN_DIR` and a free `PORT`, and without a `topic` the file
    /// `GREGOR_INPUT` with one value in each line. `{bootstrap}`, `{broker}`, `{broker_port}`, `{registry}`,
    /// `{instance}`, `{port}` and `{input}` expand in arguments, and `{env:NAME}` to that environment variable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// For a service without a `topic`: the URL to which each input is sent, such as
    /// `"http://localhost:{port}/orders"`. A method may precede it; the default is POST. `{port}` is a free port, which
    /// the service gets as `PORT`, or as `{port}` in an argument. An input that gets a 2xx status must reach the
    /// output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input_url: Option<String>,
    /// Whether gregor serves a webhook, at `WEBHOOK_URL` or `{webhook}` in an argument. Its calls are outputs, and have
    /// the name `"(webhook)"` in `expected`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub webhook: bool,
    /// The webhook's port on `localhost`, for a service that calls a fixed address. Such runs never overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook_port: Option<u16>,
    /// The body of the webhook's successful responses. The default is `"{}"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook_response: Option<String>,
    /// The topics that the service writes. Their committed records are searched for the ids of the input.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
    /// Those of the `output` topics that get the records which the service cannot process. They may stay empty, and a
    /// record in one makes up for a missing output.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dead_letter: Vec<String>,
    /// Sets of `output` topics that count as one, because an output may go to any of them: `[["approved",
    /// "declined"]]`. In `expected`, such a set has the name `"approved,declined"`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub any_of: Vec<Vec<String>>,
    /// Whether the service drops some inputs on purpose. Otherwise each input must have an output in a run without
    /// faults, unless `expected` says that it has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub filters: bool,
    /// Whether the service promises that the outputs of one key are in the order of its inputs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ordered: bool,
    /// Whether the service promises no duplicate of an input that it has received only once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_retry_duplicates: bool,
    /// Whether the group members and transactions of a killed or paused instance last until their timeouts. By default
    /// gregor ends them at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waits_for_timeouts: bool,
    /// A port on `localhost` that also leads to the brokers, for a service whose bootstrap address is fixed. Such runs
    /// never overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Whether the service connects with TLS. The CA's certificate is in the PEM file `GREGOR_CA_FILE`, or `{ca}` in an
    /// argument.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: bool,
    /// Whether the service may log in with SASL. PLAIN and OAUTHBEARER accept any credentials.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sasl: bool,
    /// The SCRAM users as which the service may log in, each as `"NAME:PASSWORD"`. They imply `sasl`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// How long the service may take to start and to fetch its input. The default is 30 s, or `settles_within` if that
    /// is longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_timeout: Option<TimeSpan>,
    /// Whether the service's groups already have offsets, at the start of the input, as after an earlier deployment. A
    /// group that only a restarted process names has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub committed_offsets: bool,
    /// The configs of the service's share groups, such as `share.delivery.count.limit` or
    /// `errors.deadletterqueue.topic.name`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub group_properties: PropertyMap,
    /// The servers whose connections get faults, each as `HOST:PORT` or as a URL. In the service's command,
    /// `{database}` is the first with the address of gregor's proxy, and `{database2}` the second. With `PORT=` before
    /// an address, the proxy listens on that port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<String>,
    /// Whether each run gets its own copy of each PostgreSQL database in `databases`, which `psql` makes. `{database}`
    /// then leads to the copy, and `{database_name}` is its name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copy_database: bool,
    /// A command that gives the service one input, such as a row in its outbox. It gets the value on standard input and
    /// the id as `{id}`, and must exit with 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub input_command: Vec<String>,
    /// A command that resets the service's external state before each run. Such runs overlap only if it or a database's
    /// address has `{run}`, a number that no other run has at the same time, or with `copy_database`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub setup: Vec<String>,
    /// A command that prints one line for each side effect of the service. The lines are judged like output records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<String>,
    /// A command that prints one line for each input that still waits in the service's own store, such as an outbox. Such
    /// an input is pending, and any other missing output is lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<String>,
    /// A command that must exit with 0 once the service has finished. It reads the committed input as JSON lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub check: Vec<String>,
    /// How many outputs each input has, by topic or for `"(effects)"`: `{ invoices = 1 }`, or a table with a number for
    /// each id. By default a run without faults measures this first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<crate::schema::Table<OutputCounts>>")]
    pub expected: Option<SortedMap<String, OutputCounts>>,
    /// How the outputs of one input differ, under the names of `expected`. Two runs without faults measure this.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(with = "crate::schema::Table<DistinctOutputs>")]
    #[schemars(extend("x-internal" = true))]
    pub distinct: SortedMap<String, DistinctOutputs>,
}

impl ServiceWorkload {
    /// Returns one instance with the default behaviour.
    pub fn new(topic: &str) -> Self {
        with_defaults(topic)
    }

    /// Returns the number of inputs that this workload describes, which is 0 if the service reads a topic.
    pub fn input_records(&self) -> u64 {
        if self.topic.is_empty() { self.input.count(self.records) } else { 0 }
    }

    /// Returns whether a service gets its input one record at a time, and each is acknowledged or not.
    pub fn takes_submissions(&self) -> bool {
        self.input_url.is_some() || !self.input_command.is_empty()
    }

    /// Returns whether a service gets its whole input as a file at each start.
    pub fn reads_file(&self) -> bool {
        self.topic.is_empty() && !self.takes_submissions()
    }

    /// Returns the name and the password of each of a service's SCRAM users.
    pub fn scram_users(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.users.iter().filter_map(|user| user.split_once(':'));
        all.filter(|(name, password)| !name.is_empty() && !password.is_empty())
    }

    /// Checks the keys that say how a service starts and connects.
    fn check_start(&self) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        if self.port == Some(0) {
            return fail("port", "write the port of the service's bootstrap address, such as 9092");
        }
        if self.scram_users().collect::<SortedMap<_, _>>().len() < self.users.len() {
            return fail("users", "write each user once, as NAME:PASSWORD");
        }
        let mut words = [&self.command, &self.setup, &self.effects, &self.pending, &self.check].into_iter().flatten();
        if !self.tls && words.any(|word| word.contains("{ca}")) {
            return fail("command", "only TLS has a file for {ca}: write --tls, or tls = true in a scenario");
        }
        if self.start_timeout.is_some_and(|timeout| timeout.0.is_zero() || timeout.0 > LONGEST) {
            return fail("start_timeout", "the start timeout must be above 0 and at most 24h: write a time such as 2m");
        }
        if let Some(name) = self.group_dead_letter_topic().filter(|name| !self.dead_letter.iter().any(|it| it == name))
        {
            let advice = format!("write --dead-letter-topic {name}, or add it to 'dead_letter' in a scenario");
            return Err(InvalidValue::at(&["group_properties"], format!("the dead letters must be read: {advice}")));
        }
        if self.committed_offsets && self.topic.is_empty() {
            return fail("committed_offsets", "a service without an input topic has no committed offsets: remove it");
        }
        Ok(())
    }

    fn check_databases(&self) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        if let Some(message) = self.databases.iter().find_map(|text| DatabaseAddress::parse(text).err()) {
            return fail("databases", message);
        }
        if self.databases.is_empty() && self.command.iter().any(|word| word.contains("{database}")) {
            return fail("command", "{database} needs an address: write --database, or 'databases' in a scenario");
        }
        let addresses = self.database_addresses();
        let templates: Vec<&str> = addresses.iter().filter_map(|address| self.template_of(address)).collect();
        if self.copy_database && templates.is_empty() {
            return fail(
                "copy_database",
                "only a database of PostgreSQL can be copied: give --database a URL such as postgres://localhost/shop",
            );
        }
        if templates.iter().any(|name| name.contains("{run}")) {
            return fail("copy_database", "all runs copy the same database: remove {run} from its name");
        }
        if !self.input_command.is_empty() && (!self.topic.is_empty() || self.input_url.is_some()) {
            return fail("input_command", "the service already has an input: remove that, or the input command");
        }
        Ok(())
    }

    /// Returns the addresses in [`Self::databases`] of a valid workload.
    pub fn database_addresses(&self) -> Vec<DatabaseAddress> {
        self.databases.iter().filter_map(|text| DatabaseAddress::parse(text).ok()).collect()
    }

    /// Returns the name of the database at an address, if each run gets a copy of it.
    pub fn template_of<'a>(&self, address: &'a DatabaseAddress) -> Option<&'a str> {
        address.name().filter(|_| self.copy_database && address.can_be_copied())
    }

    /// Returns the topic to which the brokers write the records that the workload's share group gives up (KIP-1191).
    pub fn group_dead_letter_topic(&self) -> Option<&str> {
        self.group_properties.get(crate::shares::DEAD_LETTER_TOPIC).map(String::as_str).filter(|name| !name.is_empty())
    }

    /// Checks the service, and how it fits the rest of the scenario.
    pub(super) fn check(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        let is_written = |topic: &String| scenario.produce_workloads().any(|producer| producer.topic == *topic);
        if self.topic.is_empty() {
            self.input.check(self.input_records())?;
        }
        if scenario.workloads.iter().filter(|workload| workload.kind() == WorkloadKind::Service).count() > 1 {
            return fail("kind", "a scenario has one service: start several programs from a script");
        }
        if scenario.cluster.secured {
            return fail("kind", "a service logs in with sasl = true: remove secured = true from [cluster]");
        }
        if self.command.first().is_none_or(String::is_empty) {
            return fail("command", "a service needs its program: write command = [\"python\", \"billing.py\"]");
        }
        if self.clients > INSTANCES_MAX {
            return fail("clients", &format!("a service has at most {INSTANCES_MAX} instances"));
        }
        if !(1..=ROUNDS_MAX).contains(&scenario.rounds()) {
            return fail("rounds", &format!("a run has 1 to {ROUNDS_MAX} rounds: write rounds = 2"));
        }
        if scenario.rounds() > 1 && self.reads_file() {
            return fail("rounds", "a service that reads a file gets its input only once: remove the key");
        }
        if self.topic.is_empty() && scenario.workloads.len() > 1 {
            return fail("kind", "name the topic that the service reads: write topic = \"NAME\"");
        }
        if !self.topic.is_empty() && !is_written(&self.topic) {
            return fail("topic", "nothing writes this topic: add a \"produce\" workload for it");
        }
        if let Some(name) = self.output.iter().find(|name| scenario.topic(name).is_none()) {
            return fail("output", &unknown("topic", name, scenario.topics.iter().map(|topic| topic.name.as_str())));
        }
        if let Some(name) = self.output.iter().find(|name| is_written(name)) {
            return fail("output", &format!("'{name}' is an input, so its records would count as outputs: remove it"));
        }
        if let Some(name) = self.output.iter().find(|name| scenario.removal_from(name).compacts) {
            return fail("output", &format!("compaction of '{name}' would look like loss: remove its cleanup.policy"));
        }
        if let Some(name) = self.dead_letter.iter().find(|name| !self.output.contains(name)) {
            return fail("dead_letter", &format!("'{name}' is not among the service's outputs: add it to 'output'"));
        }
        if self.destinations().iter().all(|name| self.dead_letter.contains(name)) && self.check.is_empty() {
            return fail(
                "kind",
                "nothing shows what the service does: write 'output', 'webhook', 'effects' or 'check'",
            );
        }
        if self.ordered && self.destinations().is_empty() {
            return fail("ordered", "a check has no order: write 'output' or 'effects', or remove 'ordered'");
        }
        self.check_start()?;
        self.check_databases()?;
        self.check_any_of()?;
        self.check_http()?;
        for (name, value) in self.group_properties.iter() {
            scenario
                .check_group_config(name, value)
                .map_err(|why| InvalidValue::at(&["group_properties", name], why))?;
        }
        self.check_expected(scenario).map_err(|message| InvalidValue::at(&["expected"], message))
    }

    fn check_expected(&self, scenario: &Scenario) -> Result<(), String> {
        let Some(expected) = &self.expected else { return Ok(()) };
        let observed = self.destinations();
        if let Some(name) = expected.keys().chain(self.distinct.keys()).find(|name| !observed.contains(*name)) {
            return Err(format!("'{name}' is not among the service's outputs: remove it"));
        }
        if let Some(name) = observed.iter().find(|name| !expected.contains_key(*name)) {
            return Err(format!("'expected' lacks \"{name}\": add it, or remove the key to measure all outputs"));
        }
        let is_known = |id: &&String| {
            let number = id.strip_prefix("gr-").filter(|digits| digits.len() == 6).and_then(|it| it.parse().ok());
            // A service without an input topic may make up records, which are named by their values.
            number.is_some_and(|number| (1..=scenario.input_count()).contains(&number)) || self.reads_file()
        };
        let listed = expected.values().filter_map(|it| if let OutputCounts::ById(all) = it { Some(all) } else { None });
        match listed.flat_map(SortedMap::keys).find(|id| !is_known(id)) {
            Some(id) => Err(format!("no input has the id '{id}': write gr-000001 to gr-{:06}", scenario.input_count())),
            None => Ok(()),
        }
    }
}
