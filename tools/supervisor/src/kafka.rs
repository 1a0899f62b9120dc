//! An installation of Apache Kafka, and the Java commands that format and run its nodes.

use crate::{SupervisorError, files};
use runtime::task;
use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The options of each JVM. Several share a host, and a quick start matters more than throughput.
const JVM_OPTIONS: [&str; 4] = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"];
/// The name of the logging configuration in a node's directory.
const LOGGING_FILE: &str = "log4j2.properties";
/// Sends all of Kafka's logs, including those of the controller and of state changes, to standard output.
const LOGGING: &str = "appender.out.type=Console\nappender.out.name=out\nappender.out.layout.type=PatternLayout\n\
                       appender.out.layout.pattern=[%d] %p %m (%c)%n\nrootLogger.level=INFO\n\
                       rootLogger.appenderRef.out.ref=out\n";
/// The first major version that has KRaft only and logs with Log4j 2.
const MAJOR_VERSION_MIN: u32 = 4;

/// Kafka's jars, and the Java launcher to run them with.
#[derive(Clone, Debug)]
pub struct KafkaInstallation {
    /// The version of the server's jar, such as `4.3.1`.
    pub version: String,
    jars: PathBuf,
    java: PathBuf,
}

impl KafkaInstallation {
    /// Returns whether Apache Kafka has a server property or a topic config that gregor has.
    pub fn knows(name: &str) -> bool {
        !name.starts_with("gregor.") && name != "unclean.recovery.strategy"
    }

    /// Finds the jars in `folder` or in its `libs`, and Java in `JAVA_HOME` or on the `PATH`.
    ///
    /// # Errors
    /// The server's jar is missing or too old, or Java does not start.
    pub fn find(folder: &Path) -> Result<Self, SupervisorError> {
        let jars = Some(folder.join("libs")).filter(|libs| libs.is_dir()).unwrap_or_else(|| folder.to_owned());
        let mut files = fs::read_dir(&jars).into_iter().flatten().flatten();
        let Some(version) = files.find_map(|file| server_version(&file.file_name().to_string_lossy())) else {
            return Err(SupervisorError::invalid(
                "kafka",
                format!(
                    "{} has no kafka_2.13-VERSION.jar: give --kafka-home an unpacked Kafka distribution",
                    jars.display()
                ),
            ));
        };
        if version.split('.').next().and_then(|major| major.parse::<u32>().ok()) < Some(MAJOR_VERSION_MIN) {
            return Err(SupervisorError::invalid(
                "kafka",
                format!("Kafka {version} is too old: use {MAJOR_VERSION_MIN}.0 or later"),
            ));
        }
        let home = std::env::var_os("JAVA_HOME").filter(|home| !home.is_empty());
        let java = home.map_or_else(|| "java".into(), |home| Path::new(&home).join("bin/java"));
        if let Err(error) = Command::new(&java).arg("-version").output() {
            let java = java.display();
            return Err(SupervisorError::invalid(
                "kafka",
                format!("cannot run {java} ({error}): install Java 25, or set JAVA_HOME"),
            ));
        }
        Ok(Self { version, jars: jars.canonicalize()?, java })
    }

    /// Prepares the directory of a node, which has its `server.properties`.
    ///
    /// # Errors
    /// Kafka's storage tool fails, for example because it rejects a property.
    pub(crate) async fn format(&self, folder: &Path, cluster_id: &str) -> Result<(), SupervisorError> {
        files::write(&folder.join(LOGGING_FILE), LOGGING)?;
        let mut tool = Command::new(&self.java);
        tool.args(self.arguments(folder, "kafka.tools.StorageTool"));
        // An id may start with a hyphen.
        tool.args(["format", &format!("--cluster-id={cluster_id}"), "--config"]).arg(folder.join("server.properties"));
        let output = task::blocking(move || tool.output()).await??;
        if output.status.success() {
            return Ok(());
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let reason = errors.lines().rfind(|line| !line.is_empty() && !line.starts_with(char::is_whitespace));
        Err(SupervisorError::failed(format!(
            "Kafka cannot format {}: {}",
            folder.display(),
            reason.unwrap_or("no reason given")
        )))
    }

    /// Returns the command that runs the node in `folder`, without its last argument, the properties file.
    pub(crate) fn server_command(&self, folder: &Path) -> Vec<OsString> {
        [self.java.clone().into()].into_iter().chain(self.arguments(folder, "kafka.Kafka")).collect()
    }

    fn arguments(&self, folder: &Path, class: &str) -> Vec<OsString> {
        let mut logging = OsString::from("-Dlog4j2.configurationFile=");
        logging.push(folder.join(LOGGING_FILE));
        let rest = [logging, "-cp".into(), self.jars.join("*").into(), class.into()];
        JVM_OPTIONS.into_iter().map(OsString::from).chain(rest).collect()
    }
}

/// Returns the version in the name of the server's jar, which also has Scala's: `kafka_2.13-4.3.1.jar`.
fn server_version(file_name: &str) -> Option<String> {
    Some(file_name.strip_prefix("kafka_")?.strip_suffix(".jar")?.split_once('-')?.1.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_read_only_from_jar_of_server() {
        assert_eq!(server_version("kafka_2.13-4.3.1.jar").as_deref(), Some("4.3.1"));
        assert_eq!(server_version("kafka-clients-4.3.1.jar"), None);
    }

    #[test]
    fn installation_is_usage_error_when_jar_is_missing_or_old() {
        let folder = tempfile::tempdir().unwrap();
        let error = || KafkaInstallation::find(folder.path()).unwrap_err();
        assert!(error().is_usage() && error().message.contains("has no kafka_2.13-VERSION.jar"), "{}", error());
        files::write(&folder.path().join("libs/kafka_2.13-3.9.0.jar"), "").unwrap();
        assert_eq!(error().message, "Kafka 3.9.0 is too old: use 4.0 or later");
    }
}
