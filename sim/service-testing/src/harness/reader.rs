//! Observes what a service has done: reads its output topics, and runs the user's commands.

use super::{Problem, Shared};
use crate::{
    gateway::{Exit, HostCommand, ToolResult},
    input,
    journal::Journal,
    made_ids::{attribute_outputs, values},
    oracle::{Observation, Output, contents::fields_of},
};
use client::{Cluster, Consumer, ConsumerOptions, ConsumerRecord, IsolationLevel, PartitionIndex, PartitionName};
use collections::SortedSet;
use runtime::time;
use scenario::{DeliverySemantics, EFFECTS, ServiceWorkload};
use serde_json::json;
use std::time::Duration;

/// How long `setup`, `effects`, `pending` or `check` may run.
const TOOL_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a read of the output may make no progress.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const FETCH_WAIT: Duration = Duration::from_millis(5);

/// Returns the input for which a broker has written a dead letter. By default that has only headers (KIP-1191).
fn source_of_dead_letter(journal: &Journal, record: &ConsumerRecord) -> Option<String> {
    let (_, tp, offset) = history::clients::dead_letter_origin(record)?;
    journal.partitions.get(&tp)?.acquired.get(&offset.0).cloned()
}

impl Shared {
    /// Runs the command of the key `name`, and returns its standard output. The error says how it has failed, and has
    /// what it has printed.
    pub(super) async fn run_tool(
        &self,
        name: &str,
        command: &[String],
        stdin: String,
    ) -> Result<String, (String, String)> {
        let _turn = self.tool.lock().await;
        self.command(HostCommand::Run { command: command.to_vec(), stdin });
        let Ok(result) = time::timeout(TOOL_TIMEOUT, self.until(|state| state.tool_result.take())).await else {
            self.update(|state| {
                state.give_up(format!("its {name} command ran for {} s: let it exit", TOOL_TIMEOUT.as_secs()))
            });
            return std::future::pending().await;
        };
        let ToolResult { exit, stdout, stderr } = result;
        if exit == Exit::Code(0) { Ok(stdout) } else { Err((format!("its {name} command {exit}"), stdout + &stderr)) }
    }

    /// Returns why the state outside Kafka would hide a loss, before the service has started. A command may fail as
    /// long as there is no state.
    pub(super) async fn why_state_is_stale(&self) -> Option<String> {
        let ServiceWorkload { effects, check, dead_letter, setup, .. } = &self.service;
        let reset = match setup.is_empty() {
            true => "reset its state with --setup, or keep that in $GREGOR_RUN_DIR",
            false => "let --setup reset its state",
        };
        if !effects.is_empty() {
            let lines = self.run_tool("effects", effects, String::new()).await.ok()?;
            let id = lines.lines().find_map(|line| self.effect(line).ids.into_iter().next())?;
            return Some(format!("--effects prints {id} before the service has started: {reset}"));
        }
        if self.service.destinations().iter().all(|topic| dead_letter.contains(topic))
            && self.service.delivers != DeliverySemantics::AtMostOnce
        {
            self.run_tool("check", check, self.input_as_json()).await.ok()?;
            return Some(format!(
                "--check passes before the service has started, so it could show no loss: let it fail while an input is \
                 unprocessed, and {reset}"
            ));
        }
        None
    }

    /// Reads everything from the beginning, because a fault may have removed what an earlier read has seen.
    pub(super) async fn observe(&self, cluster: &Cluster) -> Observation {
        let mut observation = Observation::default();
        // This comes first, so that a row which is sent meanwhile is in the list or among the outputs.
        if !self.service.pending.is_empty() {
            match self.run_tool("pending", &self.service.pending, String::new()).await {
                Ok(lines) => self.add_pending(&lines, &mut observation),
                Err(failure) => observation.tool_failure = Some(failure),
            }
        }
        observation.is_partial = Box::pin(self.read_topics(cluster, &mut observation)).await != Some(true);
        if let Some(why) = observation.undecodable.take() {
            self.update(|state| state.give_up(why));
            return std::future::pending().await;
        }
        observation.outputs.extend_from_slice(&self.state.lock().webhook_outputs);
        if !self.service.effects.is_empty() {
            match self.run_tool("effects", &self.service.effects, String::new()).await {
                Ok(lines) => observation.outputs.extend(self.effects(&lines)),
                Err(failure) => {
                    observation.tool_failure = Some(failure);
                    observation.are_effects_unknown = true;
                }
            }
        }
        if let Err(why) = self.follow_made_ids(&mut observation.outputs) {
            self.update(|state| state.unavailable = Some(Problem::stated(why)));
            return std::future::pending().await;
        }
        if !self.service.check.is_empty() && observation.tool_failure.is_none() {
            let stdin = self.input_as_json();
            observation.tool_failure = self.run_tool("check", &self.service.check, stdin).await.err();
        }
        observation
    }

    fn add_pending(&self, lines: &str, observation: &mut Observation) {
        let mut pending = SortedSet::new();
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let Output { mut ids, values, .. } = self.effect(line);
            ids.extend(self.state.lock().journal.made_ids.inputs_in(&values, ""));
            if ids.is_empty() {
                observation.unknown_pending.get_or_insert_with(|| line.to_owned());
            }
            pending.extend(ids);
        }
        observation.pending = Some(pending);
    }

    /// Finds the inputs of the outputs that have only the service's ids. The error says why that is impossible.
    fn follow_made_ids(&self, outputs: &mut [Output]) -> Result<(), String> {
        let journal = &self.state.lock().journal;
        let unacknowledged = Vec::from_iter(journal.submissions.keys().filter(|id| journal.is_unacknowledged(id)));
        attribute_outputs(&journal.made_ids, &self.service, &unacknowledged, outputs)
    }

    fn add_output(&self, record: &ConsumerRecord, observation: &mut Observation) {
        let ConsumerRecord { topic, partition, offset, key, value, headers, .. } = record;
        let journal = &self.state.lock().journal;
        let contents = journal.schemas.read(key.as_deref(), value.as_deref(), headers);
        if let Some(failure) = &contents.failure {
            if !contents.is_damaged {
                observation.has_opaque_output = true;
            } else {
                observation.undecodable.get_or_insert_with(|| format!(
                    "its output at offset {offset} of {topic}-{partition} has {failure}: check its serializer, and let \
                     that use $SCHEMA_REGISTRY_URL"
                ));
            }
        }
        let ids = source_of_dead_letter(journal, record)
            .map_or_else(|| journal.ids_in(&contents, value.as_deref()), |id| vec![id]);

        let decoded = contents.value.as_deref().map(str::as_bytes).or(value.as_deref());
        let mut fields =
            fields_of(&[("key", key.as_deref().unwrap_or_default()), ("value", decoded.unwrap_or_default())]);
        for header in headers {
            fields.insert(
                format!("header {}", header.key),
                input::name_of_value(header.value.as_deref().unwrap_or_default()),
            );
        }
        let values = if ids.is_empty() { values::of_record(key.as_deref(), decoded, headers) } else { Vec::new() };
        observation.outputs.push(Output { topic: topic.to_string(), partition: partition.0, ids, fields, values });
    }

    fn effects(&self, lines: &str) -> Vec<Output> {
        let mut effects: Vec<Output> = lines.lines().map(|line| self.effect(line)).collect();
        // A single number for the whole input is a count or a sum, although an id may equal it.
        if let [only] = &mut effects[..]
            && self.service.expected.is_none()
        {
            only.values.retain(|value| !value.is_number());
        }
        effects
    }

    fn effect(&self, line: &str) -> Output {
        let mut ids = SortedSet::new();
        let journal = &self.state.lock().journal;
        input::scan(line.as_bytes(), &mut ids);
        ids.retain(|id| journal.ids.contains(id) || journal.aborted.contains(id));
        Output {
            topic: EFFECTS.into(),
            partition: 0,
            values: if ids.is_empty() { values::of_message(line.as_bytes()) } else { Vec::new() },
            ids: ids.into_iter().collect(),
            fields: fields_of(&[("line", line.as_bytes())]),
        }
    }

    fn input_as_json(&self) -> String {
        let state = self.state.lock();
        let journal = &state.journal;
        let line = |input::InputRecord { id, topic, partition, key, value, .. }| {
            let offset = journal.written.get(&id).map(|written| written.offset);
            json!({
                "id": id, "topic": topic, "partition": partition, "offset": offset, "key": key, "value": value,
                "acknowledged": !journal.is_unacknowledged(&id),
            })
        };
        state.input.iter().cloned().map(|record| format!("{}\n", line(record))).collect()
    }

    /// Adds the committed records of the output topics. Returns whether no transaction is open in them, or `None` if
    /// they cannot be read to their ends.
    async fn read_topics(&self, cluster: &Cluster, observation: &mut Observation) -> Option<bool> {
        let mut partitions = Vec::new();
        for name in &self.service.output {
            let count = cluster.topic(name, READ_TIMEOUT).await.ok()?.partitions.len() as i32;
            partitions.extend((0..count).map(|index| PartitionName::new(name, PartitionIndex(index))));
        }
        let consumer = |isolation_level| {
            let options = ConsumerOptions { isolation_level, fetch_max_wait: FETCH_WAIT, ..ConsumerOptions::default() };
            Consumer::new(cluster.clone(), ConsumerOptions { request_timeout: READ_TIMEOUT / 2, ..options })
        };
        let committed = consumer(IsolationLevel::ReadCommitted);
        let uncommitted = consumer(IsolationLevel::ReadUncommitted);
        let ends = committed.end_offsets(&partitions, READ_TIMEOUT).await.ok()?;
        committed.assign(partitions.iter().cloned());
        let is_unread =
            |tp: &PartitionName| committed.position(tp).map(|position| position.offset) < ends.get(tp).copied();
        let mut deadline = time::now() + READ_TIMEOUT;
        while partitions.iter().any(is_unread) {
            for record in committed.poll(FETCH_WAIT).await.ok()? {
                self.add_output(&record, observation);
                deadline = time::now() + READ_TIMEOUT;
            }
            if time::now() > deadline {
                return None;
            }
        }
        let high_watermarks = uncommitted.end_offsets(&partitions, READ_TIMEOUT).await.ok()?;
        // Records without ids, such as metrics, may arrive at any time.
        let stable = committed.end_offsets(&partitions, READ_TIMEOUT).await.ok()?;
        Some(high_watermarks.iter().all(|(tp, end)| stable.get(tp) >= Some(end)))
    }
}
