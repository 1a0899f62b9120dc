use super::*;

fn variables(pairs: &[(&str, &str)]) -> Variables {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn take(scenario: &mut Scenario, environment: &Variables) -> Secrets {
    Secrets::take_from(scenario, environment, Omission::Variables)
}

fn scenario_with(keys: &str) -> Scenario {
    let start = "title = 't'\nduration = '9s'\ntopic = [{ name = 'out' }]\n";
    let text = format!("{start}[[workload]]\nkind = 'service'\nwebhook = true\n{keys}");
    Scenario::parse(&text).unwrap()
}

/// Returns the stored form of a command, after a check that a rerun with the variables gets the original again.
#[track_caller]
fn stored(words: &[&str], environment: &[(&str, &str)]) -> String {
    let written = scenario_with(&format!("command = {words:?}"));
    let mut hidden = written.clone();
    let secrets = take(&mut hidden, &variables(environment));

    let mut rerun = Scenario::parse(&hidden.to_toml()).unwrap();
    let of_rerun = take(&mut rerun, &secrets.values);
    assert_eq!(rerun, hidden);
    assert_eq!(of_rerun.check_complete(), Ok(()));
    assert_eq!(&of_rerun.reveal_service(hidden.service().unwrap()), written.service().unwrap());
    let command = &hidden.service().unwrap().command;
    assert!(command.iter().zip(words).all(|(stored, written)| stands_for(stored, written)), "{command:?}");
    command.join(" ")
}

#[test]
fn values_behind_env_become_references_unless_they_have_placeholder() {
    let command = ["env", "-u", "X", "A=b c", "EMPTY=", "B={bootstrap}", "U=pg://u:pw@h:{port}", "./shop", "mode=fast"];
    let expected = "env -u X A={env:A} EMPTY= B={bootstrap} U=pg://u:{env:U_PASSWORD}@h:{port} ./shop mode=fast";
    assert_eq!(stored(&command, &[]), expected);
    assert_eq!(stored(&["nice", "/bin/env", "A={b}", "x"], &[]), "nice /bin/env A={env:A} x");
    assert_eq!(stored(&["docker", "run", "-e", "A=b", "shop"], &[]), "docker run -e A={env:A} shop");
}

#[test]
fn reference_avoids_variable_that_has_another_value() {
    assert_eq!(stored(&["env", "URL=test", "x"], &[("URL", "production")]), "env URL={env:URL_2} x");
    assert_eq!(stored(&["env", "URL=test", "x"], &[("URL", "test")]), "env URL={env:URL} x");
    assert_eq!(stored(&["env", "A=1", "env", "A=2", "x"], &[]), "env A={env:A} env A={env:A_2} x");
}

#[test]
fn passwords_in_arguments_and_scripts_become_references() {
    for (words, expected) in [
        (&["x", "redis://:p@s:s@db:1"][..], "x redis://:#@db:1"),
        (&["x", "jdbc:mysql://db:1/a?password=b@c&user=d"], "x jdbc:mysql://db:1/a?password=#&user=d"),
        (&["x", "jdbc:sqlserver://db:1;Password=b"], "x jdbc:sqlserver://db:1;Password=#"),
        (&["x", "-Dsasl.password=a b;c", "--db-password", "a b;c"], "x -Dsasl.password=# --db-password #"),
        (&["x", "jaas=M required password=\"a b\";"], "x jaas=M required password=\"#\";"),
        (&["sh", "-c", "PGPASSWORD=sesame psql; mysql -p sesame"], "sh -c PGPASSWORD=# psql; mysql -p #"),
        (&["sh", "-c", "x \"password=\\\"a\\\"\" 'pg://u:a@h'"], "sh -c x \"password=\\\"#\\\"\" 'pg://u:#@h'"),
        (&["sh", "-c", "PGPASSWORD=$OTHER psql pg://u:${P}@h"], "sh -c PGPASSWORD=$OTHER psql pg://u:${P}@h"),
        (&["x", "password=${env:OWN}", "--password-file", "f"], "x password=${env:OWN} --password-file f"),
        (&["x", "--dsn", "app:pw@tcp(db:1)/shop", "--db-pass", "pw"], "x --dsn app:#@tcp(db:1)/shop --db-pass #"),
        (
            &["x", "Host=a;Pwd=pw", "pg://u:pw@h/db?by=a@b", "-u", "ann:pw"],
            "x Host=a;Pwd=# pg://u:#@h/db?by=a@b -u ann:#",
        ),
        (&["x", "pg://u:p/w@h/db", "http://h:1/a@b"], "x pg://u:#@h/db http://h:1/a@b"),
        (
            &["sh", "-c", "DB_PASS=pw A_KEY=pw x --password 'pw' -u ann:pw"],
            "sh -c DB_PASS=# A_KEY=# x --password '#' -u ann:#",
        ),
        (&["docker", "-u", "1:1", "--bypass", "a", "shop:1@sha256:0a"], "docker -u 1:1 --bypass a shop:1@sha256:0a"),
        (&["x", "mysql://root:@db", "pg://ann@db:5432"], "x mysql://root:@db pg://ann@db:5432"),
    ] {
        assert_eq!(stored(words, &[]), expected.replace('#', "{env:GREGOR_PASSWORD}"));
    }
}

#[test]
fn rerun_names_each_variable_that_it_lacks() {
    let mut scenario = scenario_with(
        "command = ['env', 'KEY=made-up-1', 'x', '-p', 'made-up-2']\nusers = ['ann:made-up-2']\n\
         databases = ['postgres://u:made-up-3@db/shop', 'redis://:{password}@db']\n\
         input_url = 'http://localhost:{port}/?token=made-up-4'\nheaders = ['Authorization: Bearer made-up-5']",
    );
    scenario.title = "x -p made-up-2".into();
    take(&mut scenario, &Variables::new());
    let text = scenario.to_toml();
    assert!(!text.contains("made-up"), "{text}");

    let secrets = take(&mut Scenario::parse(&text).unwrap(), &variables(&[("KEY", "")]));
    let names = "GREGOR_DATABASE2_PASSWORD, GREGOR_DATABASE_PASSWORD, GREGOR_HEADER_AUTHORIZATION, GREGOR_PASSWORD, \
                 GREGOR_SCRAM_ANN_PASSWORD";
    assert_eq!(secrets.check_complete().unwrap_err().split_once(": set ").unwrap().1, names);
}

#[test]
fn assertion_keeps_its_harmless_values_and_saved_scenario_all_but_its_credentials() {
    let text = "title = 't'\nduration = '9s'\ntopic = [{ name = 'a' }]\n\
                assert = [{ command = ['env', 'LIMIT=5', 'LOGIN=made-up-1', 'TOKEN=a', 'check'] }]";
    for (omission, expected) in [
        (Omission::Variables, "env LIMIT=5 LOGIN={env:LOGIN} TOKEN={env:TOKEN} check"),
        (Omission::Credentials, "env LIMIT=5 LOGIN=made-up-1 TOKEN={env:TOKEN} check"),
    ] {
        let mut scenario = Scenario::parse(text).unwrap();
        Secrets::take_from(&mut scenario, &Variables::new(), omission);
        assert_eq!(scenario.assertions[0].command.join(" "), expected);
    }
}
