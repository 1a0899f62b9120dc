//! The actions on a topic: create, configure, grow, empty and delete.

use super::{Action, ActionForm, ActionKind, ActionOutcome, TIMEOUT, admin, require_quorum};
use crate::{
    Console,
    pages::{
        format::{counted, number},
        topics::topic_url,
        widgets::field,
    },
    parameters::Parameters,
    shell,
    snapshot::{ClusterSnapshot, TopicStatus},
    traffic,
};
use administration::{changes::ChangeFailure, config_values, record_deletion::RecordDeletion};
use client::{
    ClientError, Cluster, NewTopic,
    admin::{AlterConfigOp, ConfigResource},
};
use collections::SortedMap;
use futures_util::future::BoxFuture;
use maud::html;

pub(super) static KINDS: [ActionKind; 5] = [
    ActionKind { name: "create-topic", form: create_form, parse: parse_create },
    ActionKind { name: "configure-topic", form: configure_form, parse: parse_configure },
    ActionKind { name: "grow-topic", form: grow_form, parse: parse_grow },
    ActionKind { name: "empty-topic", form: empty_form, parse: parse_empty },
    ActionKind { name: "delete-topic", form: delete_form, parse: parse_delete },
];

/// Fails with the error of a call, or else with that of its first item.
fn check<K, T>(results: Result<SortedMap<K, Result<T, ClientError>>, ClientError>) -> Result<(), ChangeFailure> {
    Ok(results?.into_values().try_for_each(|result| result.map(drop))?)
}

/// Parses lines of the form `KEY=VALUE`.
pub(super) fn pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    let pair = |line: &str| {
        let split = line.split_once('=').filter(|(key, _)| !key.trim().is_empty());
        let (key, value) = split.ok_or_else(|| format!("invalid line '{line}': write KEY=VALUE"))?;
        Ok((key.trim().to_owned(), value.trim().to_owned()))
    };
    text.lines().filter(|line| !line.trim().is_empty()).map(pair).collect()
}

pub(super) fn command(console: &Console, subcommand: &str, name: &str, options: &[String]) -> String {
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    shell::command(subcommand, name, &options, &console.options.command_arguments)
}

/// Returns the topic, unless it has been recreated since its dialog was opened.
fn same_topic<'a>(cluster: &'a ClusterSnapshot, given: &Parameters) -> Result<&'a TopicStatus, String> {
    let topic = cluster.topic(given.text("topic"))?;
    let is_same = !given.has("id") || given.text("id") == topic.topic_id.to_string();
    is_same.then_some(topic).ok_or_else(|| "the topic has been recreated meanwhile: look at it again".to_owned())
}

/// The verifier would count the deleted records as lost.
async fn stop_traffic_to(console: &Console, topic: &str) {
    if topic == traffic::TOPIC {
        console.traffic.stop().await;
    }
}

struct Create(NewTopic);

fn create_form(_: &Console, cluster: &ClusterSnapshot, _: &Parameters) -> Result<ActionForm, String> {
    let brokers = cluster.nodes.values().filter(|node| node.is_broker).count();
    let body = html! {
        (field("Name", html! { input name="name" required autofocus autocomplete="off" spellcheck="false"; }))
        div.pair {
            (field("Partitions", html! { input name="partitions" type="number" min="1" value="3"; }))
            (field("Replicas", html! { input name="replicas" type="number" min="1" value=(brokers.clamp(1, 3)); }))
        }
        (field("Configuration, one KEY=VALUE in each line", html! {
            textarea name="configs" rows="3" spellcheck="false" placeholder="retention.ms=7 days" {}
        }))
    };
    Ok(ActionForm::new("Create a topic", "Create", body))
}

fn parse_create(_: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    let name = given.text("name").trim();
    protocol::topic_name::validate(name).map_err(|error| format!("invalid topic name: {error}"))?;
    let partitions = given.number("partitions")?;
    let replication_factor = given.number("replicas")?;
    let mut configs = SortedMap::new();
    for (key, text) in pairs(given.text("configs"))? {
        let value = config_values::parse(&key, &text)?;
        configs.insert(key, value);
    }
    Ok(Box::new(Create(NewTopic { partitions, replication_factor, configs, ..NewTopic::new(name, 1, 1) })))
}

impl Action for Create {
    fn command(&self, console: &Console) -> String {
        let mut options = Vec::new();
        options.extend(self.0.partitions.into_iter().flat_map(|count| ["-p".to_owned(), count.to_string()]));
        options.extend(self.0.replication_factor.into_iter().flat_map(|count| ["-r".to_owned(), count.to_string()]));
        options
            .extend(self.0.configs.iter().flat_map(|(key, value)| ["--config".to_owned(), format!("{key}={value}")]));
        command(console, "topic create", &self.0.name, &options)
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async {
            require_quorum(console).await?;
            check(admin(console).create_topics(std::slice::from_ref(&self.0), false).await)?;
            Ok(ActionOutcome {
                message: format!("Created the topic {}.", self.0.name),
                location: Some(topic_url(&self.0.name)),
            })
        })
    }

    fn shows_in(&self, cluster: &ClusterSnapshot) -> bool {
        cluster.topic(&self.0.name).is_ok()
    }
}

struct Configure {
    topic: String,
    key: String,
    /// `None` restores the default.
    value: Option<String>,
}

fn configure_form(_: &Console, _: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let body = html! {
        p { "The change applies to " b { (given.text("topic")) } " at once. A shorter retention deletes records." }
        (field(given.text("key"), html! {
            input name="value" value=(given.text("current")) autofocus spellcheck="false";
        }))
        label.check { input type="checkbox" name="default"; "Use the cluster's default instead" }
    };
    Ok(ActionForm::new("Change a setting", "Save", body))
}

fn parse_configure(_: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    let parse = || config_values::parse(given.text("key"), given.text("value").trim());
    let value = (!given.has("default")).then(parse).transpose()?;
    Ok(Box::new(Configure { topic: given.text("topic").into(), key: given.text("key").into(), value }))
}

impl Action for Configure {
    fn command(&self, console: &Console) -> String {
        let topic = [format!("--topic={}", self.topic)];
        match &self.value {
            Some(value) => command(console, "config set", &format!("{}={value}", self.key), &topic),
            None => command(console, "config delete", &self.key, &topic),
        }
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async {
            require_quorum(console).await?;
            let change = self.value.clone().map_or(AlterConfigOp::Delete, AlterConfigOp::Set);
            let changes = [(ConfigResource::Topic(self.topic.clone()), [(self.key.clone(), change)].into())].into();
            check(admin(console).incremental_alter_configs(&changes, false).await)?;
            Ok(format!("Changed {} of {}.", self.key, self.topic).into())
        })
    }
}

struct Grow {
    topic: String,
    partitions: i32,
}

fn grow_form(_: &Console, cluster: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let count = cluster.topic(given.text("topic"))?.partitions.len();
    let body = html! {
        p {
            b { (given.text("topic")) } " has " (counted(count, "partition")) ". Partitions cannot be removed again. "
            "Existing records stay where they are, but a key may go to another partition from now on."
        }
        (field("New number of partitions", html! {
            input name="partitions" type="number" min=(count + 1) value=(count + 1) required autofocus;
        }))
    };
    Ok(ActionForm::new("Add partitions", "Add", body))
}

fn parse_grow(_: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    let partitions = given.number("partitions")?.ok_or("write the new number of partitions")?;
    Ok(Box::new(Grow { topic: given.text("topic").into(), partitions }))
}

impl Action for Grow {
    fn command(&self, console: &Console) -> String {
        command(console, "topic alter", &self.topic, &["--partitions".into(), self.partitions.to_string()])
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async {
            require_quorum(console).await?;
            check(admin(console).create_partitions(&[(self.topic.clone(), self.partitions)].into(), false).await)?;
            Ok(format!("{} now has {} partitions.", self.topic, self.partitions).into())
        })
    }

    fn shows_in(&self, cluster: &ClusterSnapshot) -> bool {
        cluster.topic(&self.topic).is_ok_and(|topic| topic.partitions.len() >= self.partitions as usize)
    }
}

struct Empty(String);

fn empty_form(_: &Console, cluster: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let topic = cluster.topic(given.text("topic"))?;
    // A sum without an offline partition would understate what is at stake.
    let records = topic.records.filter(|_| topic.partitions.iter().all(|partition| partition.records().is_some()));
    let body = html! {
        p {
            "This deletes all records of " b { (given.text("topic")) }
            @if let Some(records) = records { ", now " (number(records)) }
            ", and cannot be undone. The topic, its configuration and the offsets of its groups stay."
        }
    };
    Ok(ActionForm::new("Empty this topic?", "Delete all records", body).destructive())
}

fn parse_empty(cluster: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    same_topic(cluster, given)?;
    Ok(Box::new(Empty(given.text("topic").into())))
}

impl Action for Empty {
    fn command(&self, console: &Console) -> String {
        command(console, "topic delete-records", &self.0, &["--all-partitions".into(), "--before-offset=-1".into()])
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async {
            stop_traffic_to(console, &self.0).await;
            let deletion = RecordDeletion {
                topic: self.0.clone(),
                partition: None,
                before: None,
                patience: std::time::Duration::ZERO,
            };
            Box::pin(deletion.run(&Cluster::new(console.monitor.client_options()), TIMEOUT)).await?;
            Ok(format!("Deleted all records of {}.", self.0).into())
        })
    }
}

struct Delete(String);

fn delete_form(_: &Console, cluster: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let count = cluster.topic(given.text("topic"))?.partitions.len();
    let body = html! {
        p {
            "This deletes " b { (given.text("topic")) } " with its " (counted(count, "partition"))
            " and all records, and cannot be undone."
        }
    };
    Ok(ActionForm::new("Delete this topic?", "Delete topic", body).destructive())
}

fn parse_delete(cluster: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    if same_topic(cluster, given)?.is_internal {
        return Err("the console deletes no internal topic: use `gregor topic delete --internal`".to_owned());
    }
    Ok(Box::new(Delete(given.text("topic").into())))
}

impl Action for Delete {
    fn command(&self, console: &Console) -> String {
        command(console, "topic delete", &self.0, &[])
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        Box::pin(async {
            require_quorum(console).await?;
            stop_traffic_to(console, &self.0).await;
            check(admin(console).delete_topics(std::slice::from_ref(&self.0)).await)?;
            Ok(ActionOutcome { message: format!("Deleted the topic {}.", self.0), location: Some("/topics".into()) })
        })
    }

    fn shows_in(&self, cluster: &ClusterSnapshot) -> bool {
        cluster.topic(&self.0).is_err()
    }
}
