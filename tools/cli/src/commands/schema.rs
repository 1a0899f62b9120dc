//! `gregor schema`: the subjects and versions of any schema registry with Confluent's REST API.

use super::{BootstrapArgs, Intent};
use crate::terminal::DataOutput;
use crate::{
    output::{self, CliError, OutputFormat},
    properties,
    registry_options::RegistryOption,
    session::Session,
};
use administration::schema_registry::{
    RegistryClient, RegistryError, RegistryLocation, SchemaFiles, SchemaProposal, SubjectVersion, VersionDiff,
    format_of,
};
use collections::SortedMap;
use runtime::task::block_on_real;
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

/// List, show, register, check, compare and delete schemas
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor schema list\n  gregor schema register orders-value order.avsc\n  gregor schema check orders-value proto/shop/order.proto -I proto\n  gregor schema show orders-value --schema-version 1\n  gregor schema diff orders-value\n  gregor schema delete orders-value --schema-version 2"
)]
#[command(mut_arg("schema_registry", |option| option.global(true)))]
pub struct SchemaArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    #[command(flatten)]
    registry: RegistryOption,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table", global = true)]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List the latest version of each subject, or all versions of one
    List {
        /// Subject whose versions to list
        subject: Option<String>,
    },
    /// Print a schema
    Show {
        /// Subject, such as orders-value
        #[arg(required_unless_present = "id")]
        subject: Option<String>,
        /// Version to print (default: the latest)
        #[arg(long, value_name = "VERSION")]
        schema_version: Option<i32>,
        /// Print the schema with this id instead
        #[arg(long, conflicts_with_all = ["subject", "schema_version"])]
        id: Option<i32>,
    },
    /// Add a file as the next version of a subject, after the files that it imports
    Register(FileArgs),
    /// Check that a file is compatible with a subject, and exit with 1 if not; changes nothing
    Check(FileArgs),
    /// Compare two versions of a subject
    Diff {
        /// Subject, such as orders-value
        subject: String,
        /// Old version (default: the one before the new version)
        #[arg(long, value_name = "VERSION")]
        from_version: Option<i32>,
        /// New version (default: the latest)
        #[arg(long, value_name = "VERSION")]
        to_version: Option<i32>,
    },
    /// Delete a subject or one of its versions; existing records stay readable
    Delete {
        /// Subject, such as orders-value
        subject: String,
        /// Version to delete (default: all)
        #[arg(long, value_name = "VERSION")]
        schema_version: Option<i32>,
        /// Also remove the schema itself, so that its records can no longer be decoded
        #[arg(long)]
        permanent: bool,
    },
}

#[derive(clap::Args)]
struct FileArgs {
    /// Subject; serializers use TOPIC-value and TOPIC-key
    subject: String,
    /// Schema file: .avsc for Avro, .proto, or .json for JSON Schema
    file: PathBuf,
    /// Also look for imported files in this directory; can be repeated
    #[arg(long = "import-path", short = 'I', value_name = "DIR")]
    import_paths: Vec<PathBuf>,
    /// Take an import from the registry instead of a file; can be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]")]
    references: Vec<String>,
}

impl SchemaArgs {
    /// Runs the selected `gregor schema` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let registry = block_on_real(self.connect())?;
        self.command.run(&registry, self.output)?;
        Ok(ExitCode::SUCCESS)
    }

    async fn connect(&self) -> Result<RegistryClient, CliError> {
        let intent = if self.registry.is_given() { Intent::Settings } else { self.command.intent() };
        let target = self.bootstrap.target(intent)?;
        let location = self.registry.locate_for(intent, &target)?;
        // A job in CI may reach the registry and no broker.
        if let RegistryLocation::Named(registry) = location {
            return Ok(registry);
        }

        let session = Box::pin(Session::connect(target)).await?;
        Ok(location.client(session.cluster_id().as_deref())?)
    }
}

impl Command {
    fn intent(&self) -> Intent {
        match self {
            Self::List { .. } | Self::Show { .. } | Self::Check(_) | Self::Diff { .. } => Intent::Read,
            Self::Register(_) | Self::Delete { .. } => Intent::Change,
        }
    }

    fn run(self, registry: &RegistryClient, format: OutputFormat) -> Result<(), CliError> {
        match self {
            Self::List { subject: None } => list_subjects(registry, format),
            Self::List { subject: Some(subject) } => {
                let mut versions = Vec::new();
                for number in registry.versions(&subject)? {
                    versions.push(registry.version(&subject, Some(number))?);
                }
                list(&versions, format)
            }
            Self::Show { id: Some(id), .. } => show(&registry.by_id(id)?, format),
            Self::Show { subject, schema_version, id: None } => {
                let subject = subject.expect("clap requires a subject or an id");
                show(&registry.version(&subject, schema_version)?, format)
            }
            Self::Register(file) => {
                let registrations = file.load(registry)?.register(registry)?;
                output::print_changes(format, registrations.iter().map(|done| Ok((done.to_string(), json!(done)))))
            }
            Self::Check(file) => check(registry, &file, format),
            Self::Diff { subject, from_version, to_version } => {
                let changes = VersionDiff::fetch(registry, &subject, from_version, to_version)?;
                if format == OutputFormat::Json {
                    return output::print_json_exactly(&changes);
                }
                DataOutput::print(&changes.diff)
            }
            Self::Delete { subject, schema_version, permanent } => {
                let deleted = registry.delete(&subject, schema_version, permanent)?;
                let manner = if permanent { " permanently" } else { "; its records stay readable" };
                let object = json!({ "subject": subject, "version": schema_version, "permanent": permanent });
                output::print_changes(format, [Ok((format!("deleted {deleted}{manner}"), object))])
            }
        }
    }
}

impl FileArgs {
    fn load(&self, registry: &RegistryClient) -> Result<SchemaProposal, CliError> {
        let format = format_of(&self.file.to_string_lossy()).map_err(CliError::usage)?;
        let mut references = Vec::new();
        for text in &self.references {
            references.push(registry.reference(text)?);
        }

        let avro_files = if is_avro(&self.file) { self.avro_files()? } else { Vec::new() };
        let files = SchemaFiles {
            format,
            root: &self.file,
            import_paths: &self.import_paths,
            avro_files: &avro_files,
            references: &references,
            read: &read,
            advice: "write --import-path DIR or --reference NAME=SUBJECT",
        };
        files.load(registry, &self.subject).map_err(CliError::new)
    }

    /// Returns the Avro files beside the named one, and at any depth in the import paths.
    fn avro_files(&self) -> Result<Vec<PathBuf>, CliError> {
        let own_folder = self.file.parent().filter(|folder| folder.is_dir()).unwrap_or(Path::new("."));
        let mut paths = entries(own_folder)?;
        let mut folders = self.import_paths.clone();
        while let Some(folder) = folders.pop() {
            for path in entries(&folder)? {
                if path.is_dir() && !path.is_symlink() {
                    folders.push(path);
                } else {
                    paths.push(path);
                }
            }
        }

        paths.retain(|path| is_avro(path));
        paths.sort();
        Ok(paths)
    }
}

fn is_avro(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "avsc")
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>, CliError> {
    let failed = |error: std::io::Error| CliError::new(format!("cannot list {}: {error}", folder.display()));
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(failed)? {
        paths.push(entry.map_err(failed)?.path());
    }
    Ok(paths)
}

fn read(path: &Path) -> Result<Option<String>, String> {
    if !path.is_file() {
        return Ok(None);
    }
    properties::read_text(path).map(Some).map_err(|error| error.message)
}

/// A subject that cannot be read is reported after the others.
fn list_subjects(registry: &RegistryClient, format: OutputFormat) -> Result<(), CliError> {
    let subjects = registry.subjects()?;
    // This call only saves requests: a registry may lack it, or cut its list short.
    let listed = registry.latest_versions().unwrap_or_default();
    let mut listed: SortedMap<String, SubjectVersion> =
        listed.into_iter().map(|version| (version.subject.clone(), version)).collect();

    let mut versions = Vec::new();
    let mut failures = Vec::new();
    for subject in subjects {
        match listed.remove(&subject).map_or_else(|| registry.version(&subject, None), Ok) {
            Ok(version) => versions.push(version),
            Err(RegistryError::NotFound(_)) => {}
            Err(RegistryError::Storage(why) | RegistryError::Invalid(why)) => failures.push(CliError::new(why)),
            Err(error @ (RegistryError::Unavailable(_) | RegistryError::Incomplete(_))) => return Err(error.into()),
        }
    }

    list(&versions, format)?;
    output::report_failures(failures)
}

fn list(versions: &[SubjectVersion], format: OutputFormat) -> Result<(), CliError> {
    let mut rows: Vec<Vec<Value>> = Vec::new();
    for SubjectVersion { subject, version, id, format, references, .. } in versions {
        let references: Vec<String> = references.iter().map(ToString::to_string).collect();
        rows.push(vec![json!(subject), json!(version), json!(id), json!(format), json!(references)]);
    }
    output::print_rows(format, &["SUBJECT", "VERSION", "ID", "FORMAT", "REFERENCES"], &rows)
}

fn show(shown: &SubjectVersion, format: OutputFormat) -> Result<(), CliError> {
    if format == OutputFormat::Table {
        return DataOutput::print(&(shown.indented() + "\n"));
    }

    let has_subject = !shown.subject.is_empty();
    output::print_json_exactly(&json!({
        "subject": has_subject.then_some(&shown.subject),
        "version": has_subject.then_some(shown.version),
        "id": shown.id,
        "format": shown.format,
        "references": shown.references,
        "schema": shown.schema,
    }))
}

fn check(registry: &RegistryClient, file: &FileArgs, format: OutputFormat) -> Result<(), CliError> {
    let verdicts = file.load(registry)?.check(registry)?;
    if format == OutputFormat::Json {
        output::print_json(&verdicts)?;
    }

    let mut failures = Vec::new();
    for verdict in verdicts {
        if !verdict.incompatibilities.is_empty() {
            failures.push(CliError::new(verdict.to_string()));
        } else if format == OutputFormat::Table {
            println!("{verdict}");
        }
    }
    output::report_failures(failures)
}
