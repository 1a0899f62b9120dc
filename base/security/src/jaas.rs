//! JAAS configuration: the users and passwords in `sasl.jaas.config` or in a JAAS file.

use crate::settings::{JAAS_FILE, SecurityConfigError, SecuritySettings};
use collections::SortedMap;
use runtime::text::{self, TextFile};

const JAAS_CONFIG: &str = "sasl.jaas.config";

/// The options of one login module, such as `username`.
pub(crate) type LoginOptions = SortedMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Text(String),
    Symbol(char),
}

/// Returns the options of the login module for a SASL mechanism, which are empty if there is no such module.
///
/// `sasl.jaas.config` takes precedence over the JAAS file, on a listener only with the mechanism's prefix. In the file,
/// a listener uses the section
/// `<listener>.KafkaServer` or else `KafkaServer`, and a client uses `KafkaClient` (`JaasContext`).
pub(crate) fn options(settings: &SecuritySettings, mechanism: &str) -> Result<LoginOptions, SecurityConfigError> {
    let key = settings.mechanism_key(mechanism, JAAS_CONFIG);
    let prefers_file = settings.listener().is_some() && key == JAAS_CONFIG && settings.get(JAAS_FILE).is_some();
    let key = if prefers_file || settings.get(&key).is_none() { JAAS_FILE } else { &key };
    let options = parse(settings, key, mechanism)?;
    // Otherwise the placeholder itself would be the password.
    if options.values().any(|value| value.split_once("${").is_some_and(|(_, rest)| rest.contains('}'))) {
        return Err(settings.error(
            key,
            "has a placeholder ${...} that is not expanded: write it in sasl.jaas.config, and set config.providers",
        ));
    }
    Ok(options)
}

fn parse(settings: &SecuritySettings, key: &str, mechanism: &str) -> Result<LoginOptions, SecurityConfigError> {
    // The error does not quote the text, which contains passwords.
    let malformed = |key: &str| settings.error(key, "is malformed: write LoginModule required name=\"value\" ... ;");
    if let Some(text) = settings.get(key).filter(|_| key != JAAS_FILE) {
        let modules = tokens(text).and_then(|tokens| modules(&tokens)).filter(|modules| modules.len() == 1);
        return modules.and_then(|mut modules| modules.pop()).map(|(_, options)| options).ok_or_else(|| malformed(key));
    }
    let Some(file) = settings.file(JAAS_FILE)? else { return Ok(LoginOptions::new()) };
    let file = TextFile::new(&file).text;
    let mut sections = sections(&file).ok_or_else(|| malformed(JAAS_FILE))?;
    let section = match settings.listener() {
        Some(name) => sections.remove(&format!("{name}.KafkaServer")).or_else(|| sections.remove("KafkaServer")),
        None => sections.remove("KafkaClient"),
    };
    let class = format!("{}loginmodule", mechanism.split('-').next().unwrap_or_default().to_lowercase());
    let module = section.into_iter().flatten().find(|(name, _)| name.to_lowercase().ends_with(&class));
    let options = module.map(|(_, options)| options).unwrap_or_default();

    if let Some(damaged) = options.iter().flat_map(|(name, value)| [name, value]).find(|it| !text::is_intact(it)) {
        let index = file.lines().position(|line| line.contains(damaged.as_str()));
        let place = index.map_or("an option".into(), |index| format!("line {}", index + 1));
        return Err(settings.error(JAAS_FILE, format!("names a file in which {place} {}", text::NOT_UTF_8)));
    }
    Ok(options)
}

/// Parses `Name { modules };` repeatedly.
fn sections(text: &str) -> Option<SortedMap<String, Vec<(String, LoginOptions)>>> {
    let tokens = tokens(text)?;
    let mut sections = SortedMap::new();
    for section in tokens.split(|token| *token == Token::Symbol('}')) {
        match section.strip_prefix(&[Token::Symbol(';')]).unwrap_or(section) {
            [] => {}
            [Token::Text(name), Token::Symbol('{'), body @ ..] => drop(sections.insert(name.clone(), modules(body)?)),
            _ => return None,
        }
    }
    Some(sections)
}

/// Parses `Class flag name=value ... ;` repeatedly.
fn modules(tokens: &[Token]) -> Option<Vec<(String, LoginOptions)>> {
    let option = |option: &[Token]| match option {
        [Token::Text(name), Token::Symbol('='), Token::Text(value)] => Some((name.clone(), value.clone())),
        _ => None,
    };
    let module = |module: &[Token]| match module {
        [Token::Text(class), Token::Text(_flag), options @ .., Token::Symbol(';')] => {
            Some((class.clone(), options.chunks(3).map(option).collect::<Option<_>>()?))
        }
        _ => None,
    };
    tokens.split_inclusive(|token| *token == Token::Symbol(';')).map(module).collect()
}

/// Splits the text into words, quoted strings and symbols, and drops comments.
fn tokens(mut text: &str) -> Option<Vec<Token>> {
    const SYMBOLS: &str = "{}=;";
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start();
        let Some(first) = text.chars().next() else { return Some(tokens) };
        if text.starts_with("//") {
            text = text.split_once('\n').map_or("", |(_, rest)| rest);
        } else if let Some(comment) = text.strip_prefix("/*") {
            text = comment.split_once("*/")?.1;
        } else if SYMBOLS.contains(first) {
            tokens.push(Token::Symbol(first));
            text = &text[1..];
        } else if first == '"' || first == '\'' {
            let mut characters = text[1..].chars();
            let mut value = String::new();
            loop {
                match characters.next()? {
                    '\\' => value.push(characters.next()?),
                    character if character == first => break,
                    character => value.push(character),
                }
            }
            tokens.push(Token::Text(value));
            text = characters.as_str();
        } else {
            let end = text.find(|character: char| character.is_whitespace() || SYMBOLS.contains(character));
            let (word, rest) = text.split_at(end.unwrap_or(text.len()));
            tokens.push(Token::Text(word.to_owned()));
            text = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_uses_value_for_its_mechanism_before_general_value() {
        let settings = SecuritySettings::new([
            ("sasl.jaas.config", "a.B required username=general;"),
            ("listener.name.inside.plain.sasl.jaas.config", r#"a.B required username="a \"b\"; c" user_x='é=';"#),
        ]);
        let plain = options(&settings.for_listener("INSIDE"), "PLAIN").unwrap();
        assert_eq!((plain["username"].as_str(), plain["user_x"].as_str()), ("a \"b\"; c", "é="));
        assert_eq!(options(&settings.for_listener("OUTSIDE"), "PLAIN").unwrap()["username"], "general");
    }

    #[test]
    fn file_has_sections_with_several_modules_and_comments() {
        let text = "// users\n\
                    KafkaServer { a.PlainLoginModule required x=\"1\"; /* b */ a.ScramLoginModule required; };\n\
                    KafkaClient { a.PlainLoginModule required x=2; };";
        let sections = sections(text).unwrap();
        assert_eq!((sections["KafkaServer"].len(), sections["KafkaClient"][0].1["x"].as_str()), (2, "2"));
    }

    #[test]
    fn placeholder_is_rejected_instead_of_becoming_password() {
        let settings = SecuritySettings::new([(JAAS_CONFIG, r#"a.B required user_admin="${env:PASSWORD}";"#)]);
        assert!(options(&settings, "PLAIN").unwrap_err().reason.starts_with("has a placeholder"));
    }

    #[test]
    fn listener_ignores_general_value_when_there_is_file() {
        let settings = SecuritySettings::new([(JAAS_CONFIG, "a.B required user_stale=x;"), (JAAS_FILE, "missing")]);
        assert_eq!(options(&settings.for_listener("A"), "PLAIN").unwrap_err().key, JAAS_FILE);
        assert!(options(&settings, "PLAIN").is_ok(), "a client prefers the value");
    }

    #[test]
    fn error_names_key_but_not_password() {
        for text in ["a.B required password=\"hunter2\"", "a.B required password=\"hunter2;", "a.B password=hunter2;"] {
            let error = options(&SecuritySettings::new([(JAAS_CONFIG, text)]), "PLAIN").unwrap_err().to_string();
            assert!(error.starts_with("sasl.jaas.config is malformed") && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "a JAAS file is a real file")]
    fn file_may_come_from_windows_but_password_must_be_decoded() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let load = |password: &[u8]| {
            let start = b"\xef\xbb\xbfKafkaClient { // \xfc\ra.PlainLoginModule required password=\"";
            std::fs::write(&path, [start, password, b"\"; };"].concat()).unwrap();
            options(&SecuritySettings::new([(JAAS_FILE, path.to_str().unwrap())]), "PLAIN")
        };
        assert_eq!(load("grün".as_bytes()).unwrap()["password"], "grün");
        assert!(load(b"gr\xfcn").unwrap_err().reason.contains("line 2 is not UTF-8"));
    }
}
