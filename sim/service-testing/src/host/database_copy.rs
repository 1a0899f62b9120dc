//! Gives a run its own copy of a PostgreSQL database. `psql` makes it, so every way to log in that the user has set up
//! for PostgreSQL's tools works.
//!
//! A copy is named after the run's number. It stays until the next run with that number replaces it, because a run may
//! be killed at any time.

use percent_encoding::percent_decode_str;
use runtime::task;
use scenario::DatabaseAddress;
use std::{
    io::{self, Write},
    process::{Command, Output, Stdio},
};

/// The copy keeps the owner of its template, who may be the only user that can create tables in it.
const SCRIPT: &str = r#"
SET client_min_messages = error;
SELECT coalesce(max(pg_get_userbyid(datdba)::text), current_user) AS owner
  FROM pg_database WHERE datname = :'template' AND pg_has_role(datdba, 'MEMBER') \gset
DROP DATABASE IF EXISTS :"copy" WITH (FORCE);
CREATE DATABASE :"copy" TEMPLATE :"template" OWNER :"owner";
"#;
const CONNECT_TIMEOUT_SECONDS: &str = "10";

/// Returns the name of a run's copy. The number comes first, because PostgreSQL cuts a name after 63 bytes.
pub fn name_of_copy(template: &str, run: u32) -> String {
    format!("gregor_{run}_{template}")
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Copies the database `template` of a server for the run with this number. `password` is percent-encoded, as the
/// address is. The error says what to do instead.
pub async fn create(
    server: &DatabaseAddress,
    password: Option<String>,
    template: &str,
    run: u32,
) -> Result<(), String> {
    let template = decoded(template);
    // A database cannot be copied while another run's psql is connected to it.
    let maintenance = if template == "postgres" { "template1" } else { "postgres" };

    let mut psql = Command::new("psql");
    psql.args(["--no-psqlrc", "--no-password", "--quiet", "--set=ON_ERROR_STOP=1", "--dbname", maintenance]);
    psql.arg(format!("--host={}", server.host.trim_matches(['[', ']'])));
    psql.arg(format!("--port={}", server.port));
    psql.args(server.user().map(|user| format!("--username={}", decoded(user))));
    psql.arg(format!("--set=template={template}"));
    psql.arg(format!("--set=copy={}", name_of_copy(&template, run)));
    psql.envs(password.map(|password| ("PGPASSWORD", decoded(&password))));
    psql.env("PGCONNECT_TIMEOUT", CONNECT_TIMEOUT_SECONDS);

    let ran = task::blocking(move || run_script(psql)).await.and_then(|ran| ran);
    let output = ran.map_err(|error| format!("cannot run psql for --copy-database: {error}; install it"))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&output.stderr);
    let why = printed.lines().next().unwrap_or_default();
    Err(format!("its database '{template}' cannot be copied ({why}): {}", advice_for(why)))
}

fn run_script(mut psql: Command) -> io::Result<Output> {
    let mut child = psql.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    // If psql has ended without reading the script, its output says why.
    child.stdin.take().expect("the input is a pipe").write_all(SCRIPT.as_bytes()).ok();
    child.wait_with_output()
}

fn advice_for(error: &str) -> &'static str {
    if error.contains("being accessed by other users") {
        "close all connections to it"
    } else if error.contains("permission denied") {
        "use a user that owns it and has CREATEDB"
    } else if error.contains("password") || error.contains("role") {
        "write the user and the password in --database, or export PGUSER and PGPASSWORD"
    } else {
        "check that the server runs and has this database"
    }
}

/// Returns whether a client's bytes are a StartupMessage for this database. Other messages start with their type.
pub fn is_login_to(bytes: &[u8], database: &str) -> bool {
    if bytes.first() != Some(&0) {
        return false;
    }
    let parameter = format!("\0database\0{}\0", decoded(database));
    bytes.windows(parameter.len()).any(|window| window == parameter.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_to_template_is_recognized_and_login_to_copy_is_not() {
        let login = |database: &str| format!("\0\0\0\x20\0\x03\0\0user\0shop\0database\0{database}\0\0");
        assert!(is_login_to(login("shop").as_bytes(), "shop"));
        assert!(!is_login_to(login(&name_of_copy("shop", 1)).as_bytes(), "shop"));
    }
}
