//! Pure. The address of a service's database, as the user writes it for the service: `localhost:6379`, or a URL such as
//! `jdbc:postgresql://localhost/orders`.

const POSTGRES: &str = "postgres";
/// The port of a URL that has none, by the start of its scheme.
const DEFAULT_PORTS: [(&str, u16); 6] =
    [(POSTGRES, 5432), ("mysql", 3306), ("mariadb", 3306), ("redis", 6379), ("valkey", 6379), ("mongodb", 27017)];

/// An address, split around its host and port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseAddress {
    /// The port of localhost at which the service expects the database, if the address starts with `PORT=`.
    pub fixed_port: Option<u16>,
    /// The server's name or IP address.
    pub host: String,
    /// The server's port.
    pub port: u16,
    before_host: String,
    after_port: String,
}

impl DatabaseAddress {
    /// Parses `HOST:PORT` or a URL. `PORT=` may precede either.
    ///
    /// # Errors
    /// The text does not have exactly one host and port. The message does not repeat it, as it may have a password.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        const INVALID: &str = "a database needs one host and port: write localhost:5432, or a URL such as postgres://localhost:5432/orders";
        let (fixed_port, text) = match text.split_once('=').map(|(port, rest)| (port.parse::<u16>(), rest)) {
            Some((Ok(port @ 1..), rest)) => (Some(port), rest),
            _ => (None, text),
        };

        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let (authority, after_port) = rest.split_at(rest.find(['/', '?', ';']).unwrap_or(rest.len()));
        let server = authority.rsplit_once('@').map_or(authority, |(_, server)| server);
        let before_host = &text[..text.len() - after_port.len() - server.len()];

        let (host, port) = match server.rsplit_once(':').filter(|_| !server.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()),
            None => (server, default_port(scheme)),
        };
        if host.is_empty() || host.contains([',', ' ', '=']) {
            return Err(INVALID);
        }
        let port = port.ok_or(INVALID)?;
        if fixed_port == Some(port) && ["localhost", "127.0.0.1", "[::1]"].contains(&host) {
            return Err(
                "the proxy and the database cannot share a port: move the database, as in 5432=localhost:15432",
            );
        }
        Ok(Self { fixed_port, host: host.into(), port, before_host: before_host.into(), after_port: after_port.into() })
    }

    /// Returns the server as `HOST:PORT`.
    pub fn server(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Returns the address in the form in which it was written, with this host and port.
    pub fn at(&self, host: &str, port: u16) -> String {
        format!("{}{host}:{port}{}", self.before_host, self.after_port)
    }

    /// Returns the name of the database, which is the path of the URL.
    pub fn name(&self) -> Option<&str> {
        self.after_port.strip_prefix('/')?.split(['?', ';']).next().filter(|name| !name.is_empty())
    }

    /// Returns the address of another database on the same server. An address without a name stays as it is.
    pub fn with_name(&self, name: &str) -> Self {
        let after_port = match self.name() {
            Some(own) => self.after_port.replacen(own, name, 1),
            None => self.after_port.clone(),
        };
        Self { after_port, ..self.clone() }
    }

    /// Returns whether it is a URL of PostgreSQL with the name of a database, which can be the template of another.
    pub fn can_be_copied(&self) -> bool {
        let is_postgres = self.before_host.split_once("://").is_some_and(|(scheme, _)| is_scheme_of(scheme, POSTGRES));
        is_postgres && self.name().is_some()
    }

    /// Returns the user of a URL, with its percent-encoding. JDBC has it in a parameter.
    pub fn user(&self) -> Option<&str> {
        self.login().and_then(|login| login.split(':').next()).or_else(|| self.parameter("user"))
    }

    /// Like [`Self::user`], for the password.
    pub fn password(&self) -> Option<&str> {
        let in_login = self.login().and_then(|login| login.split_once(':'));
        in_login.map(|(_, password)| password).or_else(|| self.parameter("password"))
    }

    fn login(&self) -> Option<&str> {
        self.before_host.split_once("://")?.1.strip_suffix('@')
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        let mut parameters = self.after_port.split(['?', '&', ';']).filter_map(|text| text.split_once('='));
        parameters.find(|(own, _)| *own == name).map(|(_, value)| value)
    }
}

/// Returns whether a scheme such as `jdbc:postgresql` or `postgresql+asyncpg` is that of a server.
fn is_scheme_of(scheme: &str, server: &str) -> bool {
    scheme.rsplit(':').next().is_some_and(|protocol| protocol.starts_with(server))
}

fn default_port(scheme: &str) -> Option<u16> {
    DEFAULT_PORTS.into_iter().find(|(server, _)| is_scheme_of(scheme, server)).map(|(_, port)| port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_keeps_its_form_when_its_server_is_replaced() {
        for (text, server, replaced) in [
            ("localhost:6379", "localhost:6379", "proxy:1"),
            ("5432=[::1]:15432", "[::1]:15432", "proxy:1"),
            (
                "postgresql+asyncpg://ann:p@ss@db/shop?ssl=off",
                "db:5432",
                "postgresql+asyncpg://ann:p@ss@proxy:1/shop?ssl=off",
            ),
            ("jdbc:mysql://db/shop", "db:3306", "jdbc:mysql://proxy:1/shop"),
        ] {
            let address = DatabaseAddress::parse(text).unwrap();
            assert_eq!(address.server(), server);
            assert_eq!(address.at("proxy", 1), replaced);
        }
    }

    #[test]
    fn copy_differs_only_in_its_name_and_has_the_login_of_either_form() {
        for (text, copy) in [
            ("postgres://shop:a:b@db/shop", "postgres://shop:a:b@db:5432/copy"),
            (
                "jdbc:postgresql://db/shop?user=shop&password=a:b",
                "jdbc:postgresql://db:5432/copy?user=shop&password=a:b",
            ),
        ] {
            let address = DatabaseAddress::parse(text).unwrap();
            assert!(address.can_be_copied(), "{text}");
            assert_eq!(address.with_name("copy").at("db", 5432), copy);
            assert_eq!((address.user(), address.password()), (Some("shop"), Some("a:b")));
        }
        for text in ["postgres:5432", "postgres://db", "postgres://db/?user=shop", "mysql://postgres@db/shop"] {
            assert!(!DatabaseAddress::parse(text).unwrap().can_be_copied(), "{text}");
        }
    }

    #[test]
    fn address_is_rejected_without_one_server_of_its_own() {
        for text in ["", "localhost", "postgres:///shop", "mongodb://a:1,b:2", "db:99999", "5432=localhost:5432"] {
            assert!(DatabaseAddress::parse(text).is_err(), "{text}");
        }
    }
}
