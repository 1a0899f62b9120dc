//! The programs that can be measured, how to run each, and the options that the commands share.

use crate::{cluster::NodeId, waiting::progress};
use anyhow::{Context, Result, bail, ensure};
use std::{
    env,
    ffi::OsString,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The name of the target that is gregor with two log directories.
const JBOD: &str = "jbod";
/// The name of the target that is gregor without its syncs for an ISR on one machine, as on several machines.
const UNSYNCED: &str = "unsynced";
/// The name of the target that is Kafka with the promise of gregor's default: a record is synced before its commit.
const KAFKA_FLUSH: &str = "kafka-flush";
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";
/// The defaults of `kafka-server-start.sh` and `kafka-run-class.sh`.
const JAVA_OPTIONS: &str = "-Xmx1G -Xms1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15 \
    -Djava.awt.headless=true";

/// The options of every command that starts nodes.
#[derive(clap::Args)]
pub struct SetupArgs {
    /// The gregor program
    #[arg(long, value_name = "FILE", default_value = "target/release/gregor")]
    gregor: PathBuf,
    /// Set a property of every gregor and Kafka node; can be repeated
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_property)]
    pub overrides: Vec<String>,
    /// Directory for the results and the nodes' logs, and for their data while they run
    #[arg(long, value_name = "DIR", default_value = "target/bench/results")]
    pub output: PathBuf,
    /// The longest time to wait for one step of a cluster, such as the creation of a topic
    #[arg(long, value_name = "SECONDS", default_value_t = 900)]
    pub timeout: u64,
    /// Make each sync of a node take this much longer, such as 2000 for the disk of a laptop; needs cc
    #[arg(long, value_name = "MICROSECONDS")]
    sync_delay: Option<u32>,
    /// Stop gregor's nodes with SIGTERM instead of SIGKILL at the end, so that an instrumented build writes its profile
    #[arg(long)]
    pub clean_shutdown: bool,
}

fn parse_property(text: &str) -> Result<String, &'static str> {
    if text.contains('=') { Ok(text.to_owned()) } else { Err("write KEY=VALUE, such as num.io.threads=4") }
}

/// Parses the value of `--scale`.
pub fn parse_scale(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|scale| (0.001..=100.0).contains(scale)).ok_or("write a number from 0.001 to 100")
}

/// A program with its name in the results.
#[derive(Clone)]
pub struct Target {
    pub name: String,
    pub version: String,
    pub program: Program,
    /// The number of log directories of each node.
    pub log_directories: usize,
}

impl Target {
    /// Returns the property that makes this target what it is, or an empty line.
    pub fn property(&self) -> &'static str {
        match self.name.as_str() {
            UNSYNCED => "gregor.single.machine.sync.enable=false",
            KAFKA_FLUSH => "log.flush.interval.messages=1",
            _ => "",
        }
    }
}

/// A kind of broker.
#[derive(Clone, PartialEq)]
pub enum Program {
    Ideal,
    Kafka,
    Gregor(PathBuf),
}

impl SetupArgs {
    /// Returns the environment variables of the nodes. The library behind `--sync-delay` is compiled into `directory`.
    pub fn environment(&self, directory: &Path) -> Result<Vec<(&'static str, OsString)>> {
        let Some(delay) = self.sync_delay else { return Ok(Vec::new()) };
        let library = directory.join("slow_disk.so");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("slow_disk.c");
        output_of(Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(source))?;
        Ok(vec![("LD_PRELOAD", library.into()), ("SYNC_DELAY", delay.to_string().into())])
    }

    /// Finds the targets by their names in `--targets`. Downloads Kafka if necessary.
    pub fn targets(&self, names: &[String]) -> Result<Vec<Target>> {
        let mut targets: Vec<Target> = Vec::new();
        for name in names {
            let target = self.target(name)?;
            ensure!(targets.iter().all(|other| other.name != target.name), "two targets are named {}", target.name);
            targets.push(target);
        }
        Ok(targets)
    }

    /// Finds one target.
    pub fn target(&self, text: &str) -> Result<Target> {
        let (name, program) = match (text, text.split_once('=')) {
            (_, Some((name, file))) => (name, Program::Gregor(file.into())),
            ("gregor" | UNSYNCED | JBOD, _) => (text, Program::Gregor(self.gregor.clone())),
            ("kafka" | KAFKA_FLUSH, _) => (text, Program::Kafka),
            ("ideal", _) => (text, Program::Ideal),
            _ => bail!(
                "unknown target {text}: write gregor, kafka, kafka-flush, unsynced, jbod, ideal, or NAME=FILE for another build"
            ),
        };
        let is_word = !name.is_empty() && name.chars().all(|it| it.is_alphanumeric() || "-_.".contains(it));
        ensure!(is_word, "invalid target {text}: write a name of letters, digits, '-', '_' and '.'");
        let log_directories = if name == JBOD { 2 } else { 1 };
        let syncs = match program {
            Program::Gregor(_) if name != UNSYNCED => {
                "with its defaults, every replica syncs a record before its commit"
            }
            Program::Kafka if name == KAFKA_FLUSH => {
                "with flush.messages=1, every replica syncs a record before its commit"
            }
            _ => "it syncs only with flush.messages=1",
        };
        let version = format!("{}; {syncs}", program.version()?);
        Ok(Target { name: name.to_owned(), version, program, log_directories })
    }
}

impl Program {
    /// Returns the first line that the program prints about its version.
    fn version(&self) -> Result<String> {
        match self {
            Self::Ideal => Ok("the least work that a broker can do".into()),
            Self::Kafka => {
                progress("looking for Apache Kafka; the first run downloads it from Maven");
                let java = first_line(Command::new("java").arg("--version"));
                let kafka = first_line(kafka_tool().args(["TopicCommand", "--version"]));
                let advice = "Kafka needs Java 25 and Maven: install them, or leave kafka out of --targets";
                Ok(format!("Apache Kafka {} on {}", kafka.context(advice)?, java.context(advice)?))
            }
            Self::Gregor(file) => first_line(Command::new(file).arg("--version"))
                .context("no gregor program: run `make release`, or give its path"),
        }
    }

    /// Prints what gregor finds wrong in a node's properties, such as a misspelt key. A node would only log it.
    pub fn print_warnings(&self, properties: &Path) -> Result<()> {
        let Self::Gregor(file) = self else { return Ok(()) };
        let mut command = Command::new(file);
        command.args(["config", "preview", "--config"]).arg(properties).stdout(Stdio::null());
        ensure!(command.status()?.success(), "gregor refuses the properties: correct --override");
        Ok(())
    }

    /// Formats the log directory of a node.
    pub fn format(&self, properties: &Path) -> Result<()> {
        let (mut command, tool) = match self {
            Self::Ideal => return Ok(()),
            Self::Kafka => (kafka_tool(), "kafka.tools.StorageTool"),
            Self::Gregor(file) => (Command::new(file), "storage"),
        };
        first_line(command.args([tool, "format", "--cluster-id", CLUSTER_ID, "--config"]).arg(properties)).map(drop)
    }

    /// Returns the command that runs a node. `ideal` takes the other arguments in place of the properties.
    pub fn server(&self, properties: &Path, id: NodeId, brokers: &[SocketAddr], data: &Path) -> Result<Command> {
        let mut command;
        match self {
            Self::Ideal => {
                command = Command::new(env::current_exe()?);
                command.arg("ideal").arg(id.to_string()).arg(data).args(brokers.iter().map(SocketAddr::to_string));
            }
            Self::Kafka => {
                command = Command::new("java");
                command.args(JAVA_OPTIONS.split_whitespace()).arg("-Dlog4j2.level=WARN");
                // The CPU time of a compiler thread is only known while it lives.
                command.arg("-XX:-UseDynamicNumberOfCompilerThreads");
                command.arg("-cp").arg(kafka_libraries().join("*")).arg("kafka.Kafka").arg(properties);
            }
            Self::Gregor(file) => {
                command = Command::new(file);
                command.args(["server", "--config"]).arg(properties);
            }
        }
        Ok(command)
    }
}

fn interop_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("interop")
}

/// Returns the script of `make interop` that runs Kafka's tools. It downloads Kafka when it first runs.
fn kafka_tool() -> Command {
    Command::new(interop_directory().join("kafka/tool"))
}

/// Returns the directory to which that script downloads Kafka.
fn kafka_libraries() -> PathBuf {
    env::var_os("GREGOR_INTEROP").map_or_else(|| interop_directory().join("target"), PathBuf::from).join("kafka")
}

/// Runs a command, and returns the first line of its output.
fn first_line(command: &mut Command) -> Result<String> {
    Ok(output_of(command)?.lines().next().unwrap_or_default().to_owned())
}

/// Runs a command, and returns its output. If it fails, the error has its message.
pub fn output_of(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    ensure!(output.status.success(), "{program} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
