//! `--tls` and `--sasl` of the development server, of a local cluster and of `gregor test`: a certificate authority,
//! users with random passwords, and the configuration of nodes and clients, all in one private directory.
//!
//! With SASL, every listener requires a login. That of the controllers uses PLAIN whatever the clients use, because SCRAM
//! users exist only once the quorum works. It has no TLS: it is on the loopback interface, where a proxy may have to
//! read who is talking.

use crate::{SupervisorError, files};
use administration::shell::quote;
use metadata::config::file as properties;
use protocol::security::SecurityProtocol;
use security::{
    ClientSecurity, JAAS_FILE, ListenerPeers, ListenerSecurity, SecuritySettings, sasl::scram,
    test_authority::TestAuthority,
};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::Write,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The super user of `client.properties`.
const ADMIN: &str = "admin";
/// A user without permissions, for trying ACLs.
const ALICE: &str = "alice";
/// The super user of the brokers and of `gregor cluster`, which keep working when [`ADMIN`] gets another password.
const NODE: &str = "node";
const USERS: [&str; 3] = [ADMIN, ALICE, NODE];

/// The name of the directory with all files.
pub(crate) const DIRECTORY: &str = "security";
const CA_FILE: &str = "ca.pem";
const KEY_STORE_FILE: &str = "server.pem";
const SERVER_JAAS_FILE: &str = "server.jaas";
const CLIENT_FILE: &str = "client.properties";
/// The properties with which [`ADMIN`] reaches a controller directly.
const CONTROLLER_FILE: &str = "controller.properties";
const LIBRDKAFKA_FILE: &str = "librdkafka.conf";

/// The environment variable that replaces `--command-config`.
pub const FILE_VARIABLE: &str = "GREGOR_COMMAND_CONFIG";
/// The variables in which `gregor test` passes the files that Go and other clients without a properties file need.
const CA_VARIABLE: &str = "GREGOR_CA_FILE";
/// The file has the password of the user `admin`, without a line break.
const PASSWORD_VARIABLE: &str = "GREGOR_PASSWORD_FILE";

/// How clients connect to a local cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecurityFlags {
    /// Whether connections are encrypted.
    pub tls: bool,
    /// The mechanism, if clients must log in.
    pub sasl: Option<Mechanism>,
}

/// A SASL mechanism of a local cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mechanism {
    /// SCRAM-SHA-512, with users in the metadata log
    Scram,
    /// PLAIN, with users in a JAAS file
    Plain,
}

impl Mechanism {
    fn name(self) -> &'static str {
        match self {
            Self::Scram => "SCRAM-SHA-512",
            Self::Plain => "PLAIN",
        }
    }

    fn login_module(self) -> &'static str {
        match self {
            Self::Scram => "org.apache.kafka.common.security.scram.ScramLoginModule",
            Self::Plain => "org.apache.kafka.common.security.plain.PlainLoginModule",
        }
    }
}

impl SecurityFlags {
    /// Returns whether either flag is given.
    pub fn is_enabled(self) -> bool {
        self != Self::default()
    }

    /// Returns the protocol of the brokers' listeners.
    pub fn protocol(self) -> SecurityProtocol {
        match (self.tls, self.sasl) {
            (false, None) => SecurityProtocol::Plaintext,
            (true, None) => SecurityProtocol::Ssl,
            (false, Some(_)) => SecurityProtocol::SaslPlaintext,
            (true, Some(_)) => SecurityProtocol::SaslSsl,
        }
    }

    /// Returns the flags of the controller listener.
    pub fn of_controllers(self) -> Self {
        Self { tls: false, sasl: self.sasl.map(|_| Mechanism::Plain) }
    }

    /// Returns a suffix for a directory's name, such as `-tls-scram`; empty without flags.
    pub fn suffix(self) -> String {
        let sasl = self.sasl.map(|mechanism| format!("-{mechanism:?}").to_lowercase());
        format!("{}{}", if self.tls { "-tls" } else { "" }, sasl.unwrap_or_default())
    }
}

/// The credentials of one local cluster. Without a flag, it has no file and adds nothing to a configuration.
#[derive(Clone, Debug)]
pub struct LocalSecurity {
    /// The flags that the cluster was created with.
    pub flags: SecurityFlags,
    folder: PathBuf,
    other_host: Option<String>,
}

impl LocalSecurity {
    /// Refers to the directory `security` in `parent`, which must be absolute because clients run elsewhere.
    pub fn new(flags: SecurityFlags, parent: &Path) -> Self {
        Self { flags, folder: parent.join(DIRECTORY), other_host: None }
    }

    /// Makes a new certificate valid for one more host than the loopback interface.
    pub(crate) fn with_host(self, other_host: Option<String>) -> Self {
        Self { other_host, ..self }
    }

    /// Creates the certificates and the passwords unless they exist, and writes the files that refer to them.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn prepare(&self, bootstrap: &str) -> Result<(), SupervisorError> {
        if !self.flags.is_enabled() {
            return Ok(());
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        if !self.folder.join(files::GITIGNORE).exists() {
            self.write(files::GITIGNORE, "*\n")?;
        }
        if self.flags.tls && ![CA_FILE, KEY_STORE_FILE].iter().all(|name| self.folder.join(name).is_file()) {
            let authority = TestAuthority::new("gregor development CA");
            let hosts = ["localhost", "127.0.0.1", "::1"].into_iter().chain(self.other_host.as_deref());
            let issued = authority.issue("localhost", &Vec::from_iter(hosts)).expect("the hosts are valid");
            self.write(KEY_STORE_FILE, &issued.key_store())?;
            self.write(CA_FILE, &authority.certificate())?;
        }
        let mut librdkafka = vec![pair("bootstrap.servers", bootstrap), self.protocol_property()];
        if self.flags.tls {
            librdkafka.push(pair("ssl.ca.location", self.path(CA_FILE)));
        }
        let mut clients = vec![(ADMIN, CLIENT_FILE.to_owned())];
        if let Some(mechanism) = self.flags.sasl {
            self.write_users(mechanism)?;
            self.write(CONTROLLER_FILE, &properties::format(&self.of_controllers().client_properties(ADMIN)?))?;
            librdkafka.extend([
                pair("sasl.mechanism", mechanism.name()),
                pair("sasl.username", ADMIN),
                pair("sasl.password", self.password(ADMIN)?),
            ]);
            clients.push((ALICE, format!("{ALICE}.properties")));
        }
        for (user, file) in clients {
            let mut properties = vec![pair("bootstrap.servers", bootstrap)];
            properties.extend(self.client_properties(user)?);
            self.write(&file, &properties::format(&properties))?;
        }
        self.write(
            LIBRDKAFKA_FILE,
            &librdkafka.iter().map(|(key, value)| format!("{key}={value}\n")).collect::<String>(),
        )
    }

    /// Writes the missing passwords, and the JAAS file with the nodes' login and the users of PLAIN.
    fn write_users(&self, mechanism: Mechanism) -> Result<(), SupervisorError> {
        let mut users = String::new();
        for user in USERS {
            if !self.folder.join(password_file(user)).is_file() {
                self.write(&password_file(user), &scram::random_text())?;
            }
            users += &format!("\n    user_{user}=\"{}\"", self.password(user)?);
        }

        let mut sections = String::new();
        for (name, mechanism) in [("KafkaServer", mechanism), ("controller.KafkaServer", Mechanism::Plain)] {
            let users = if mechanism == Mechanism::Plain { users.as_str() } else { "" };
            sections += &format!("{name} {{\n  {}{users};\n}};\n", self.login(mechanism, NODE)?);
        }
        self.write(SERVER_JAAS_FILE, &sections)
    }

    /// Returns the TLS, SASL and authorization properties of a node. None of them is a secret.
    pub fn node_properties(&self) -> Vec<(String, String)> {
        let mut properties = self.trust_store();
        properties.extend(self.key_store());
        if let Some(mechanism) = self.flags.sasl {
            properties.extend([
                pair("sasl.enabled.mechanisms", mechanism.name()),
                pair("sasl.mechanism.inter.broker.protocol", mechanism.name()),
                pair(JAAS_FILE, self.path(SERVER_JAAS_FILE)),
                pair("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                pair("super.users", format!("User:{ADMIN};User:{NODE}")),
            ]);
            properties.extend(Self::controller_properties());
        }
        properties
    }

    /// Returns those of [`Self::node_properties`] that set up the login at the controllers.
    pub(crate) fn controller_properties() -> [(String, String); 2] {
        ["listener.name.controller.sasl.enabled.mechanisms", "sasl.mechanism.controller.protocol"]
            .map(|key| pair(key, Mechanism::Plain.name()))
    }

    /// Returns the same users, as the controller listener knows them.
    pub(crate) fn of_controllers(&self) -> Self {
        Self { flags: self.flags.of_controllers(), ..self.clone() }
    }

    /// Returns the users for [`node::Node::format`], which are none unless the mechanism is SCRAM.
    ///
    /// # Errors
    /// A password file cannot be read.
    pub fn scram_users(&self) -> Result<Vec<String>, SupervisorError> {
        let user = |name| Ok(format!("{}=[name={name},password={}]", Mechanism::Scram.name(), self.password(name)?));
        USERS.into_iter().filter(|_| self.flags.sasl == Some(Mechanism::Scram)).map(user).collect()
    }

    /// Returns the credentials of a client that may do everything.
    pub(crate) fn super_user(&self) -> Result<Option<Arc<ClientSecurity>>, SupervisorError> {
        // A listener may require a certificate.
        let properties = self.client_properties(NODE)?.into_iter().chain(self.key_store());
        ClientSecurity::for_client(&SecuritySettings::new(properties)).map_err(SupervisorError::failed)
    }

    /// Returns the server's end of TLS, which does nothing without that flag, given the properties of a node.
    pub(crate) fn encryption(&self, properties: Vec<(String, String)>) -> Result<ListenerSecurity, SupervisorError> {
        let protocol = SecurityFlags { sasl: None, ..self.flags }.protocol();
        let settings = SecuritySettings::new(properties);
        ListenerSecurity::load(&settings, protocol.name(), protocol, ListenerPeers::Clients)
            .map_err(SupervisorError::failed)
    }

    /// Returns the path of the super user's `client.properties`; `None` without a flag.
    pub fn client_file(&self) -> Option<PathBuf> {
        self.flags.is_enabled().then(|| self.folder.join(CLIENT_FILE))
    }

    /// Like [`Self::client_file`], in librdkafka's keys.
    pub(crate) fn librdkafka_file(&self) -> Option<PathBuf> {
        self.flags.is_enabled().then(|| self.folder.join(LIBRDKAFKA_FILE))
    }

    /// Returns each environment variable for a client, with its path if this cluster has that file.
    pub fn variables(&self) -> [(&'static str, Option<String>); 4] {
        let is_enabled = self.flags.is_enabled();
        [
            (FILE_VARIABLE, is_enabled.then(|| self.path(CLIENT_FILE))),
            ("KCAT_CONFIG", is_enabled.then(|| self.path(LIBRDKAFKA_FILE))),
            (CA_VARIABLE, self.flags.tls.then(|| self.path(CA_FILE))),
            (PASSWORD_VARIABLE, self.flags.sasl.map(|_| self.path(&password_file(ADMIN)))),
        ]
    }

    /// Returns the lines that show how each kind of client connects; empty without a flag. They contain no password.
    pub fn instructions(&self) -> String {
        if !self.flags.is_enabled() {
            return String::new();
        }
        let current = std::env::current_dir().unwrap_or_default();
        let folder = self.folder.strip_prefix(current).unwrap_or(&self.folder).display();
        let mut franz_go = Vec::new();
        let mut needs = Vec::new();
        if self.flags.tls {
            franz_go.push("kgo.DialTLS()".to_owned());
            needs.push(format!("SSL_CERT_FILE={folder}/{CA_FILE}"));
        }
        let mut login = String::new();
        if let Some(mechanism) = self.flags.sasl {
            let (package, method) = if mechanism == Mechanism::Scram { ("scram", "Sha512") } else { ("plain", "") };
            franz_go
                .push(format!("kgo.SASL({package}.Auth{{User: \"{ADMIN}\", Pass: password}}.As{method}Mechanism())"));
            needs.push(format!("the password in {folder}/{}", password_file(ADMIN)));
            login = format!(" and {} as {ADMIN}; {ALICE}.properties is a user without ACLs", mechanism.name());
        }
        let lines = [
            format!("clients connect with {}{login}", self.flags.protocol().name()),
            // The variable outlasts a change of directory.
            format!("  gregor  export {FILE_VARIABLE}={}", quote(&self.path(CLIENT_FILE))),
            format!("  kcat    kcat -F {folder}/{LIBRDKAFKA_FILE} -L"),
            format!("  Java    properties.load(new FileReader(\"{folder}/{CLIENT_FILE}\"));"),
            format!(
                "  Python  confluent_kafka.Producer(dict(line.strip().split(\"=\", 1) for line in \
                 open(\"{folder}/{LIBRDKAFKA_FILE}\")))"
            ),
            format!("  Go      {}", franz_go.join(", ")),
            format!("          with {}", needs.join(" and ")),
        ];
        lines.join("\n") + "\n"
    }

    fn client_properties(&self, user: &str) -> Result<Vec<(String, String)>, SupervisorError> {
        let mut properties = vec![self.protocol_property()];
        properties.extend(self.trust_store());
        if let Some(mechanism) = self.flags.sasl {
            properties.push(pair("sasl.mechanism", mechanism.name()));
            properties.push(pair("sasl.jaas.config", self.login(mechanism, user)? + ";"));
        }
        Ok(properties)
    }

    fn protocol_property(&self) -> (String, String) {
        pair("security.protocol", self.flags.protocol().name())
    }

    fn key_store(&self) -> Vec<(String, String)> {
        let properties = [pair("ssl.keystore.type", "PEM"), pair("ssl.keystore.location", self.path(KEY_STORE_FILE))];
        if self.flags.tls { properties.into() } else { Vec::new() }
    }

    fn trust_store(&self) -> Vec<(String, String)> {
        let properties = [pair("ssl.truststore.type", "PEM"), pair("ssl.truststore.location", self.path(CA_FILE))];
        if self.flags.tls { properties.into() } else { Vec::new() }
    }

    fn login(&self, mechanism: Mechanism, user: &str) -> Result<String, SupervisorError> {
        Ok(format!("{} required username=\"{user}\" password=\"{}\"", mechanism.login_module(), self.password(user)?))
    }

    fn password(&self, user: &str) -> Result<String, SupervisorError> {
        Ok(files::read_text(&self.folder.join(password_file(user)))?.trim().to_owned())
    }

    fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    /// Replaces a file atomically, because running nodes and clients may read it. Only its owner can.
    fn write(&self, name: &str, text: &str) -> Result<(), SupervisorError> {
        let temporary = self.folder.join(format!("{name}.tmp"));
        let path = self.folder.join(name);
        let write = || {
            let mut file = fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)
        };
        write().map_err(|error| SupervisorError::failed(format!("{}: {error}", path.display())))
    }
}

fn password_file(user: &str) -> String {
    format!("{user}.password")
}

fn pair(key: &str, value: impl Into<String>) -> (String, String) {
    (key.to_owned(), value.into())
}
