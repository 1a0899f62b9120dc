//! Pure. Reads the properties files of servers and clients, which it distinguishes by their keys.

use super::{
    Context, FileRole, Findings, FoundCluster, InputFile, file_name, keys,
    nodes::{self, NodeSource},
    refusal::{self, Refusal},
    unread,
    variables::{self, Syntax},
};
use crate::model::{Client, ClientName, ClientRole, Declaration, Origin, PropertyOwner, Setting, Settings, kind};
use metadata::config::file;
use scenario::{ScenarioError, properties_file};

/// Returns the last value of each key.
pub(super) fn parse(path: &str, text: &str) -> Result<Settings, ScenarioError> {
    let without_byte_order_mark = text.trim_start_matches('\u{feff}');
    let lines = file::parse_lines(without_byte_order_mark).map_err(|message| Origin::of_file(path).error(message))?;
    let mut settings = Settings::new();
    for (line, key, value) in lines {
        settings.insert(key, Setting::stated(value.trim().to_owned(), Origin::at(path, line)));
    }
    Ok(settings)
}

pub(super) fn read(
    files: Vec<(&InputFile, Settings)>,
    context: &Context<'_>,
    findings: &mut Findings,
) -> Result<(), ScenarioError> {
    let mut servers = Vec::new();
    for (file, mut config) in files {
        for setting in config.values_mut() {
            setting.value = variables::expand(&setting.value, Syntax::Braces, &|name| context.variable(name));
        }
        let name = file_name(&file.path).to_owned();
        let origin = Origin::of_file(&file.path);

        if is_for_server(file, &config) {
            properties_file::parse_for_server(&file.path, &file.text)?;
            servers.push(NodeSource { name, origin, config, storage: None });
            continue;
        }
        match client_roles(file, &config) {
            Ok(roles) => {
                properties_file::check_syntax(&file.path, &file.text)?;
                let name = ClientName::File(name);
                let is_taken = findings.clients.iter().any(|other| other.name == name && other.origin != origin);
                let name = if is_taken { ClientName::File(file.path.clone()) } else { name };
                let library = context.options.library.clone();
                let owner = PropertyOwner::Client(library.clone());
                findings.declarations.push(declaration(kind::CLIENT, &origin, &config, &owner));
                let client = Client { name, role: ClientRole::Producer, library, config, origin };
                findings.clients.extend(roles.into_iter().map(|role| Client { role, ..client.clone() }));
            }
            Err(refusal) => {
                findings.declarations.extend(unread::of_file(file, &[]));
                findings.refuse(file, refusal)?;
            }
        }
    }

    for members in nodes::group(servers) {
        let mut deployment = match &members[..] {
            [only] => Ok(nodes::uncounted(only)),
            _ => nodes::counted(&members),
        };
        if let Ok(deployment) = &mut deployment {
            let declare =
                |node: &NodeSource| declaration(kind::SERVER, &node.origin, &node.config, &PropertyOwner::Server);
            deployment.declarations = members.iter().map(declare).collect();
        }
        let NodeSource { name, origin, .. } = members[0].clone();
        findings.clusters.push(FoundCluster { name, origin, deployment });
    }
    Ok(())
}

fn declaration(kind: &str, origin: &Origin, config: &Settings, owner: &PropertyOwner) -> Declaration {
    let mut declaration = Declaration::new(kind, None, origin.clone());
    declaration.add_properties("", config, owner);
    declaration
}

fn is_for_server(file: &InputFile, config: &Settings) -> bool {
    match file.role {
        FileRole::Server => true,
        FileRole::Producer | FileRole::Consumer => false,
        // Kafka writes this file, with a `node.id`, into each log directory.
        FileRole::Named | FileRole::Found if file_name(&file.path) == "meta.properties" => false,
        FileRole::Named | FileRole::Found => has_mostly_server_keys(config),
    }
}

fn has_mostly_server_keys(config: &Settings) -> bool {
    let of_server = config.keys().filter(|key| keys::is_only_of_servers(key)).count();
    let of_client = config.keys().filter(|key| keys::is_only_of_clients(key)).count();
    of_server > of_client
}

/// Returns the clients that a file configures. One with only shared keys configures both.
fn client_roles(file: &InputFile, config: &Settings) -> Result<Vec<ClientRole>, Refusal> {
    let both = vec![ClientRole::Producer, ClientRole::Consumer];
    let mut shown = both.clone();
    shown.retain(|role| config.keys().any(|key| keys::client_role(key) == Some(*role)));
    let stated = match file.role {
        FileRole::Producer => Some(ClientRole::Producer),
        FileRole::Consumer => Some(ClientRole::Consumer),
        FileRole::Named | FileRole::Found | FileRole::Server => None,
    };

    if let Some(refusal) = refusal::of_program(file, config) {
        return Err(refusal);
    }
    if has_mostly_server_keys(config) {
        return Err(Refusal::new(file, "this file is for a server, not for a client", "name another file"));
    }
    let has_client_key = config.keys().any(|key| keys::is_of_clients(key));
    let has_only_defaults = config.is_empty() && stated.is_some();
    if !has_client_key && !has_only_defaults {
        return Err(Refusal::new(file, "no key is that of a Kafka server or client", refusal::GIVE_SUPPORTED));
    }

    match stated {
        Some(role) if shown.is_empty() || shown.contains(&role) => Ok(vec![role]),
        Some(_) => Err(Refusal::new(file, "this file is for the other kind of client", "name another file")),
        None if !shown.is_empty() => Ok(shown),
        None if file.role == FileRole::Found && !config.keys().any(|key| keys::matters(key)) => {
            Err(Refusal::new(file, "this file only says how to connect", "name another file"))
        }
        None => Ok(both),
    }
}
