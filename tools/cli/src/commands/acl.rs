//! `gregor acl`: creates, lists and deletes ACLs, and explains which rule decides a request.

use super::{BootstrapArgs, Intent};
use crate::{
    acls::{check_operation, exact_filter, parse_operation},
    output::{self, CliError, OutputFormat},
    properties::split_list,
    session::{Dependency, Session},
};
use clap::Subcommand;
use client::admin::{Admin, ConfigResource};
use collections::SortedSet;
use metadata::{
    config::{Properties, broker_keys},
    image::AclImage,
};
use protocol::{
    acl::{AclBinding, AclFilter, AclOperation, AclPermission, CLUSTER_NAME, PatternType, ResourceType, WILDCARD},
    ids::BrokerId,
};
use runtime::{task::block_on_real, time};
use serde_json::{Value, json};
use socket_server::authorizer::{Authorizer, Principal, Requester, Resource, Verdict, remedy};
use std::{net::IpAddr, process::ExitCode, time::Duration};

/// How long `create` and `delete` wait for all brokers to apply the change.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The broker keys that [`Authorizer::new`] reads.
const AUTHORIZER_KEYS: [&str; 3] = [
    broker_keys::AUTHORIZER_CLASS_NAME.name(),
    broker_keys::SUPER_USERS.name(),
    broker_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name(),
];
const HEADINGS: [&str; 7] = ["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE TYPE", "NAME", "PATTERN", "HOST"];

/// Create, list and delete ACLs, and explain why a request is allowed or denied
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor acl create alice read,write topic:orders\n  gregor acl create alice read \
         group:billing- --prefixed\n  gregor acl list --user alice\n  gregor acl explain alice write topic:orders")]
pub struct AclArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table", global = true)]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create ACLs, and wait until the brokers apply them
    Create(BindingArgs),
    /// List ACLs
    List {
        /// Only the ACLs that apply to this user, including those for every user
        #[arg(long, value_parser = principal)]
        user: Option<String>,
        /// Only the ACLs that apply to this resource, including those for a prefix or for every name
        #[arg(long, value_parser = NamedResource::parse)]
        resource: Option<NamedResource>,
    },
    /// Delete the ACLs that `create` makes from the same arguments
    Delete(BindingArgs),
    /// Show which rule allows or denies an operation; exit with 1 if it is denied
    Explain(ExplainArgs),
}

#[derive(clap::Args)]
struct BindingArgs {
    /// User name, or '*' for every user
    #[arg(value_parser = principal)]
    user: String,
    /// Operations, separated by commas: read, write, create, delete, alter, describe, describe-configs, all, ..
    operations: String,
    /// topic:NAME, group:ID, transactional-id:ID or cluster; the name '*' is every name
    #[arg(value_parser = NamedResource::parse)]
    resource: NamedResource,
    /// Apply to every name that starts with the resource's name
    #[arg(long)]
    prefixed: bool,
    /// Deny the operations, whatever other ACLs allow
    #[arg(long)]
    deny: bool,
    /// Apply only to clients with this IP address
    #[arg(long, value_name = "IP")]
    host: Option<IpAddr>,
}

#[derive(clap::Args)]
struct ExplainArgs {
    /// User name
    #[arg(value_parser = principal)]
    user: String,
    /// Operation, such as read, write or describe-configs
    operation: String,
    /// topic:NAME, group:ID, transactional-id:ID or cluster
    #[arg(value_parser = NamedResource::parse)]
    resource: NamedResource,
    /// The client's IP address; without it, only the ACLs for every host apply
    #[arg(long, value_name = "IP")]
    host: Option<IpAddr>,
    /// The broker whose configuration and ACLs decide (default: the one with the lowest ID)
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
}

/// A resource on the command line.
#[derive(Clone)]
struct NamedResource {
    resource_type: ResourceType,
    name: String,
}

impl NamedResource {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let (resource_type, name) = match text.split_once(':').filter(|(_, name)| !name.is_empty()) {
            Some(("topic", name)) => (ResourceType::Topic, name),
            Some(("group", name)) => (ResourceType::Group, name),
            Some(("transactional-id", name)) => (ResourceType::TransactionalId, name),
            None if text == "cluster" => (ResourceType::Cluster, CLUSTER_NAME),
            _ => return Err("write topic:NAME, group:ID, transactional-id:ID or cluster"),
        };
        Ok(Self { resource_type, name: name.to_owned() })
    }

    fn as_resource(&self) -> Resource<'_> {
        match self.resource_type {
            ResourceType::Topic => Resource::Topic(&self.name),
            ResourceType::Group => Resource::Group(&self.name),
            ResourceType::TransactionalId => Resource::TransactionalId(&self.name),
            ResourceType::Cluster => Resource::Cluster,
            ResourceType::DelegationToken | ResourceType::User => unreachable!("`parse` returns neither"),
        }
    }

    /// Returns the filter for every ACL that applies to the resource.
    fn filter(&self) -> AclFilter {
        let resource_type = Some(self.resource_type);
        let resource_name = Some(self.name.clone());
        AclFilter { resource_type, resource_name, matches_patterns: true, ..AclFilter::default() }
    }
}

/// Parses `alice` or `User:alice`.
fn principal(text: &str) -> Result<String, &'static str> {
    let name = text.strip_prefix("User:").unwrap_or(text);
    if name.is_empty() { Err("write a user name, such as alice") } else { Ok(format!("User:{name}")) }
}

impl BindingArgs {
    fn bindings(&self) -> Result<Vec<AclBinding>, CliError> {
        let NamedResource { resource_type, name } = &self.resource;
        if name.ends_with('*') && (self.prefixed || name != WILDCARD) {
            return Err(CliError::usage(
                "a * only stands for a whole name: write the prefix without it, and --prefixed",
            ));
        }
        let binding = |text| {
            let operation = parse_operation(text)?;
            check_operation(*resource_type, operation)?;
            Ok(AclBinding {
                resource_type: *resource_type,
                pattern_type: if self.prefixed { PatternType::Prefixed } else { PatternType::Literal },
                resource_name: name.clone(),
                principal: self.user.clone(),
                host: self.host.map_or_else(|| WILDCARD.to_owned(), |host| host.to_string()),
                operation,
                permission: if self.deny { AclPermission::Deny } else { AclPermission::Allow },
            })
        };
        let bindings: Vec<AclBinding> = split_list(&self.operations).map(binding).collect::<Result<_, CliError>>()?;
        if bindings.is_empty() { Err(CliError::usage("write an operation, such as read")) } else { Ok(bindings) }
    }
}

impl AclArgs {
    /// Runs the selected `gregor acl` subcommand. `create` and `delete` print the ACLs that they changed.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let dependency = match &self.command {
            Command::List { .. } | Command::Explain(_) => Dependency::Brokers,
            // A usage error is reported even without a cluster.
            Command::Create(arguments) | Command::Delete(arguments) => {
                arguments.bindings().map(|_| Dependency::Controller)?
            }
        };
        block_on_real(async {
            let session = self.bootstrap.connect(self.command.intent()).await?;
            session.watch(dependency, self.command.run(&session, self.output)).await
        })
    }
}

impl Command {
    fn intent(&self) -> Intent {
        match self {
            Self::List { .. } | Self::Explain(_) => Intent::Read,
            Self::Create(_) | Self::Delete(_) => Intent::Change,
        }
    }

    async fn run(self, session: &Session, format: OutputFormat) -> Result<ExitCode, CliError> {
        let admin = &session.admin;
        let acls = match self {
            Self::Explain(request) => return request.explain(session, format).await,
            Self::List { user, resource } => {
                let filter = resource.as_ref().map(NamedResource::filter).unwrap_or_default();
                let mut acls = admin.describe_acls(&filter, None).await?;
                if let Some(user) = user {
                    acls.retain(|acl| acl.principal == user || acl.principal == protocol::acl::WILDCARD_PRINCIPAL);
                }
                acls
            }
            Self::Create(arguments) => {
                let acls = arguments.bindings()?;
                admin.create_acls(&acls).await.map_err(|error| CliError::of_change("the ACLs", error))?;
                wait_for_brokers(admin, &arguments.resource, |found| acls.iter().all(|it| found.contains(it))).await;
                acls.into_iter().collect()
            }
            Self::Delete(arguments) => {
                let filters: Vec<AclFilter> = arguments.bindings()?.iter().map(exact_filter).collect();
                let acls = admin.delete_acls(&filters).await.map_err(|error| CliError::of_change("the ACLs", error))?;
                if acls.is_empty() {
                    return Err(CliError::new("there is no such ACL: see `gregor acl list`"));
                }
                wait_for_brokers(admin, &arguments.resource, |found| found.is_disjoint(&acls)).await;
                acls
            }
        };
        let rows: Vec<Vec<String>> = acls.iter().map(row).collect();
        output::print_rows(format, &HEADINGS, &rows).map(|()| ExitCode::SUCCESS)
    }
}

fn row(acl: &AclBinding) -> Vec<String> {
    let AclBinding { resource_type, pattern_type, resource_name, principal, host, operation, permission } = acl;
    let cells: [&dyn ToString; 7] =
        [principal, permission, operation, resource_type, resource_name, pattern_type, host];
    cells.map(ToString::to_string).into()
}

/// Waits until the ACLs of `resource` show the change on every broker, so that the next command can rely on it. The
/// change is committed, so a failure here is only a warning.
async fn wait_for_brokers(
    admin: &Admin,
    resource: &NamedResource,
    is_applied: impl Fn(&SortedSet<AclBinding>) -> bool,
) {
    let wait = async {
        for broker in admin.describe_cluster().await?.brokers {
            while !is_applied(&admin.describe_acls(&resource.filter(), Some(broker.broker_id)).await?) {
                time::sleep(Duration::from_millis(20)).await;
            }
        }
        Ok::<_, client::ClientError>(())
    };
    if !matches!(time::timeout(PROPAGATION_TIMEOUT, wait).await, Ok(Ok(()))) {
        eprintln!("gregor: the change is committed, but not every broker has confirmed it yet");
    }
}

impl ExplainArgs {
    /// Decides as the broker does: with its authorizer, its configuration and its ACLs.
    async fn explain(&self, session: &Session, format: OutputFormat) -> Result<ExitCode, CliError> {
        let operation = parse_operation(&self.operation)?;
        check_operation(self.resource.resource_type, operation)?;
        if operation == AclOperation::All {
            return Err(CliError::usage("no request needs the operation All: write one, such as read"));
        }
        if let Some(broker) = self.broker {
            session.require_broker(BrokerId(broker)).await?;
        }
        let admin = &session.admin;
        let lowest = admin.describe_cluster().await?.brokers.iter().map(|broker| broker.broker_id).min();
        let broker = self.broker.map(BrokerId).or(lowest).ok_or_else(|| CliError::new("the cluster has no broker"))?;
        let authorizer = authorizer_of(admin, broker).await?;
        let mut acls = AclImage::default();
        if authorizer.is_enabled() {
            acls = admin.describe_acls(&self.resource.filter(), Some(broker)).await?.into_iter().collect();
        }
        let principal = Principal::parse(&self.user);
        let resource = self.resource.as_resource();
        let verdict =
            authorizer.decide(&acls, Requester { principal: &principal, host: self.host }, operation, resource);
        let (reason, acl) = match verdict {
            Verdict::NoAuthorizer => ("authorizer.class.name is not set", None),
            Verdict::SuperUser => ("the user is in super.users", None),
            Verdict::Allowed(acl) => ("an ACL allows it, and none denies it", Some(acl)),
            Verdict::Unprotected => ("the resource has no ACL, and allow.everyone.if.no.acl.found is true", None),
            Verdict::Denied(acl) => ("an ACL denies it", Some(acl)),
            Verdict::NotAllowed => ("no ACL allows it", None),
        };
        let is_allowed = verdict.is_allowed();
        let remedy = (!is_allowed).then(|| remedy(verdict, &principal, operation, resource));
        match format {
            OutputFormat::Table => {
                println!("{}: {reason}", if is_allowed { "allowed" } else { "denied" });
                if let Some(acl) = acl {
                    output::print_rows(OutputFormat::Table, &HEADINGS, &[row(acl)])?;
                }
                if let Some(remedy) = remedy {
                    println!("to change that: {remedy}");
                }
            }
            OutputFormat::Json => {
                let acl = acl.map(|acl| HEADINGS.map(output::json_key).into_iter().zip(row(acl)).collect::<Value>());
                output::print_json(&json!({ "allowed": is_allowed, "reason": reason, "acl": acl, "remedy": remedy }))?;
            }
        }
        Ok(ExitCode::from(u8::from(!is_allowed)))
    }
}

async fn authorizer_of(admin: &Admin, broker: BrokerId) -> Result<Authorizer, CliError> {
    let described = admin.describe_configs(&[ConfigResource::Broker(Some(broker))]).await?.pop();
    let missing = || CliError::new(format!("broker {broker}: missing from the DescribeConfigs response"));
    let entries = described.ok_or_else(missing)?.entries?;
    let mut properties = Properties::new();
    for key in AUTHORIZER_KEYS {
        match entries.get(key) {
            // Apache Kafka hides the keys that are not in its `ConfigDef`.
            Some(entry) if entry.is_sensitive => {
                return Err(CliError::new(format!("broker {broker} hides {key}: use `gregor acl list` instead")));
            }
            Some(entry) if entry.value.is_some() => {
                properties = properties.with(key, entry.value.as_deref().unwrap_or_default())?;
            }
            Some(_) | None => {}
        }
    }
    Ok(Authorizer::new(&properties))
}
