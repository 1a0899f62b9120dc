//! `kafka-acls` (`org.apache.kafka.tools.AclCommand`): adds, removes and lists ACLs.
//!
//! Resources and ACLs are printed in sorted order, where Kafka's order is that of a hash table.

use super::{
    BOOTSTRAP, BOOTSTRAP_CONTROLLER, COMMAND_CONFIG, Tool, ToolClientConfig, action, broker_message,
    check_invalid_args,
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::{
    acls::{check_operation, parse_operation},
    output::CliError,
};
use client::{ClientError, admin::Admin};
use collections::{SortedMap, SortedSet};
use protocol::acl::{
    AclBinding, AclFilter, AclOperation, AclPermission, CLUSTER_NAME, PatternType, ResourceType, WILDCARD,
};
use runtime::task::block_on_real;
use std::{fmt, process::ExitCode};

const USE_BROKERS: &str = "use --bootstrap-server HOST:PORT: brokers forward requests to the controller";

pub const TOOL: Tool = Tool {
    name: "kafka-acls",
    about: "This tool helps to manage acls on kafka.",
    options: OPTIONS,
    unsupported: &[("--authorizer", USE_BROKERS), ("--authorizer-properties", USE_BROKERS)],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    BOOTSTRAP_CONTROLLER,
    COMMAND_CONFIG,
    OptionSpec::flag(&["--add"], "Add ACLs."),
    OptionSpec::flag(&["--remove"], "Remove ACLs; without a principal, all ACLs of the resources."),
    OptionSpec::flag(&["--list"], "List the ACLs of the resources, or all ACLs."),
    OptionSpec::values(&["--topic"], "TOPIC", "A topic; '*' is every topic."),
    OptionSpec::values(&["--group"], "GROUP", "A group; '*' is every group."),
    OptionSpec::flag(&["--cluster"], "The cluster."),
    OptionSpec::values(&["--transactional-id"], "ID", "A transactional id; '*' is every id."),
    OptionSpec::values(&["--delegation-token"], "ID", "A delegation token. Its ACLs have no effect in gregor."),
    OptionSpec::values(&["--user-principal"], "USER", "An owner of tokens. Its ACLs have no effect in gregor."),
    OptionSpec::value(
        &["--resource-pattern-type"],
        "TYPE",
        "literal (the default) or prefixed; to list or remove, also any, or match for every ACL that applies.",
    ),
    OptionSpec::values(&["--operation"], "OPERATION", "An operation, such as Read or Write (default: All)."),
    OptionSpec::values(&["--allow-principal"], "TYPE:NAME", "A principal to allow; User:* is every user."),
    OptionSpec::values(&["--deny-principal"], "TYPE:NAME", "A principal to deny, whatever other ACLs allow."),
    OptionSpec::values(&["--allow-host"], "ADDRESS", "An IP address for --allow-principal (default: *)."),
    OptionSpec::values(&["--deny-host"], "ADDRESS", "An IP address for --deny-principal (default: *)."),
    OptionSpec::values(&["--principal"], "TYPE:NAME", "List only the ACLs of this principal."),
    OptionSpec::flag(&["--producer"], "Write, Describe and Create on the topics; Write and Describe on the ids."),
    OptionSpec::flag(&["--consumer"], "Read and Describe on the topics, and Read on the groups."),
    OptionSpec::flag(&["--idempotent"], "With --producer, also IdempotentWrite on the cluster."),
    OptionSpec::flag(&["--force"], "Assume Yes to all queries and do not prompt."),
];

const RULES: &[(&str, &[&str])] = &[
    ("--producer", &["--add", "--remove"]),
    ("--consumer", &["--add", "--remove"]),
    ("--allow-principal", &["--add", "--remove"]),
    ("--allow-host", &["--add", "--remove"]),
    ("--deny-principal", &["--add", "--remove"]),
    ("--deny-host", &["--add", "--remove"]),
    ("--principal", &["--list"]),
];

/// A role implies its operations, and only allows.
const ROLE_RULES: &[(&str, &[&str])] = &[("--operation", &[]), ("--deny-principal", &[]), ("--deny-host", &[])];

const RESOURCE_OPTIONS: &[(&str, ResourceType)] = &[
    ("--topic", ResourceType::Topic),
    ("--group", ResourceType::Group),
    ("--transactional-id", ResourceType::TransactionalId),
    ("--delegation-token", ResourceType::DelegationToken),
    ("--user-principal", ResourceType::User),
];

/// The value of `--resource-pattern-type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PatternChoice {
    Specific(PatternType),
    Any,
    Match,
}

/// Kafka's `ResourcePattern` and `ResourcePatternFilter`, which print alike.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern {
    resource_type: ResourceType,
    name: String,
    choice: PatternChoice,
}

/// Kafka's `AccessControlEntry`: an ACL without its resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    principal: String,
    host: String,
    operation: AclOperation,
    permission: AclPermission,
}

type Entries = SortedMap<Pattern, SortedSet<Entry>>;

impl Pattern {
    /// Returns the filter for one ACL of this pattern, or for all of them.
    fn filter(&self, entry: Option<&Entry>) -> AclFilter {
        AclFilter {
            resource_type: Some(self.resource_type),
            pattern_type: if let PatternChoice::Specific(specific) = self.choice { Some(specific) } else { None },
            matches_patterns: self.choice == PatternChoice::Match,
            resource_name: Some(self.name.clone()),
            principal: entry.map(|entry| entry.principal.clone()),
            host: entry.map(|entry| entry.host.clone()),
            operation: entry.map(|entry| entry.operation),
            permission: entry.map(|entry| entry.permission),
        }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let choice: &dyn fmt::Display = match &self.choice {
            PatternChoice::Specific(specific) => specific,
            PatternChoice::Any => &"ANY",
            PatternChoice::Match => &"MATCH",
        };
        write!(f, "ResourcePattern(resourceType={}, name={}, patternType={choice})", self.resource_type, self.name)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, host, operation, permission } = self;
        write!(f, "(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let command = action(options, &["--list", "--add", "--remove"], "--list, --add, --remove.")?;
    check_options(options, command)?;
    let config = ToolClientConfig::new(options)?;
    block_on_real(async {
        let admin = config.admin();
        match command {
            "--add" => add(&admin, entries(options)?).await,
            "--remove" => remove(&admin, entries(options)?, options.has("--force")).await,
            _ => list(&admin, &patterns(options)?, &principals(options, "--principal")?).await,
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

/// `AclCommandOptions.checkArgs`, and unlike Kafka no stray word: it is usually a `*` that the shell has expanded.
fn check_options(options: &ToolOptions, command: &str) -> Result<(), CliError> {
    if let Some(word) = options.positional.first() {
        return Err(CliError::new(format!("{}: quote a * for the shell", OptionError::Unknown(word.clone()))));
    }
    check_invalid_args(options, command, RULES)?;
    let has = |option| options.has(option);
    for role in ["--producer", "--consumer"].into_iter().filter(|role| has(role)) {
        check_invalid_args(options, role, ROLE_RULES)?;
    }
    let has_producer_resource = !has("--producer") && (has("--cluster") || has("--transactional-id"));
    let problem = if has("--producer") && !has("--topic") {
        "With --producer you must specify a --topic"
    } else if has("--idempotent") && !has("--producer") {
        "The --idempotent option is only available if --producer is set"
    } else if has("--consumer") && (!has("--topic") || !has("--group") || has_producer_resource) {
        "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should \
         be specified."
    } else {
        return Ok(());
    };
    Err(CliError::new(problem))
}

fn command_error(error: ClientError) -> CliError {
    CliError::new(format!("Error while executing ACL command: {}", broker_message(&error)))
}

fn patterns(options: &ToolOptions) -> Result<SortedSet<Pattern>, CliError> {
    let literal = PatternChoice::Specific(PatternType::Literal);
    let choice = match options.get("--resource-pattern-type").unwrap_or("literal").to_lowercase().as_str() {
        "literal" => literal,
        "prefixed" => PatternChoice::Specific(PatternType::Prefixed),
        "any" => PatternChoice::Any,
        "match" => PatternChoice::Match,
        other => {
            let advice = "use literal, prefixed, any or match";
            return Err(CliError::new(format!("Unknown resource-pattern-type: {other}: {advice}")));
        }
    };
    let mut patterns = SortedSet::new();
    for &(option, resource_type) in RESOURCE_OPTIONS {
        patterns.extend(options.all(option).map(|name| Pattern {
            resource_type,
            name: name.trim().to_owned(),
            choice,
        }));
    }
    if options.has("--idempotent") || (options.has("--cluster") && choice == literal) {
        let name = CLUSTER_NAME.to_owned();
        patterns.insert(Pattern { resource_type: ResourceType::Cluster, name, choice: literal });
    }
    Ok(patterns)
}

fn principals<'a>(options: &'a ToolOptions, option: &'a str) -> Result<SortedSet<&'a str>, CliError> {
    let invalid = |text| format!("expected a string in format principalType:principalName but got {text}");
    let check = |text: &'a str| if text.contains(':') { Ok(text.trim()) } else { Err(CliError::new(invalid(text))) };
    options.all(option).map(check).collect()
}

/// Returns the operations that the options give to a resource type: those of `--operation`, or those of the roles.
fn operations(options: &ToolOptions, resource_type: ResourceType) -> Result<Vec<AclOperation>, CliError> {
    use AclOperation::*;
    let is_producer = options.has("--producer");
    let is_consumer = options.has("--consumer");
    if !is_producer && !is_consumer {
        let named = options.all("--operation").map(parse_operation).collect::<Result<Vec<_>, _>>()?;
        named.iter().try_for_each(|operation| check_operation(resource_type, *operation))?;
        return Ok(if named.is_empty() { vec![All] } else { named });
    }
    let roles: [(bool, ResourceType, &[AclOperation]); 5] = [
        (is_producer, ResourceType::Topic, &[Write, Describe, Create]),
        (is_producer, ResourceType::TransactionalId, &[Write, Describe]),
        (options.has("--idempotent"), ResourceType::Cluster, &[IdempotentWrite]),
        (is_consumer, ResourceType::Topic, &[Read, Describe]),
        (is_consumer, ResourceType::Group, &[Read]),
    ];
    let applying = roles.into_iter().filter(|(is_given, of, _)| *is_given && *of == resource_type);
    Ok(applying.flat_map(|(_, _, operations)| operations.iter().copied()).collect())
}

/// Returns the ACLs that the options name for each resource, which are none without a principal.
fn entries(options: &ToolOptions) -> Result<Entries, CliError> {
    let mut subjects = Vec::new();
    for (permission, principal_option, host_option) in [
        (AclPermission::Allow, "--allow-principal", "--allow-host"),
        (AclPermission::Deny, "--deny-principal", "--deny-host"),
    ] {
        let every_host = (!options.has(host_option)).then_some(WILDCARD);
        for principal in principals(options, principal_option)? {
            subjects
                .extend(options.all(host_option).chain(every_host).map(|host| (permission, principal, host.trim())));
        }
    }
    let mut entries = Entries::new();
    for pattern in patterns(options)? {
        for operation in operations(options, pattern.resource_type)? {
            let entry = |&(permission, principal, host): &(_, &str, &str)| Entry {
                principal: principal.to_owned(),
                host: host.to_owned(),
                operation,
                permission,
            };
            entries.entry(pattern.clone()).or_default().extend(subjects.iter().map(entry));
        }
    }
    if entries.is_empty() {
        return Err(CliError::new(
            "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or \
             --delegation-token <Delegation Token ID>",
        ));
    }
    Ok(entries)
}

fn indented<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> String {
    entries.into_iter().map(|entry| format_lines!("\t{entry}\n")).collect()
}

async fn add(admin: &Admin, entries: Entries) -> Result<(), CliError> {
    for (pattern, entries) in entries {
        let PatternChoice::Specific(pattern_type) = pattern.choice else {
            return Err(CliError::new("'--resource-pattern-type' must be literal or prefixed when adding acls."));
        };
        if entries.is_empty() {
            let options = "--allow-principal, --deny-principal";
            return Err(CliError::new(format!("You must specify one of: {options} when trying to add ACLs.")));
        }
        let binding = |Entry { principal, host, operation, permission }| {
            let resource_type = pattern.resource_type;
            let resource_name = pattern.name.clone();
            AclBinding { resource_type, pattern_type, resource_name, principal, host, operation, permission }
        };
        let existing = admin.describe_acls(&pattern.filter(None), None).await.map_err(command_error)?;
        let (present, missing): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|entry| existing.contains(&binding(entry.clone())));
        for entry in present.iter() {
            println!("Acl (pattern={pattern}, entry={entry}) already exists.");
        }
        if !missing.is_empty() {
            println!("Adding ACLs for resource `{pattern}`: ");
            print!(" {}\n", indented(&missing));
            admin.create_acls(&missing.into_iter().map(binding).collect::<Vec<_>>()).await.map_err(command_error)?;
        }
    }
    Ok(())
}

async fn remove(admin: &Admin, entries: Entries, is_forced: bool) -> Result<(), CliError> {
    for (pattern, entries) in entries {
        let (action, filters) = if entries.is_empty() {
            ("delete all ACLs for".to_owned(), vec![pattern.filter(None)])
        } else {
            let filters = entries.iter().map(|entry| pattern.filter(Some(entry))).collect();
            (format!("remove ACLs: \n {} from", indented(&entries)), filters)
        };
        if is_forced
            || confirm(&format!(
                "Are you sure you want to {action} {}? (y/n)",
                format_lines!("resource filter `{pattern}`")
            ))?
        {
            admin.delete_acls(&filters).await.map_err(command_error)?;
        }
    }
    Ok(())
}

fn confirm(prompt: &str) -> Result<bool, CliError> {
    print!("{prompt}\n");
    let mut line = String::new();
    if std::io::stdin().read_line(&mut line)? == 0 {
        return Err(CliError::new("the input has ended: use --force to remove ACLs without a prompt"));
    }
    Ok(line.trim().eq_ignore_ascii_case("y"))
}

async fn list(admin: &Admin, patterns: &SortedSet<Pattern>, principals: &SortedSet<&str>) -> Result<(), CliError> {
    let mut found = Entries::new();
    let filters = patterns.iter().map(|pattern| pattern.filter(None));
    for filter in filters.chain(patterns.is_empty().then(AclFilter::default)) {
        for acl in admin.describe_acls(&filter, None).await.map_err(command_error)? {
            let AclBinding { resource_type, pattern_type, resource_name, principal, host, operation, permission } = acl;
            let pattern = Pattern { resource_type, name: resource_name, choice: PatternChoice::Specific(pattern_type) };
            found.entry(pattern).or_default().insert(Entry { principal, host, operation, permission });
        }
    }
    let print = |principal: Option<&str>| {
        for (pattern, entries) in &found {
            let lines = indented(entries.iter().filter(|entry| principal.is_none_or(|name| entry.principal == name)));
            if !lines.is_empty() {
                println!("Current ACLs for resource `{pattern}`:");
                print!("{lines}\n");
            }
        }
    };
    if principals.is_empty() {
        print(None);
    }
    for principal in principals {
        println!("ACLs for principal `{principal}`");
        print(Some(principal));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Vec<String>, String> {
        let options = ToolOptions::parse(OPTIONS, line.split(' ').map(String::from)).expect("valid");
        let entries = check_options(&options, "--add").and_then(|()| entries(&options)).map_err(|it| it.message)?;
        let line = |(pattern, entries): (Pattern, SortedSet<Entry>)| {
            entries.iter().fold(pattern.name, |line, entry| format!("{line} {}@{}", entry.operation, entry.host))
        };
        Ok(entries.into_iter().map(line).collect())
    }

    #[test]
    fn roles_expand_to_operations_of_kafka() {
        let line = "--allow-principal U:a --producer --consumer --idempotent --topic t --group g --transactional-id x";
        let expected = [
            "t READ@* WRITE@* CREATE@* DESCRIBE@*",
            "g READ@*",
            "kafka-cluster IDEMPOTENT_WRITE@*",
            "x WRITE@* DESCRIBE@*",
        ];
        assert_eq!(parse(line).unwrap(), expected);
        assert_eq!(parse("--deny-principal U:a --deny-host ::1 --group g").unwrap(), ["g ALL@::1"]);
    }

    #[test]
    fn options_are_rejected_when_they_name_no_effective_acl() {
        for (line, expected) in [
            ("--allow-principal a --topic t", "principalType:principalName"),
            ("--allow-principal U:a --group g --operation Write", "GROUP only supports"),
            ("--allow-principal U:a --producer --topic t --operation Read", "can't be used with"),
            ("--allow-principal U:a --consumer --topic t", "--group"),
            ("--allow-principal U:a --topic one.txt two.txt", "quote a *"),
            ("--allow-principal U:a", "at least one resource"),
        ] {
            assert!(parse(line).is_err_and(|message| message.contains(expected)), "{line}");
        }
    }
}
