//! Config providers (KIP-421): placeholders such as `${env:PASSWORD}` in a node's static configuration or a client's
//! properties, which Kafka's environment, file and directory providers fill in
//! (`AbstractConfig.resolveConfigVariables`, `ConfigTransformer`).
//!
//! Only the start of a process expands them. Kafka also expands dynamic configs, so that a client can make a broker read
//! its files. Kafka leaves a placeholder without a value as it is, so that it becomes the password; here it is an error.
//! No error contains what a provider has read.

use collections::SortedMap;
use metadata::config::{
    ProvidedValue,
    file::{self, split_list},
    keys::{self, ConfigScope},
};
use regex::Regex;
use std::path::Path;

/// The key that lists the providers' names, and the prefix of their settings.
const PROVIDERS: &str = "config.providers";
/// The Java package of Kafka's providers.
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// `${provider:[path:]key}` (`ConfigTransformer.DEFAULT_PATTERN`).
const PLACEHOLDER: &str = r"\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}";

/// Returns a client's properties with their placeholders replaced, and without the settings of the providers.
///
/// # Errors
/// A placeholder has no value, and no later pair overrides its key.
pub fn expand_client(pairs: &[(String, String)]) -> Result<Vec<(String, String)>, String> {
    let providers = ConfigProviders::new(pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    let mut expanded = Vec::new();
    for (key, value) in pairs {
        let is_for_provider = key.strip_prefix(PROVIDERS).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        if !is_for_provider && !providers.is_overridden_placeholder(key, value) {
            let provided = providers.expand(key, value)?;
            expanded.push((key.clone(), provided.map_or_else(|| value.clone(), |(value, _)| value)));
        }
    }
    Ok(expanded)
}

/// The providers that a configuration declares.
pub struct ConfigProviders<'a> {
    /// All keys of the configuration, with their values as written.
    written: SortedMap<&'a str, &'a str>,
    placeholder: Regex,
}

impl<'a> ConfigProviders<'a> {
    /// Takes all keys and values of a configuration. Of two values for one key, the later one counts.
    pub fn new(written: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let placeholder = Regex::new(PLACEHOLDER).expect("the pattern is valid");
        Self { written: written.into_iter().collect(), placeholder }
    }

    /// Returns whether a value has a placeholder.
    pub fn has_placeholder(&self, value: &str) -> bool {
        self.placeholder.is_match(value)
    }

    /// Returns whether a value has a placeholder that need not have a value, because a later value overrides it.
    pub fn is_overridden_placeholder(&self, name: &str, value: &str) -> bool {
        self.has_placeholder(value) && self.written.get(name) != Some(&value)
    }

    /// Returns the value of the key `name` with its placeholders replaced, or `None` if it has none. What a provider
    /// supplies is not expanded again.
    ///
    /// # Errors
    /// A placeholder has no value. The message names it, and the correction.
    pub fn expand(&self, name: &str, written: &str) -> Result<Option<(String, ProvidedValue)>, String> {
        let key = keys::find(ConfigScope::Broker, name).or_else(|| keys::find_for_listener(name));
        let mut value = String::new();
        let mut copied = 0;
        let mut replacements = Vec::new();
        for found in self.placeholder.captures_iter(written) {
            let placeholder = found.get(0).expect("group 0 is the match");
            let provider = &found[1];
            let failed = |reason: String| format!("{name} has {}, but {reason}", placeholder.as_str());
            if !split_list(self.written.get(PROVIDERS).copied().unwrap_or_default()).any(|it| it == provider) {
                // A password may look like a placeholder, and a plug-in may expand its own keys.
                if key.is_none_or(|key| key.is_sensitive()) {
                    continue;
                }
                return Err(failed(format!("{PROVIDERS} does not list {provider}: add it, with its class")));
            }
            let path = found.get(2).map_or("", |path| path.as_str());
            let text = self.get(provider, path, &found[3]).map_err(failed)?;
            value.extend([&written[copied..placeholder.start()], text.as_str()]);
            copied = placeholder.end();
            replacements.push((placeholder.as_str().to_owned(), text));
        }
        value.push_str(&written[copied..]);
        secrets::remember_setting(name, &value);
        Ok((!replacements.is_empty()).then(|| (value, ProvidedValue { written: written.to_owned(), replacements })))
    }

    fn setting(&self, provider: &str, suffix: &str) -> Option<&'a str> {
        let value = self.written.get(format!("{PROVIDERS}.{provider}.{suffix}").as_str()).copied();
        value.map(str::trim).filter(|value| !value.is_empty())
    }

    fn get(&self, provider: &str, path: &str, key: &str) -> Result<String, String> {
        match self.setting(provider, "class").and_then(|class| class.strip_prefix(PACKAGE)) {
            Some("EnvVarConfigProvider") if path.is_empty() => self.variable(provider, key),
            Some("EnvVarConfigProvider") => Err(format!("a variable has no path: write ${{{provider}:NAME}}")),
            Some("FileConfigProvider" | "DirectoryConfigProvider") if path.is_empty() => {
                Err(format!("the path is missing: write ${{{provider}:PATH:{key}}}"))
            }
            Some("FileConfigProvider") => {
                let text = runtime::text::decode(&self.read(provider, path, security::read_file)?);
                let lines = file::parse_lines(&text).map_err(|reason| format!("{path} is invalid in {reason}"))?;
                match lines.into_iter().rfind(|(_, name, _)| name == key) {
                    Some((_, _, value)) if runtime::text::is_intact(&value) => Ok(value),
                    Some((line, ..)) => Err(format!("line {line} of {path} {}", runtime::text::NOT_UTF_8)),
                    None => Err(format!("{path} has no key {key}: add it")),
                }
            }
            Some("DirectoryConfigProvider") if key.contains('/') => {
                Err(format!("{key} is not the name of a file: write its directory before the colon"))
            }
            Some("DirectoryConfigProvider") => self.read(provider, &format!("{path}/{key}"), security::read_secret),
            Some(_) | None => Err(format!(
                "gregor cannot load Java plug-ins: set {PROVIDERS}.{provider}.class to {PACKAGE}EnvVarConfigProvider, \
                 FileConfigProvider or DirectoryConfigProvider"
            )),
        }
    }

    fn variable(&self, provider: &str, name: &str) -> Result<String, String> {
        let suffix = "param.allowlist.pattern";
        if let Some(pattern) = self.setting(provider, suffix) {
            let allowed = Regex::new(&format!("^(?:{})$", protocol::pattern::from_java(pattern)));
            if !allowed.is_ok_and(|allowed| allowed.is_match(name)) {
                return Err(format!("{PROVIDERS}.{provider}.{suffix} does not match {name}: correct the pattern"));
            }
        }
        // The error of a value that is not UTF-8 would quote it.
        std::env::var(name).map_err(|_| format!("the environment has no text in {name}: set it"))
    }

    /// Reads a file within `allowed.paths` (KIP-993), out of which neither `..` nor a symbolic link may lead.
    fn read<T>(&self, provider: &str, path: &str, read: fn(&str) -> std::io::Result<T>) -> Result<T, String> {
        let unreadable = |error: std::io::Error| format!("{path} cannot be read: {error}");
        let suffix = "param.allowed.paths";
        if let Some(allowed) = self.setting(provider, suffix) {
            let real = Path::new(path).canonicalize().map_err(unreadable)?;
            let mut roots = split_list(allowed).filter_map(|root| Path::new(root).canonicalize().ok());
            if !roots.any(|root| real.starts_with(root)) {
                return Err(format!("{path} is outside {PROVIDERS}.{provider}.{suffix}: add its directory"));
            }
        }
        read(path).map_err(unreadable)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "the providers read real files")]

    use super::*;

    /// Expands a value with the providers `env`, `file` and `dir`, and these further settings.
    fn expand(name: &str, value: &str, settings: &[(&str, &str)]) -> Result<Option<String>, String> {
        let declared = [
            (PROVIDERS, "env, file,dir,vault"),
            ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
            ("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider"),
            ("config.providers.dir.class", "org.apache.kafka.common.config.provider.DirectoryConfigProvider"),
            ("config.providers.vault.class", "com.example.VaultProvider"),
        ];
        let providers = ConfigProviders::new(declared.into_iter().chain(settings.iter().copied()));
        Ok(providers.expand(name, value)?.map(|(value, _)| value))
    }

    #[test]
    fn providers_replace_each_placeholder_once() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().display();
        std::fs::write(folder.path().join("a.properties"), "k=old\nk=${env:PATH}\n").unwrap();
        std::fs::write(folder.path().join("b"), "whole file").unwrap();
        let value = format!("<${{file:{root}/a.properties:k}}|${{dir:{root}:b}}|${{env:PATH}}>");
        let expected = format!("<${{env:PATH}}|whole file|{}>", std::env::var("PATH").unwrap());
        assert_eq!(expand("broker.rack", &value, &[]), Ok(Some(expected)));
    }

    #[test]
    fn placeholder_without_value_is_rejected_unless_it_may_be_password() {
        for (value, reason) in [
            ("${env:GREGOR_NO_SUCH_VARIABLE}", "no text in GREGOR_NO_SUCH_VARIABLE"),
            ("${file:/no/such/file:k}", "/no/such/file cannot be read"),
            ("${dir:/etc:../etc/passwd}", "not the name of a file"),
            ("${vault:a:b}", "cannot load Java plug-ins"),
            ("${other:a}", "does not list other"),
        ] {
            let error = expand("super.users", value, &[]).unwrap_err();
            assert!(error.starts_with("super.users has ${") && error.contains(reason), "{error}");
        }
        assert_eq!(expand("ssl.key.password", "a${b:c}", &[]), Ok(None));
    }

    #[test]
    fn client_properties_are_expanded_unless_overridden() {
        let pairs = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let written = pairs(&[
            ("client.id", "${env:GREGOR_NO_SUCH_VARIABLE}"),
            ("client.id", "${env:PATH}"),
            (PROVIDERS, "env"),
            ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
        ]);
        let expected = vec![("client.id".to_owned(), std::env::var("PATH").unwrap())];
        assert_eq!(expand_client(&written), Ok(expected));
    }

    #[test]
    fn providers_keep_to_allowed_variables_and_paths() {
        let pattern =
            |pattern| expand("a.b", "${env:PATH}", &[("config.providers.env.param.allowlist.pattern", pattern)]);
        assert!(pattern("PA.*").is_ok() && pattern("PA").is_err());
        let folder = tempfile::tempdir().unwrap();
        let allowed = folder.path().join("allowed");
        std::fs::create_dir(&allowed).unwrap();
        std::fs::write(allowed.join("inside"), "1").unwrap();
        std::fs::write(folder.path().join("outside"), "2").unwrap();
        std::os::unix::fs::symlink("../outside", allowed.join("link")).unwrap();
        let allowed = allowed.to_str().unwrap();
        let settings = [("config.providers.dir.param.allowed.paths", allowed)];
        let reads = |rest: &str| expand("a.b", &format!("${{dir:{allowed}{rest}}}"), &settings).is_ok();
        assert_eq!([":inside", "/..:outside", ":link"].map(reads), [true, false, false]);
    }
}
