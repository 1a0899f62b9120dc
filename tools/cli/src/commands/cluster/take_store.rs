//! `gregor cluster take-store`: makes a cluster the owner of the object store that its brokers reach.
//!
//! The command only changes the metadata, so it needs no credentials for the store. `broker/src/remote_storage/ownership.rs`
//! does the rest.

use super::upgrade::connect;
use crate::{
    commands::BootstrapArgs,
    output::{self, CliError, OutputFormat},
    session::Dependency,
};
use client::admin::{Admin, AlterConfigOp, ConfigResource};
use collections::SortedMap;
use metadata::config::store_id;
use runtime::time;
use serde_json::json;
use std::{path::Path, time::Duration};

/// A broker notices the request within 30 seconds, and takes an empty store only a minute after that.
const TIMEOUT: Duration = Duration::from_secs(150);
const PAUSE: Duration = Duration::from_millis(500);
const BROKERS: ConfigResource = ConfigResource::Broker(None);
const PLAN: &str = "the cluster will take over the object store at the remote.log.storage.url of its brokers, and delete the \
                    objects that it does not need: first make sure that no other copy of the cluster uses that store";

/// The arguments of `gregor cluster take-store`.
#[derive(clap::Args)]
#[command(after_help = "Use it when `gregor doctor` asks for it. Without --execute, the command changes nothing.\n\n\
         Examples:\n  gregor cluster take-store --bootstrap broker-1:9092 --execute")]
pub struct TakeStoreArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Take the store over
    #[arg(long)]
    execute: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl TakeStoreArgs {
    /// Acts on the local cluster in `dir` if one is given, and otherwise on the cluster at the bootstrap servers.
    pub async fn run(self, dir: Option<&Path>) -> Result<(), CliError> {
        let session = connect(&self.bootstrap, dir).await?;
        if !self.execute {
            output::print_changes(self.output, [Ok((PLAN.to_owned(), json!({ "taken": false })))])?;
            output::advise_execute();
            return Ok(());
        }

        session.watch(Dependency::Controller, request(&session.admin)).await?;
        eprintln!("waiting for a broker to write to the object store, which can take two minutes");
        let id = time::timeout(TIMEOUT, wait_for_id(&session.admin)).await.map_err(|_| {
            CliError::new(
                "no broker can write to its object store: see `gregor doctor`; the first that can takes it over",
            )
        })??;
        let text = format!("the cluster owns the object store with id {id}");
        output::print_changes(self.output, [Ok((text, json!({ "taken": true, "id": id })))])
    }
}

async fn request(admin: &Admin) -> Result<(), CliError> {
    let change = (store_id::KEY.to_owned(), AlterConfigOp::Set(store_id::TAKE_OVER.to_owned()));
    let changes = SortedMap::from([(BROKERS, [change].into_iter().collect())]);
    for outcome in admin.incremental_alter_configs(&changes, false).await?.into_values() {
        outcome.map_err(|error| CliError::new(format!("cannot take the store over: {error}")))?;
    }
    Ok(())
}

async fn wait_for_id(admin: &Admin) -> Result<String, CliError> {
    loop {
        // The broker that is asked may not have the request in its metadata at once.
        time::sleep(PAUSE).await;
        let entries = admin.describe_configs(&[BROKERS]).await?.pop().and_then(|described| described.entries.ok());
        let id = entries.and_then(|entries| entries.get(store_id::KEY)?.value.clone());
        if let Some(id) = id.filter(|id| id != store_id::TAKE_OVER) {
            return Ok(id);
        }
    }
}
