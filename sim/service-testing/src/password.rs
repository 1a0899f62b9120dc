//! Pure. Keeps the passwords of databases out of run directories, which people attach to bug reports.

use scenario::Scenario;

/// Stands for the password in the address of a database. The host takes its value from the environment.
pub const PLACEHOLDER: &str = "{password}";

/// A password with the text around it in its URL. By itself it may be a common word, such as `postgres`.
pub struct Password {
    written: String,
    hidden: String,
}

impl Password {
    /// Finds the password in `user:password@`, or else in the parameter `password`, where JDBC has it.
    pub fn in_address(address: &str) -> Option<Self> {
        let (_, rest) = address.split_once("://")?;
        let authority = rest.split(['/', '?', ';']).next()?;
        if let Some((_, value)) = authority.rsplit_once('@').and_then(|(user, _)| user.split_once(':')) {
            return Self::between(":", value, "@");
        }

        let mut parameters = rest.split(['?', '&', ';']).filter_map(|parameter| parameter.split_once('='));
        let (name, value) = parameters.find(|(name, _)| name.eq_ignore_ascii_case("password"))?;
        Self::between(&format!("{name}="), value, "")
    }

    fn between(before: &str, value: &str, after: &str) -> Option<Self> {
        let written = format!("{before}{value}{after}");
        let hidden = format!("{before}{PLACEHOLDER}{after}");
        (!value.is_empty()).then_some(Self { written, hidden })
    }

    pub fn hide_in(&self, text: &str) -> String {
        text.replace(&self.written, &self.hidden)
    }
}

/// Replaces the password in the address of each database with [`PLACEHOLDER`].
pub fn hide_in_addresses(scenario: &mut Scenario) {
    let Some(service) = scenario.service_mut() else { return };
    for address in &mut service.databases {
        if let Some(password) = Password::in_address(address) {
            *address = password.hide_in(address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_is_hidden_only_where_it_is_one() {
        for (address, expected) in [
            ("postgres://postgres:postgres@db/postgres", Some("postgres://postgres:{password}@db/postgres")),
            ("6379=redis://:p@s:s@db:1", Some("6379=redis://:{password}@db:1")),
            ("jdbc:mysql://db:1/a?password=b@c&user=d", Some("jdbc:mysql://db:1/a?password={password}&user=d")),
            ("jdbc:sqlserver://db:1;Password=b", Some("jdbc:sqlserver://db:1;Password={password}")),
            ("mysql://root:@db", None),
            ("postgres://ann@db:5432", None),
            ("localhost:6379", None),
        ] {
            let hidden = Password::in_address(address).map(|password| password.hide_in(address));
            assert_eq!(hidden.as_deref(), expected);
        }
    }
}
