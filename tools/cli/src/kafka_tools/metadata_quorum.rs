//! `kafka-metadata-quorum` (`org.apache.kafka.tools.MetadataQuorumCommand`): describes the controller quorum, and adds
//! and removes voters.

use super::{
    BOOTSTRAP, BOOTSTRAP_CONTROLLER, Tool, ToolClientConfig, action, broker_message,
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::{
    commands::{server, storage::read_directories},
    node_process,
    output::CliError,
};
use client::{
    BrokerId, WallMillis,
    admin::{QuorumDescription, QuorumReplica, VoterEndpoint},
};
use metadata::config::broker_keys;
use protocol::ids::DirectoryId;
use runtime::{task::block_on_real, time};
use std::{path::Path, process::ExitCode};

pub const TOOL: Tool = Tool {
    name: "kafka-metadata-quorum",
    about: "This tool describes and changes the metadata quorum. Its commands are describe, add-controller and \
         remove-controller.",
    options: OPTIONS,
    unsupported: &[],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    BOOTSTRAP_CONTROLLER,
    OptionSpec::value(
        &["--command-config"],
        "FILE",
        "Property file with client configs. For add-controller, it also has the configuration of that controller.",
    ),
    OptionSpec::flag(&["--status"], "Describe the quorum in short."),
    OptionSpec::flag(&["--replication"], "Describe each replica of the metadata log."),
    OptionSpec::flag(&["--human-readable"], "With --replication, show how long ago each time is."),
    OptionSpec::value(&["--controller-id", "-i"], "ID", "The controller to remove."),
    OptionSpec::value(&["--controller-directory-id", "-d"], "ID", "The directory id of the controller to remove."),
    OptionSpec::flag(&["--unregister"], "Also unregister the controller once it is removed."),
    OptionSpec::flag(&["--dry-run"], "Print what would be done, but do not do it."),
];

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    match &options.positional[..] {
        [command] if command == "describe" => describe(options)?,
        [command] if command == "add-controller" => add(options)?,
        [command] if command == "remove-controller" => remove(options)?,
        _ => return Err(CliError::new("specify one command: describe, add-controller or remove-controller")),
    }
    Ok(ExitCode::SUCCESS)
}

fn describe(options: &ToolOptions) -> Result<(), CliError> {
    let is_status = action(options, &["--status", "--replication"], "--status or --replication")? == "--status";
    let config = ToolClientConfig::new(options)?;
    block_on_real(async {
        let admin = config.admin();
        let quorum = admin.describe_quorum().await?;
        if is_status {
            print_status(&admin.describe_cluster().await?.cluster_id, &quorum);
        } else {
            print_replication(&quorum, options.has("--human-readable"));
        }
        Ok(())
    })
}

fn leader(quorum: &QuorumDescription) -> Option<&QuorumReplica> {
    quorum.voters.iter().find(|voter| voter.id == quorum.leader)
}

fn print_status(cluster_id: &str, quorum: &QuorumDescription) {
    let pair = leader(quorum).zip(quorum.voters.iter().min_by_key(|voter| voter.log_end_offset));
    let lag = pair.map_or(0, |(leader, last)| leader.log_end_offset - last.log_end_offset);
    let lag_ms = pair.and_then(|(leader, last)| Some(leader.last_caught_up?.0 - last.last_caught_up?.0));
    let replica = |replica: &QuorumReplica| {
        let directory_id = replica.directory_id.map_or("null".to_owned(), |id| format!("\"{id}\""));
        let endpoints: Vec<String> = replica.endpoints.iter().map(|endpoint| format!("\"{endpoint}\"")).collect();
        let endpoints =
            if endpoints.is_empty() { String::new() } else { format!(", \"endpoints\": [{}]", endpoints.join(", ")) };
        format!("{{\"id\": {}, \"directoryId\": {directory_id}{endpoints}}}", replica.id)
    };
    let list = |replicas: &[QuorumReplica]| replicas.iter().map(replica).collect::<Vec<_>>().join(", ");
    println!("ClusterId:              {cluster_id}");
    println!("LeaderId:               {}", quorum.leader);
    println!("LeaderEpoch:            {}", quorum.leader_epoch);
    println!("HighWatermark:          {}", quorum.high_watermark);
    println!("MaxFollowerLag:         {lag}");
    println!("MaxFollowerLagTimeMs:   {}", if lag == 0 { 0 } else { lag_ms.unwrap_or(-1) });
    println!("CurrentVoters:          [{}]", list(&quorum.voters));
    println!("CurrentObservers:       [{}]", list(&quorum.observers));
}

/// Prints the table of `ToolsUtils.prettyPrintTable`: padded cells, each followed by a tab.
fn print_replication(quorum: &QuorumDescription, is_relative: bool) {
    let end = leader(quorum).map_or(0, |leader| leader.log_end_offset);
    let time = |time: Option<WallMillis>| match time {
        Some(time) if is_relative => format!("{} ms ago", (time::wall_now() - time.0).max(0)),
        _ => time.map_or(-1, |time| time.0).to_string(),
    };
    let row = |replica: &QuorumReplica, status: &str| {
        let directory_id = replica.directory_id.unwrap_or_default();
        let offset = replica.log_end_offset;
        let numbers =
            [replica.id.to_string(), directory_id.to_string(), offset.to_string(), (end - offset).to_string()];
        [&numbers[..], &[time(replica.last_fetch), time(replica.last_caught_up), status.to_owned()]].concat()
    };
    let headings =
        ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"];
    let mut rows = vec![headings.map(String::from).to_vec()];
    rows.extend(leader(quorum).map(|leader| row(leader, "Leader")));
    rows.extend(quorum.voters.iter().filter(|voter| voter.id != quorum.leader).map(|voter| row(voter, "Follower")));
    rows.extend(quorum.observers.iter().map(|observer| row(observer, "Observer")));
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or_default();
    for row in &rows {
        println!("{}", row.iter().enumerate().map(|(at, cell)| format!("{cell:<0$}\t", width(at))).collect::<String>());
    }
}

fn add(options: &ToolOptions) -> Result<(), CliError> {
    let file = options.get("--command-config").ok_or_else(|| {
        CliError::new(
            "You must supply the configuration file of the controller you are adding when using add-controller.",
        )
    })?;
    let node = node_process::configure(&server::load(Some(Path::new(file)), &[])?)?;
    let id = node.config().id;
    let directory = &node.config().metadata_directory;
    let address = node.config().controller_address().unwrap_or_default();
    let (host, port) =
        address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?))).ok_or_else(|| {
            CliError::new(format!("process.roles in {file} has no controller: give the file of the controller to add"))
        })?;
    let listener = node.config().properties().list(broker_keys::CONTROLLER_LISTENER_NAMES)[0].to_uppercase();
    let endpoints = [VoterEndpoint { listener, host: host.trim_matches(['[', ']']).to_owned(), port }];
    let meta = read_directories(&node)?.into_iter().find(|(path, _)| path == directory).and_then(|(_, meta)| meta);
    let directory_id = meta.and_then(|meta| meta.directory_id).ok_or_else(|| {
        CliError::new(format!("{} is not formatted: run this command on the controller's host", directory.display()))
    })?;
    if !options.has("--dry-run") {
        // The file's other keys are the controller's own.
        let config = ToolClientConfig::connection_only(options)?;
        let added = block_on_real(async { config.admin().add_voter(id, directory_id, &endpoints).await });
        added.map_err(|error| CliError::new(broker_message(&error)))?;
    }
    let verb = if options.has("--dry-run") { "DRY RUN of adding" } else { "Added" };
    println!("{verb} controller {id} with directory id {directory_id} and endpoints: {}", endpoints[0]);
    Ok(())
}

fn remove(options: &ToolOptions) -> Result<(), CliError> {
    let id = BrokerId(options.number("--controller-id")?.ok_or(OptionError::Missing("controller-id"))?);
    let directory_id = DirectoryId::parse(options.required("--controller-directory-id")?).ok_or_else(|| {
        CliError::new("Failed to parse --controller-directory-id: write it as `describe --status` prints it")
    })?;
    if !options.has("--dry-run") {
        let config = ToolClientConfig::new(options)?;
        let removed = block_on_real(async { config.admin().remove_voter(id, directory_id).await });
        removed.map_err(|error| CliError::new(broker_message(&error)))?;
    }
    let verb = if options.has("--dry-run") { "DRY RUN of removing" } else { "Removed" };
    println!("{verb} KRaft controller {id} with directory id {directory_id}");
    if options.has("--unregister") && options.has("--dry-run") {
        println!("DRY RUN of unregistering KRaft controller {id}");
    } else if options.has("--unregister") {
        let config = ToolClientConfig::new(options)?;
        block_on_real(async { config.admin().unregister_controller(id).await }).map_err(|error| {
            let remedy = format!("To try again, run `kafka-cluster.sh unregister-controller --id {id}`");
            CliError::new(format!("Failed to unregister controller {id}: {} {remedy}", broker_message(&error)))
        })?;
        println!("Unregistered KRaft controller {id}");
    }
    Ok(())
}
