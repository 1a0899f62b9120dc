//! `gregor cluster upgrade`: finalizes `metadata.version` and the other features, the last step of a rolling
//! upgrade (KIP-778).

use crate::{
    commands::{BootstrapArgs, Intent},
    output::{self, CliError, OutputFormat},
    session::{Dependency, Session},
};
use client::{ClientError, admin::Admin};
use metadata::image::{JOURNAL_VERSION, JOURNAL_VERSION_MAX, METADATA_VERSION, SHARE_VERSION, SHARE_VERSION_MAX};
use protocol::error_code::ErrorCode;
use protocol::transaction::{TRANSACTION_VERSION, TransactionVersion};
use serde_json::Value;
use std::path::Path;

/// The arguments of `gregor cluster upgrade`.
#[derive(clap::Args)]
#[command(after_help = "Without --execute, the command only checks that every node supports the levels. Older builds \
         cannot join the cluster after an upgrade. With --dir, the command upgrades that local cluster and ignores \
         GREGOR_BOOTSTRAP and --command-config.\n\nExamples:\n  gregor cluster upgrade\n  gregor cluster upgrade \
         --bootstrap broker-1:9092 --execute")]
pub struct UpgradeArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Target metadata.version level; the default is the highest that this build supports
    #[arg(long, value_name = "LEVEL", default_value_t = metadata::image::METADATA_VERSION_RANGE.max)]
    metadata_version: i16,
    /// Target transaction.version level; the default is the highest that this build supports
    #[arg(long, value_name = "LEVEL", default_value_t = TransactionVersion::LATEST.level())]
    transaction_version: i16,
    /// Target share.version level; the default is the highest that this build supports
    #[arg(long, value_name = "LEVEL", default_value_t = SHARE_VERSION_MAX)]
    share_version: i16,
    /// Target gregor.journal.version level; the default is the highest that this build supports
    #[arg(long, value_name = "LEVEL", default_value_t = JOURNAL_VERSION_MAX)]
    journal_version: i16,
    /// Finalize the levels, which cannot be undone
    #[arg(long)]
    execute: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl UpgradeArgs {
    /// Upgrades the local cluster in `dir` if one is given, and otherwise the cluster at the bootstrap servers.
    pub async fn run(self, dir: Option<&Path>) -> Result<(), CliError> {
        let session = connect(&self.bootstrap, dir, Intent::change_if(self.execute)).await?;
        session.watch(Dependency::Controller, self.upgrade(&session.admin)).await
    }

    async fn upgrade(&self, admin: &Admin) -> Result<(), CliError> {
        let targets = [
            (METADATA_VERSION, self.metadata_version),
            (TRANSACTION_VERSION, self.transaction_version),
            (SHARE_VERSION, self.share_version),
            (JOURNAL_VERSION, self.journal_version),
        ];
        let mut rows = Vec::new();
        let mut has_change = false;
        for (feature, to) in targets {
            let from = admin.finalized_level(feature).await?;
            has_change |= from != to;
            let result = match (from == to, self.execute) {
                (true, _) => "unchanged",
                (false, false) => "can be finalized",
                (false, true) => "finalized",
            };
            rows.push(vec![Value::from(feature), from.into(), to.into(), result.into()]);
        }
        match admin.upgrade_features(&targets, !self.execute).await {
            Err(ClientError::Broker { code: ErrorCode::InvalidUpdateVersion, message: Some(message) })
                if message.contains(JOURNAL_VERSION) && self.journal_version == JOURNAL_VERSION_MAX =>
            {
                return Err(CliError::new("a node still runs a version without the journal: upgrade all nodes first"));
            }
            upgraded => upgraded?,
        }

        output::print_rows(self.output, &["FEATURE", "FROM", "TO", "RESULT"], &rows)?;
        if has_change && !self.execute {
            output::advise_execute();
        }
        Ok(())
    }
}

/// Connects to the local cluster in `dir` if one is given, and otherwise to the bootstrap servers.
pub(super) async fn connect(
    bootstrap: &BootstrapArgs,
    dir: Option<&Path>,
    intent: Intent,
) -> Result<Session, CliError> {
    if dir.is_some() && bootstrap.has_cluster_option() {
        return Err(CliError::usage(
            "--dir and --bootstrap or --profile both select a cluster: specify only one of them",
        ));
    }
    let target = dir.map_or_else(|| bootstrap.target(intent), |dir| bootstrap.local_target(dir))?;
    Box::pin(Session::connect(target)).await
}
