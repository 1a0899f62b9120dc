//! Pure. Command-line parsing as in Kafka's tools (`joptsimple.OptionParser(false)`, `CommandLineUtils`).
//!
//! Option names cannot be abbreviated. A value follows a space or an equals sign. Some options can be repeated.
//!
//! The parser is hand-written because `clap` and `lexopt` read `-daemon` as six short options, `getopts` does not take
//! an optional value after a space (`--state stable`), and Kafka's messages would have to be rebuilt from their errors.

/// The definition of one command-line option.
#[derive(Clone, Copy, Debug)]
pub struct OptionSpec {
    /// The option's names with their dashes, the canonical one first.
    pub names: &'static [&'static str],
    /// The value's placeholder in the help text, or `None` for a flag.
    pub value: Option<&'static str>,
    /// The value used if the option is given without one, or `None` if the value is required.
    pub default_value: Option<&'static str>,
    /// Whether the option may be given more than once.
    pub is_repeatable: bool,
    /// The description that `--help` prints.
    pub help: &'static str,
}

impl OptionSpec {
    /// Defines an option without a value.
    pub const fn flag(names: &'static [&'static str], help: &'static str) -> Self {
        Self { names, value: None, default_value: None, is_repeatable: false, help }
    }

    /// Defines an option that requires a value.
    pub const fn value(names: &'static [&'static str], value: &'static str, help: &'static str) -> Self {
        Self { names, value: Some(value), default_value: None, is_repeatable: false, help }
    }

    /// Defines a repeatable option that requires a value.
    pub const fn values(names: &'static [&'static str], value: &'static str, help: &'static str) -> Self {
        Self { names, value: Some(value), default_value: None, is_repeatable: true, help }
    }

    /// Defines an option whose value defaults to `default_value` if omitted.
    pub const fn optional(
        names: &'static [&'static str],
        value: &'static str,
        default_value: &'static str,
        help: &'static str,
    ) -> Self {
        Self { names, value: Some(value), default_value: Some(default_value), is_repeatable: false, help }
    }
}

/// Returns whether `written` stands for the option `name`. A long option may have one dash.
pub fn is_spelling_of(written: &str, name: &str) -> bool {
    written == name || (written.starts_with('-') && name.strip_prefix('-') == Some(written))
}

/// An invalid command line. The messages are Kafka's where Kafka has an equivalent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    /// The option is not recognized.
    #[error("{0} is not a recognized option")]
    Unknown(String),
    /// The option requires a value and has none.
    #[error("Option {0} requires an argument")]
    MissingValue(&'static str),
    /// A flag was given a value.
    #[error("Option {0} takes no argument")]
    UnexpectedValue(&'static str),
    /// A non-repeatable option was given more than once.
    #[error("Found multiple arguments for option {0}, but you asked for only one")]
    Repeated(&'static str),
    /// The value is not a valid number.
    #[error("Cannot parse argument '{value}' of option {option}")]
    InvalidNumber {
        /// The option's name.
        option: &'static str,
        /// The value that failed to parse.
        value: String,
    },
    /// A required option is missing.
    #[error("Missing required argument \"[{0}]\"")]
    Missing(&'static str),
}

/// The parsed command line of one of Kafka's tools.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ToolOptions {
    given: Vec<(&'static str, String)>,
    /// The arguments that are not options, including all after `--`.
    pub positional: Vec<String>,
}

impl ToolOptions {
    /// Parses `arguments` according to `specs`.
    ///
    /// # Errors
    /// An option is unknown, has a missing or unexpected value, or is repeated although it is not repeatable.
    pub fn parse(specs: &[OptionSpec], arguments: impl IntoIterator<Item = String>) -> Result<Self, OptionError> {
        let mut options = Self::default();
        let mut arguments = arguments.into_iter().peekable();
        while let Some(argument) = arguments.next() {
            if argument == "--" {
                options.positional.extend(arguments);
                break;
            }
            if !argument.starts_with('-') || argument == "-" {
                options.positional.push(argument);
                continue;
            }
            let (name, inline_value) = match argument.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (argument.as_str(), None),
            };
            let spec = specs.iter().find(|spec| spec.names.iter().any(|known| is_spelling_of(name, known)));
            let spec = spec.ok_or_else(|| OptionError::Unknown(name.to_owned()))?;
            let canonical = spec.names[0];
            let value = match (spec.value, inline_value) {
                (Some(_), Some(value)) => value,
                (Some(_), None) => match spec.default_value {
                    Some(default_value) if arguments.peek().is_none_or(|next| next.starts_with('-')) => {
                        default_value.to_owned()
                    }
                    _ => arguments.next().ok_or(OptionError::MissingValue(canonical))?,
                },
                (None, None) => String::new(),
                (None, Some(_)) => return Err(OptionError::UnexpectedValue(canonical)),
            };
            if spec.value.is_some() && !spec.is_repeatable && options.has(canonical) {
                return Err(OptionError::Repeated(canonical));
            }
            options.given.push((canonical, value));
        }
        Ok(options)
    }

    /// Returns whether the option with this canonical name was given.
    pub fn has(&self, name: &str) -> bool {
        self.given.iter().any(|(given, _)| *given == name)
    }

    /// Returns the last value of the option with this canonical name.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.given.iter().rev().find(|(given, _)| *given == name).map(|(_, value)| value.as_str())
    }

    /// Returns the value of a required option.
    ///
    /// # Errors
    /// The option is missing.
    pub fn required(&self, name: &'static str) -> Result<&str, OptionError> {
        self.get(name).ok_or(OptionError::Missing(name.trim_start_matches('-')))
    }

    /// Returns all values of the option with this canonical name, in command-line order.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.given.iter().filter(move |(given, _)| *given == name).map(|(_, value)| value.as_str())
    }

    /// Returns the canonical name and the value of every option, in command-line order.
    pub fn in_order(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.given.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// Parses the value of an option as a number. Returns `None` if the option is absent.
    ///
    /// # Errors
    /// The value is not a valid `T`.
    pub fn number<T: std::str::FromStr>(&self, option: &'static str) -> Result<Option<T>, OptionError> {
        let parse =
            |value: &str| value.parse().map_err(|_| OptionError::InvalidNumber { option, value: value.to_owned() });
        self.get(option).map(parse).transpose()
    }

    /// Returns the `key=value` pairs of an option, in order. A pair without an equals sign has an empty value.
    pub fn pairs<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.all(name).map(|pair| pair.split_once('=').unwrap_or((pair, "")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPECS: &[OptionSpec] = &[
        OptionSpec::flag(&["--list"], ""),
        OptionSpec::value(&["--topic"], "TOPIC", ""),
        OptionSpec::values(&["--config"], "KEY=VALUE", ""),
        OptionSpec::value(&["--bootstrap-server", "--broker-list"], "HOST:PORT", ""),
        OptionSpec::optional(&["--codec"], "CODEC", "gzip", ""),
    ];

    fn parse(line: &str) -> Result<ToolOptions, OptionError> {
        ToolOptions::parse(SPECS, line.split(' ').map(String::from))
    }

    #[test]
    fn parser_accepts_value_after_space_or_equals_sign() {
        for line in ["--topic orders --list", "--topic=orders --list", "-topic orders -list", "-topic=orders -list"] {
            let options = parse(line).expect("valid");
            assert_eq!((options.get("--topic"), options.has("--list")), (Some("orders"), true), "{line}");
        }
        let options = parse("--config a=1 --config=b=2=3 file -- --list").expect("valid");
        assert_eq!(options.pairs("--config").collect::<Vec<_>>(), [("a", "1"), ("b", "2=3")]);
        assert_eq!(options.positional, ["file", "--list"]);
        assert!(!options.has("--list"));
    }

    #[test]
    fn parser_uses_default_when_optional_value_is_omitted() {
        for (line, value) in [("--codec", "gzip"), ("--codec --list", "gzip"), ("--codec lz4 --list", "lz4")] {
            assert_eq!(parse(line).expect("valid").get("--codec"), Some(value), "{line}");
        }
    }

    #[test]
    fn parser_maps_alias_to_canonical_name() {
        assert_eq!(parse("--broker-list a:1").expect("valid").get("--bootstrap-server"), Some("a:1"));
    }

    #[test]
    fn parser_reports_errors_with_kafka_messages() {
        let error_of = |line: &str| parse(line).expect_err(line).to_string();
        assert_eq!(error_of("--zookeeper x"), "--zookeeper is not a recognized option");
        assert_eq!(error_of("--lis"), "--lis is not a recognized option");
        assert_eq!(error_of("--topic"), "Option --topic requires an argument");
        assert_eq!(
            error_of("--topic a --topic b"),
            "Found multiple arguments for option --topic, but you asked for only one"
        );
        assert!(parse("--topic many").expect("valid").number::<i32>("--topic").is_err());
    }
}
