//! Pure. Reads the properties files of servers and clients, which it distinguishes by their keys.

use super::{
    Context, EncodingMark, FileRole, Findings, FoundCluster, InputFile, file_name, keys,
    nodes::{self, NodeSource},
    refusal::{self, Refusal},
    unread,
    variables::{self, Syntax},
};
use crate::model::{Client, ClientName, ClientRole, Declaration, Gap, Origin, PropertyOwner, Setting, Settings, kind};
use config_file::properties::PropertyLine;
use metadata::config::file;
use scenario::{ScenarioError, properties_file};

/// Web pages and joined files leave these in a text.
const ZERO_WIDTH: [char; 2] = ['\u{200b}', '\u{feff}'];

/// Returns the last value of each key.
pub(super) fn parse(path: &str, text: &str) -> Result<Settings, ScenarioError> {
    let lines = config_file::properties::parse(path, text, properties_file::is_kafka_key)?;
    config_file::properties::check_decoded(path, &lines, keys::matters)?;
    Ok(to_settings(path, lines))
}

pub(super) fn to_settings(path: &str, lines: Vec<PropertyLine>) -> Settings {
    let setting =
        |(line, key, value): PropertyLine| (key, Setting::stated(value.trim().into(), Origin::at(path, line)));
    lines.into_iter().map(setting).collect()
}

/// Returns a gap if Java reads other properties in a file than its editor shows. It takes every byte for a character of
/// ISO 8859-1, and only spaces, tabs and form feeds for white space.
pub(super) fn misread_by_java(file: &InputFile) -> Option<Gap> {
    let gap = |line, cause: String, remedy: &str| Gap {
        id: "encoding".into(),
        value: file_name(&file.path).into(),
        origin: Origin::at(&file.path, line),
        cause,
        remedy: remedy.into(),
        hides: Vec::new(),
    };
    let save = "save the file as UTF-8 without a byte order mark";
    if file.mark == Some(EncodingMark::Utf16) {
        return Some(gap(1, "the file is UTF-16, in which Java finds no property".into(), save));
    }

    let written = Vec::from_iter(file.text.lines());
    let is_invisible = |symbol: char| !symbol.is_ascii() && (symbol.is_whitespace() || ZERO_WIDTH.contains(&symbol));
    for (line, key, value) in file::parse_lines(&file.text).unwrap_or_default() {
        let name = key.trim_matches(is_invisible);
        if !keys::is_known(name) && !name.starts_with("spring.") {
            continue;
        }
        // Spring Boot's relaxed names leave out the characters of the mark.
        if line == 1 && file.mark.is_some() && !name.starts_with("spring.") {
            let cause =
                format!("Java takes the byte order mark for a part of the key {name}, and so ignores that line");
            return Some(gap(line, cause, save));
        }
        let is_indented = written[line - 1].trim_ascii_start().starts_with(is_invisible);
        if is_indented || name != key || value.trim_ascii().trim_matches(is_invisible) != value.trim_ascii() {
            let cause = format!(
                "Java takes an invisible character, such as a no-break space, for a part of {name} or its value"
            );
            return Some(gap(line, cause, "type that line again"));
        }
    }
    None
}

pub(super) fn read(
    files: Vec<(&InputFile, Settings)>,
    context: &Context<'_>,
    findings: &mut Findings,
) -> Result<(), ScenarioError> {
    let mut servers = Vec::new();
    let mut misread = Vec::new();
    for (file, mut config) in files {
        for setting in config.values_mut() {
            setting.value = variables::expand(&setting.value, Syntax::Braces, &|name| context.variable(name));
        }
        let name = file_name(&file.path).to_owned();
        let origin = Origin::of_file(&file.path);

        if is_for_server(file, &config) {
            properties_file::parse_for_server(&file.path, &file.text)?;
            misread.extend(misread_by_java(file));
            servers.push(NodeSource { name, origin, config, storage: None });
            continue;
        }
        match client_roles(file, &config) {
            Ok(roles) => {
                properties_file::check_syntax(&file.path, &file.text)?;
                findings.gaps.extend(misread_by_java(file));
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
            let is_own = |gap: &&Gap| members.iter().any(|node| node.origin.file == gap.origin.file);
            deployment.gaps.extend(misread.iter().filter(is_own).cloned());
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
