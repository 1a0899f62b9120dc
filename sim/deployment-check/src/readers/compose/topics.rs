//! Pure. Finds the topics that a Compose service creates, with `kafka-topics --create` or `KAFKA_CREATE_TOPICS`.
//!
//! Scripts are searched, not run. A command in a loop or a function gives one topic, which stands for all of its topics.

use super::{
    image::Image,
    service::{Service, words},
};
use crate::{
    model::{Declaration, Deployment, Gap, HiddenSetting, Origin, Setting, Settings, Topic, kind},
    readers::{
        Context, keys,
        refusal::CHECK_RUNNING,
        unread,
        variables::{self, Syntax},
    },
};

pub(super) fn add(service: &Service, context: &Context<'_>, deployment: &mut Deployment) {
    let environment = service.variables();
    let lookup = |name: &str| environment.get(name).map(|variable| variable.value.clone());
    let image = service.image.as_ref().and_then(|image| Image::named(&image.value));
    let known_topics = deployment.topics.len();

    if let Some(list) = environment.get("KAFKA_CREATE_TOPICS") {
        if image.is_none_or(|image| image == Image::Wurstmeister) {
            // A variable may hold the whole list, with the replication factors.
            let unknown_entries = keys::variable_gap("KAFKA_CREATE_TOPICS", list).filter(|_| !list.value.contains(':'));
            let earlier = deployment.topics.len();
            let separator = lookup("KAFKA_CREATE_TOPICS_SEPARATOR").unwrap_or(",".into());
            for entry in list.value.split(|symbol: char| symbol.is_whitespace() || separator.contains(symbol)) {
                add_listed(entry, &list.origin, deployment);
            }
            if let Some(gap) = unknown_entries {
                let listed = deployment.topics[earlier..].iter();
                let hides = listed.map(|topic| HiddenSetting::TopicReplicas(topic.name.clone())).collect();
                deployment.gaps.push(Gap { hides, ..gap });
            }
        } else {
            deployment
                .assumptions
                .push("KAFKA_CREATE_TOPICS creates nothing: only wurstmeister's image reads it.".into());
        }
    }

    add_of_connect(&environment, deployment);
    let mut commands = Declaration::new(kind::TEXT, Some(&service.name), service.origin.clone());
    for script in service.scripts(context) {
        match script {
            Ok(script) => add_scripted(&script, environment.clone(), deployment, &mut commands),
            Err(gap) if image.is_some() || gap.value.contains("topic") => {
                deployment.gaps.push(Gap { hides: vec![HiddenSetting::Topics], ..gap });
            }
            Err(_) => {}
        }
    }

    deployment.declarations.extend(deployment.topics[known_topics..].iter().map(Declaration::of_topic));
    if !commands.values.is_empty() {
        deployment.declarations.push(commands);
    }
}

/// Adds the topics in which a worker of Kafka Connect keeps its state, with the defaults of its `DistributedConfig`.
fn add_of_connect(environment: &Settings, deployment: &mut Deployment) {
    for (kind, partitions) in [("CONFIG", 1), ("OFFSET", 25), ("STATUS", 5)] {
        let variable = |suffix: &str| environment.get(&format!("CONNECT_{kind}_STORAGE_{suffix}"));
        let Some(name) = variable("TOPIC") else { continue };
        // With -1, the brokers' default applies.
        let count = |suffix: &str, default: i32| -> Option<Setting<i32>> {
            let Some(stated) = variable(suffix) else { return Some(Setting::by_default(default, &name.origin)) };
            let count = stated.value.parse::<i32>().ok().filter(|count| *count > 0)?;
            Some(Setting::stated(count, stated.origin.clone()))
        };

        let mut topic = Topic {
            name: name.value.replace(['$', '{', '}'], ""),
            partitions: count("PARTITIONS", partitions),
            replicas: count("REPLICATION_FACTOR", 3),
            is_of_connect: true,
            origin: name.origin.clone(),
            ..Topic::default()
        };
        topic.config.insert("cleanup.policy".into(), Setting::by_default("compact".into(), &name.origin));

        let replicas_key = format!("CONNECT_{kind}_STORAGE_REPLICATION_FACTOR");
        if let Some(gap) = environment.get(&replicas_key).and_then(|stated| keys::variable_gap(&replicas_key, stated)) {
            deployment.gaps.push(Gap { hides: vec![HiddenSetting::TopicReplicas(topic.name.clone())], ..gap });
        }
        if deployment.topics.iter().all(|other| other.name != topic.name) {
            deployment.topics.push(topic);
        }
    }
}

/// Follows the statements of a script in their order. `known` has the variables with which it starts. The statements
/// whose effect on the cluster is unknown are added to `commands`.
fn add_scripted(script: &Setting, mut known: Settings, deployment: &mut Deployment, commands: &mut Declaration) {
    // The callers of a function decide what `${2:-3}` is.
    for position in 1..=9 {
        let name = position.to_string();
        let unknown = Setting::stated(variables::placeholder(&name), Origin::default());
        known.insert(name, unknown);
    }

    for statement in statements(&script.value) {
        let lookup = |name: &str| known.get(name).map(|variable| variable.value.clone());
        let expanded = variables::expand(&statement, Syntax::Compose, &lookup);
        let known_gaps = deployment.gaps.len();
        add_created(&expanded, &script.origin, deployment);
        if deployment.gaps.len() > known_gaps || unread::changes_cluster(&expanded) {
            commands.add(format!("{:07}", commands.values.len()), expanded.trim(), &script.origin);
        }
        let assigned = variables::assignments("", &statement, &lookup);
        known.extend(assigned);
    }
}

/// Splits a script into its commands, without comments. A line that starts with an option continues the one before.
pub(super) fn statements(script: &str) -> Vec<String> {
    let mut joined = String::new();
    for line in script.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
        let is_continuation = joined.ends_with('\\') || line.starts_with("--");
        joined.push(if is_continuation { ' ' } else { ';' });
        joined.push_str(line);
    }
    joined.replace("kafka-topics", ";kafka-topics").split([';', '&', '|']).map(String::from).collect()
}

/// Reads `name:partitions:replicas:cleanup.policy`.
fn add_listed(entry: &str, origin: &Origin, deployment: &mut Deployment) {
    if entry.is_empty() {
        return;
    }
    let options = ["--topic ", "--partitions ", "--replication-factor ", "--config cleanup.policy="];
    let arguments =
        Vec::from_iter(options.iter().zip(entry.split(':')).map(|(option, value)| format!("{option}{value}")));
    add_created(&format!("--create {}", arguments.join(" ")), origin, deployment);
}

/// Returns the options of a command with their values, whether a space or an equals sign is between them.
fn options(statement: &str) -> Vec<(&str, &str)> {
    let words = Vec::from_iter(words(statement));
    let mut options = Vec::new();
    for (index, word) in words.iter().enumerate().filter(|(_, word)| word.starts_with("--")) {
        let next = words.get(index + 1).copied().unwrap_or_default();
        options.push(word.split_once('=').unwrap_or((word, next)));
    }
    options
}

fn add_created(statement: &str, origin: &Origin, deployment: &mut Deployment) {
    let unquoted = statement.replace("\\\"", "").replace(['"', '\''], "");
    let options = options(&unquoted);
    let value_of = |wanted: &str| options.iter().find(|(option, _)| *option == wanted).map(|(_, value)| *value);
    for option in ["--add-config", "--config", "--delete-config"] {
        if value_of("--alter").is_some() && value_of(option).is_some_and(|value| !value.starts_with("SCRAM-")) {
            deployment.gaps.push(computed(option, origin, keys::hidden_in(statement)));
        }
    }
    let (Some(_), Some(name)) = (value_of("--create"), value_of("--topic")) else { return };

    let is_literal =
        !name.is_empty() && name.chars().all(|symbol| symbol.is_ascii_alphanumeric() || "._-".contains(symbol));
    let name = if is_literal { name.to_owned() } else { format!("scripted-{}", deployment.topics.len() + 1) };
    if deployment.topics.iter().any(|topic| topic.name == name) {
        return;
    }
    if !is_literal {
        deployment.assumptions.push(format!("The topic {name} stands for those whose names {origin} computes."));
    }

    let replicas = HiddenSetting::TopicReplicas(name.clone());
    let configs = HiddenSetting::TopicConfig { topic: name.clone(), key: None };
    if let Some(variable) = variable_with_options(&unquoted).filter(|_| value_of("--replication-factor").is_none()) {
        deployment.gaps.push(computed(variable, origin, vec![replicas.clone(), configs.clone()]));
    }

    let mut topic = Topic { name, origin: origin.clone(), ..Topic::default() };
    for (option, value) in options {
        let count =
            value.parse().ok().filter(|count: &i32| *count > 0).map(|count| Setting::stated(count, origin.clone()));
        match (option, value.split_once('=')) {
            ("--partitions", _) => topic.partitions = count,
            ("--replication-factor", _) if count.is_some() => topic.replicas = count,
            ("--config", Some((key, value))) => {
                topic.config.insert(key.into(), Setting::stated(value.into(), origin.clone()));
            }
            ("--replication-factor" | "--replica-assignment", _) => {
                deployment.gaps.push(computed(option, origin, vec![replicas.clone()]));
            }
            ("--config", _) => deployment.gaps.push(computed(option, origin, vec![configs.clone()])),
            _ => {}
        }
    }
    deployment.topics.push(topic);
}

/// Returns an unknown variable of a command that is not the value of an option, and so may hold options itself.
fn variable_with_options(statement: &str) -> Option<&str> {
    let takes_value =
        |word: &str| word.starts_with("--") && !word.contains('=') && !matches!(word, "--create" | "--if-not-exists");
    let words = Vec::from_iter(words(statement));
    let index = (1..words.len()).find(|index| words[*index].starts_with("${") && !takes_value(words[index - 1]))?;
    Some(words[index])
}

fn computed(option: &str, origin: &Origin, hides: Vec<HiddenSetting>) -> Gap {
    Gap {
        id: "command".into(),
        value: option.into(),
        origin: origin.clone(),
        cause: format!("the effect of {option} in a script is unknown"),
        remedy: CHECK_RUNNING.into(),
        hides,
    }
}
