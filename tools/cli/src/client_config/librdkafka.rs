//! Translates the keys with which librdkafka connects, as in a file for kcat or from Confluent Cloud, into Java's.

type Pairs = Vec<(String, String)>;

const SYNONYMS: [(&str, &str); 8] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", CHAIN),
    ("ssl.key.pem", KEY),
];
const CHAIN: &str = "ssl.keystore.certificate.chain";
const KEY: &str = "ssl.keystore.key";

/// Returns the properties with Java's keys. If a file has both spellings, Java's counts, as it does for Kafka's tools.
///
/// # Errors
/// A key or a certificate cannot be read, or half of a login is missing.
pub(super) fn translate(pairs: Pairs) -> Result<Pairs, String> {
    let mut translated = Pairs::new();
    let mut rest = Pairs::new();
    let mut user = None;
    let mut password = None;
    for (key, value) in pairs {
        let pem = || match security::read_file(value.trim()) {
            Ok(bytes) => Ok(runtime::text::decode(&bytes)),
            Err(error) => Err(format!("{key} is {value}, which cannot be read: {error}")),
        };
        match (key.as_str(), value.trim()) {
            ("sasl.username", _) => user = Some(value),
            ("sasl.password", _) => password = Some(value),
            ("ssl.certificate.location", _) => translated.push((CHAIN.into(), pem()?)),
            ("ssl.key.location", _) => translated.push((KEY.into(), pem()?)),
            // The certificates of the operating system are the default.
            ("ssl.ca.location", "probe") => {}
            ("ssl.endpoint.identification.algorithm", "none") => rest.push((key, String::new())),
            _ => match SYNONYMS.iter().find(|(own, _)| *own == key) {
                Some((_, java)) => translated.push(((*java).into(), value)),
                None => rest.push((key, value)),
            },
        }
    }

    let quoted = |text: String| format!("\"{}\"", text.trim().replace('\\', "\\\\").replace('"', "\\\""));
    match (user.map(quoted), password.map(quoted)) {
        (Some(user), Some(password)) => {
            let login = format!("LoginModule required username={user} password={password};");
            translated.push(("sasl.jaas.config".into(), login));
        }
        (None, None) => {}
        _ if rest.iter().any(|(key, _)| key == "sasl.jaas.config") => {}
        _ => return Err("only one of sasl.username and sasl.password is set: set both".into()),
    }
    Ok([translated, rest].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(all: &[(&str, &str)]) -> Pairs {
        all.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }

    #[test]
    fn login_of_librdkafka_becomes_that_of_java() {
        let own = [("sasl.mechanisms", "PLAIN"), ("sasl.username", "anna"), ("sasl.password", "a\"b"), ("acks", "1")];
        let login = r#"LoginModule required username="anna" password="a\"b";"#;
        let java = [("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", login), ("acks", "1")];
        assert_eq!(translate(pairs(&own)), Ok(pairs(&java)));
        assert_eq!(translate(pairs(&java)), Ok(pairs(&java)));
        assert!(translate(pairs(&own[..2])).unwrap_err().contains("sasl.password"));
    }
}
