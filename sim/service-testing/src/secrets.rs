//! Pure. Keeps a service's passwords out of run directories, reports and logs, which people upload and attach to bug
//! reports.
//!
//! A stored scenario has a *reference* such as `{env:DB_PASSWORD}` in place of each value that may be a secret. The
//! harness sees only such a scenario. The host alone knows the values: from the scenario as the user wrote it, or else
//! from the environment.

mod masking;
mod spans;

pub use masking::Masks;

use collections::{SortedMap, SortedSet};
use scenario::{Peer, Scenario, ServiceWorkload};
use spans::{has_placeholder, is_secret_name, is_variable_name, password_spans};

/// The values of environment variables, by their names.
pub type Variables = SortedMap<String, String>;

const REFERENCE_START: &str = "{env:";
/// In the address of a database, the short form of the reference to its password.
const DATABASE_PASSWORD: &str = "{password}";
/// The variable of a password that has no name of its own.
const UNNAMED: &str = "GREGOR_PASSWORD";

/// The values behind the references of one scenario.
#[derive(Default)]
pub struct Secrets {
    values: Variables,
    /// The variables that the scenario refers to, and that are not set.
    missing: SortedSet<String>,
}

impl Secrets {
    /// Replaces the secrets in a scenario with references, and returns the values of all its references.
    pub fn take_from(scenario: &mut Scenario, environment: &Variables) -> Self {
        let Some(service) = scenario.service_mut() else { return Self::default() };
        let mut taker = Taker { secrets: Self::default(), passwords: Variables::new(), environment };
        for (index, address) in service.databases.iter_mut().enumerate() {
            *address = address.replace(DATABASE_PASSWORD, &reference(&database_password_variable(index)));
        }
        for text in texts_of(service) {
            taker.look_up_references(text);
        }

        for (index, address) in service.databases.iter_mut().enumerate() {
            *address = taker.take_passwords(address, &database_password_variable(index), false);
        }
        for user in &mut service.users {
            taker.take_after_colon(user, |name| format!("GREGOR_SCRAM_{name}_PASSWORD"));
        }
        if let Some(url) = &mut service.input_url {
            *url = taker.take_passwords(url, UNNAMED, false);
            let is_credential = |header: &&mut String| header.split(':').next().is_some_and(is_secret_name);
            for header in service.input.headers.iter_mut().filter(is_credential) {
                taker.take_after_colon(header, |name| format!("GREGOR_HEADER_{name}"));
            }
        }
        for command in commands_of(service) {
            taker.take_from_command(command);
        }

        // A password that is known by now may also be an argument that nothing marks as one.
        let masks = Masks::of_values(&taker.passwords);
        for word in commands_of(service).into_iter().flat_map(|command| command.iter_mut().skip(1)) {
            *word = masks.hide_in_log(word);
        }
        scenario.title = masks.hide_in_log(&scenario.title);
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

    /// Returns the variables that the scenario refers to, and that are not set.
    pub fn into_missing(self) -> SortedSet<String> {
        self.missing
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
        for text in texts_of(&mut service) {
            *text = self.reveal(text);
        }
        service
    }

    /// Returns the masks for these values, and for the passwords that a process inherits with the environment.
    pub fn masks(&self, environment: &Variables) -> Masks {
        let mut values = environment.clone();
        values.retain(|name, _| is_secret_name(name));
        values.extend(self.values.clone());
        Masks::of_values(&values)
    }
}

/// Returns the environment variable with the address of a database. The names of its other variables start with that.
pub fn database_variable(database: usize) -> String {
    format!("GREGOR_{}", Peer::Database(database).to_string().to_uppercase())
}

fn database_password_variable(database: usize) -> String {
    format!("{}_PASSWORD", database_variable(database))
}

fn reference(variable: &str) -> String {
    format!("{REFERENCE_START}{variable}}}")
}

/// Returns the text before the first reference, its variable, and the text after it.
fn split_at_reference(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices(REFERENCE_START).find_map(|(start, _)| {
        let (name, after) = text[start + REFERENCE_START.len()..].split_once('}')?;
        // `${env:NAME}` belongs to the service, as in Kafka's config providers and in Log4j.
        (is_variable_name(name) && !text[..start].ends_with('$')).then_some((&text[..start], name, after))
    })
}

/// Returns whether a word is the `UID:GID` of `docker run --user`.
fn is_user_id(word: &str) -> bool {
    word.chars().all(|symbol| symbol.is_ascii_digit() || symbol == ':')
}

fn commands_of(service: &mut ServiceWorkload) -> [&mut Vec<String>; 6] {
    let ServiceWorkload { command, input_command, setup, effects, pending, check, .. } = service;
    [command, input_command, setup, effects, pending, check]
}

/// Returns all texts that may have references.
fn texts_of(service: &mut ServiceWorkload) -> impl Iterator<Item = &mut String> {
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
    let lists = [command, input_command, setup, effects, pending, check, databases, users, &mut input.headers];
    lists.into_iter().flatten().chain(input_url)
}

/// Collects the secrets of one scenario.
struct Taker<'a> {
    secrets: Secrets,
    /// Those of the values that are passwords for certain. Another value behind `env` may be an ordinary word.
    passwords: Variables,
    environment: &'a Variables,
}

impl Taker<'_> {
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

    fn take_passwords(&mut self, text: &str, preferred: &str, is_one_argument: bool) -> String {
        let mut hidden = String::new();
        let mut end = 0;
        for span in password_spans(text, is_one_argument) {
            hidden += &text[end..span.start];
            end = span.end;
            hidden += &self.keep_password(preferred, &text[span]);
        }
        hidden + &text[end..]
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

    fn take_from_command(&mut self, command: &mut [String]) {
        let mut previous = String::new();
        let mut is_behind_env = false;
        for word in command {
            let assignment = word.split_once('=').filter(|(name, _)| is_variable_name(name));
            let follows_option = previous.starts_with('-') && !previous.contains('=');
            is_behind_env &= assignment.is_some() || word.starts_with('-') || follows_option;
            let hidden = match assignment {
                // The options are those of `docker run`.
                Some((name, value)) if is_behind_env || previous == "-e" || previous == "--env" => {
                    format!("{name}={}", self.take_variable(name, value))
                }
                _ if follows_option
                    && is_secret_name(&previous)
                    && !word.starts_with('-')
                    && !has_placeholder(word) =>
                {
                    self.keep_password(UNNAMED, word)
                }
                _ if ["-u", "--user"].contains(&previous.as_str()) && word.contains(':') && !is_user_id(word) => {
                    let mut login = word.clone();
                    self.take_after_colon(&mut login, |_| UNNAMED.to_owned());
                    login
                }
                _ => {
                    let is_script = follows_option && !previous.starts_with("--") && previous.ends_with('c');
                    self.take_passwords(word, UNNAMED, !is_script)
                }
            };
            is_behind_env |= word.rsplit('/').next() == Some("env");
            previous = std::mem::replace(word, hidden);
        }
    }

    fn take_variable(&mut self, name: &str, value: &str) -> String {
        if value.is_empty() || has_placeholder(value) {
            return self.take_passwords(value, &format!("{name}_PASSWORD"), false);
        }
        let variable = self.keep(name, value);
        if is_secret_name(name) {
            self.passwords.insert(variable.clone(), value.to_owned());
        }
        reference(&variable)
    }
}

#[cfg(test)]
mod tests;
