//! Stores a scenario without its passwords, in a form that can run again.
//!
//! A stored scenario has a *reference* such as `{env:DB_PASSWORD}` in place of each value of a command that may be a
//! secret. The harness of a service sees only such a scenario. Whoever starts a command knows the values: from the scenario
//! as the user wrote it, or else from the environment.

use collections::{SortedMap, SortedSet};
use scenario::{Peer, Scenario, ServiceWorkload};
use secrets::{
    CommandSecret, Masks, REFERENCE_START, Syntax, has_placeholder, is_secret_name, is_variable_name, password_spans,
    reference,
};
use std::ops::Range;

/// The values of environment variables, by their names.
pub type Variables = SortedMap<String, String>;

/// In the address of a database, the short form of the reference to its password.
const DATABASE_PASSWORD: &str = "{password}";
/// The variable of a password that has no name of its own.
const UNNAMED: &str = "GREGOR_PASSWORD";

/// Which values of a scenario's commands become references.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Omission {
    /// Also those of variables with ordinary names. This is for a run directory, which strangers read.
    Variables,
    /// Only the credentials. This is for a scenario that the user keeps, and that should need few variables to run.
    Credentials,
}

/// Returns a scenario as a file stores it: with references in place of its passwords, and with masks in its prose.
pub fn stored(scenario: &Scenario, omission: Omission) -> Scenario {
    let mut scenario = scenario.clone();
    Secrets::take_from(&mut scenario, &environment(), omission);

    let causes = scenario.open_questions.iter_mut().map(|question| &mut question.cause);
    for text in [&mut scenario.title].into_iter().chain(&mut scenario.sources).chain(causes) {
        *text = secrets::mask(text, Syntax::Plain);
    }
    for waiver in &mut scenario.accept {
        waiver.value = secrets::without_credentials(&waiver.value);
        waiver.reason = secrets::mask(&waiver.reason, Syntax::Plain);
    }
    scenario
}

/// Returns the scenario as a harness sees it and a run directory stores it.
pub fn without_secrets(scenario: &Scenario) -> Scenario {
    stored(scenario, Omission::Variables)
}

/// Returns the variables that a run of the stored scenario needs, and that this environment lacks.
pub fn missing_variables(scenario: &Scenario, omission: Omission) -> Vec<String> {
    Vec::from_iter(Secrets::take_from(&mut stored(scenario, omission), &environment(), omission).missing)
}

fn environment() -> Variables {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// The values behind the references of one scenario.
#[derive(Default)]
pub struct Secrets {
    values: Variables,
    /// The variables that the scenario refers to, and that are not set.
    missing: SortedSet<String>,
}

impl Secrets {
    /// Returns a scenario with references, and their values for its commands. From now on, those are masked in what
    /// programs print.
    pub fn for_commands(scenario: &Scenario) -> (Scenario, Self) {
        let mut hidden = scenario.clone();
        let taken = Self::take_from(&mut hidden, &environment(), Omission::Variables);
        for (name, value) in &taken.values {
            secrets::remember_variable(name, value);
        }
        (hidden, taken)
    }

    /// Replaces the secrets in a scenario with references, and returns the values of all its references.
    fn take_from(scenario: &mut Scenario, environment: &Variables, omission: Omission) -> Self {
        let mut taker = Taker { secrets: Self::default(), passwords: Variables::new(), environment };
        let takes_variables = omission == Omission::Variables;
        if let Some(service) = scenario.service_mut() {
            taker.take_from_service(service, takes_variables);
        }
        for word in scenario.assertions.iter().flat_map(|assertion| &assertion.command) {
            taker.look_up_references(word);
        }
        for assertion in &mut scenario.assertions {
            // A harmless value tells the assertion from others, in each line of a report.
            let is_taken = |secret: &CommandSecret| secret.is_credential || (takes_variables && !secret.is_harmless);
            taker.take_from_command(&mut assertion.command, is_taken);
        }

        // A password that is known by now may also be an argument that nothing marks as one.
        let mut masks = Masks::default();
        for (name, value) in &taker.passwords {
            masks.add_variable(name, value);
        }
        let replace_in = |command: &mut [String]| {
            for word in command.iter_mut().skip(1) {
                *word = masks.replace_values(word);
            }
        };
        for command in scenario.service_mut().into_iter().flat_map(commands_of) {
            replace_in(command);
        }
        for assertion in &mut scenario.assertions {
            replace_in(&mut assertion.command);
        }
        scenario.title = masks.replace_values(&scenario.title);
        taker.secrets
    }

    /// Checks that each reference has a value. The error says what to do.
    pub fn check_complete(&self) -> Result<(), String> {
        if self.missing.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(self.missing.iter().map(String::as_str)).join(", ");
        Err(format!("its scenario stores no passwords, and takes such values from the environment: set {names}"))
    }

    /// Returns a text with the values in place of their references.
    pub fn reveal(&self, text: &str) -> String {
        let mut revealed = String::new();
        let mut rest = text;
        while let Some((before, name, after)) = split_at_reference(rest) {
            revealed += before;
            revealed += self.values.get(name).unwrap_or(&reference(name));
            rest = after;
        }
        revealed + rest
    }

    /// Returns the service as it runs.
    pub fn reveal_service(&self, service: &ServiceWorkload) -> ServiceWorkload {
        let mut service = service.clone();
        for text in texts_of(&mut service).into_iter().flatten() {
            *text = self.reveal(text);
        }
        service
    }
}

/// Returns the environment variable with the address of a database. The names of its other variables start with that.
pub fn database_variable(database: usize) -> String {
    format!("GREGOR_{}", Peer::Database(database).to_string().to_uppercase())
}

fn database_password_variable(database: usize) -> String {
    format!("{}_PASSWORD", database_variable(database))
}

/// Returns the text before the first reference, its variable, and the text after it.
fn split_at_reference(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices(REFERENCE_START).find_map(|(start, _)| {
        let (name, after) = text[start + REFERENCE_START.len()..].split_once('}')?;
        // `${env:NAME}` belongs to the service, as in Kafka's config providers and in Log4j.
        (is_variable_name(name) && !text[..start].ends_with('$')).then_some((&text[..start], name, after))
    })
}

/// Returns whether a stored text is a written one with references in place of some of its parts.
pub fn stands_for(stored: &str, written: &str) -> bool {
    let Some((before, _, mut stored)) = split_at_reference(stored) else { return stored == written };
    let Some(mut written) = written.strip_prefix(before) else { return false };
    while let Some((between, _, after)) = split_at_reference(stored) {
        let Some((_, rest)) = written.split_once(between) else { return false };
        stored = after;
        written = rest;
    }
    written.ends_with(stored)
}

fn commands_of(service: &mut ServiceWorkload) -> [&mut Vec<String>; 6] {
    let ServiceWorkload { command, input_command, setup, effects, pending, check, .. } = service;
    [command, input_command, setup, effects, pending, check]
}

/// Returns all texts that may have references, by their keys.
pub fn texts_of(service: &mut ServiceWorkload) -> [&mut [String]; 10] {
    let ServiceWorkload {
        command,
        input_command,
        setup,
        effects,
        pending,
        check,
        databases,
        users,
        input,
        input_url,
        ..
    } = service;
    let input_url = input_url.as_mut_slice();
    [command, input_command, setup, effects, pending, check, databases, users, &mut input.headers, input_url]
}

/// Collects the secrets of one scenario.
struct Taker<'a> {
    secrets: Secrets,
    /// Those of the values that are passwords for certain. Another value behind `env` may be an ordinary word.
    passwords: Variables,
    environment: &'a Variables,
}

impl Taker<'_> {
    fn take_from_service(&mut self, service: &mut ServiceWorkload, takes_variables: bool) {
        for (index, address) in service.databases.iter_mut().enumerate() {
            *address = address.replace(DATABASE_PASSWORD, &reference(&database_password_variable(index)));
        }
        for text in texts_of(service).into_iter().flatten() {
            self.look_up_references(text);
        }

        for (index, address) in service.databases.iter_mut().enumerate() {
            self.take_passwords(address, &database_password_variable(index));
        }
        for user in &mut service.users {
            self.take_after_colon(user, |name| format!("GREGOR_SCRAM_{name}_PASSWORD"));
        }
        if let Some(url) = &mut service.input_url {
            self.take_passwords(url, UNNAMED);
            let is_credential = |header: &&mut String| header.split(':').next().is_some_and(is_secret_name);
            for header in service.input.headers.iter_mut().filter(is_credential) {
                self.take_after_colon(header, |name| format!("GREGOR_HEADER_{name}"));
            }
        }
        for command in commands_of(service) {
            self.take_from_command(command, |secret| secret.is_credential || takes_variables);
        }
    }

    fn look_up_references(&mut self, mut text: &str) {
        while let Some((_, name, after)) = split_at_reference(text) {
            if let Some(value) = self.environment.get(name) {
                self.secrets.values.insert(name.to_owned(), value.clone());
            } else {
                self.secrets.missing.insert(name.to_owned());
            }
            text = after;
        }
    }

    /// Keeps a value in a variable that has no other value, and returns the name of that. With a variable that the user's
    /// shell has too, such as `PATH` or the URL of another database, a rerun would silently get the wrong value.
    fn keep(&mut self, preferred: &str, value: &str) -> String {
        let is_free = |name: &String| {
            let others = [&self.secrets.values, self.environment].map(|variables| variables.get(name));
            others.into_iter().flatten().all(|other| other == value) && !self.secrets.missing.contains(name)
        };
        let numbered = (2_u32..).map(|number| format!("{preferred}_{number}"));
        let name = [preferred.to_owned()].into_iter().chain(numbered).find(is_free).expect("the numbers do not end");
        self.secrets.values.insert(name.clone(), value.to_owned());
        name
    }

    /// Returns the reference to a password. One that occurs several times has one variable.
    fn keep_password(&mut self, preferred: &str, value: &str) -> String {
        let known = self.passwords.iter().find(|(_, other)| *other == value).map(|(name, _)| name.clone());
        let name = known.unwrap_or_else(|| self.keep(preferred, value));
        self.passwords.insert(name.clone(), value.to_owned());
        reference(&name)
    }

    fn take_passwords(&mut self, text: &mut String, preferred: &str) {
        let spans = password_spans(text, false).into_iter();
        let taken = Vec::from_iter(spans.map(|span| (span.clone(), self.keep_password(preferred, &text[span]))));
        for (span, reference) in taken.into_iter().rev() {
            text.replace_range(span, &reference);
        }
    }

    /// Takes the value of `NAME:VALUE`. `variable_of` gets the name in the form of a variable.
    fn take_after_colon(&mut self, text: &mut String, variable_of: impl Fn(&str) -> String) {
        let Some((name, value)) = text.split_once(':') else { return };
        let secret = value.trim_start();
        if secret.is_empty() || has_placeholder(secret) {
            return;
        }
        let name = name.to_ascii_uppercase().replace(|symbol: char| !symbol.is_ascii_alphanumeric(), "_");
        let start = text.len() - secret.len();
        let reference = self.keep_password(&variable_of(&name), secret);
        text.replace_range(start.., &reference);
    }

    fn take_from_command(&mut self, command: &mut [String], is_taken: impl Fn(&CommandSecret) -> bool) {
        let mut taken: Vec<(usize, Range<usize>, String)> = Vec::new();
        for secret in secrets::secrets_in_command(command).into_iter().filter(is_taken) {
            let value = &command[secret.word][secret.span.clone()];
            let Some(preferred) = &secret.variable else {
                taken.push((secret.word, secret.span, self.keep_password(UNNAMED, value)));
                continue;
            };
            let variable = self.keep(preferred, value);
            if secret.is_credential {
                self.passwords.insert(variable.clone(), value.to_owned());
            }
            taken.push((secret.word, secret.span, reference(&variable)));
        }
        for (word, span, reference) in taken.into_iter().rev() {
            command[word].replace_range(span, &reference);
        }
    }
}

#[cfg(test)]
mod tests;
