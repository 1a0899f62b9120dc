use super::*;

fn words(line: &[&str]) -> Vec<String> {
    line.iter().map(|word| (*word).to_owned()).collect()
}

#[test]
fn unmistakable_forms_are_masked_without_being_remembered() {
    for text in [
        "https://app:#@host/keys",
        "'s3://key:#@bucket', redis://:#@db:1",
        "http://a:8081,http://ann:#@b:8081",
        "https://#@github.com/shop.git https://#:@host",
        "a:9092,ann:#@b:9092",
        "app:#@tcp(db:1)/shop",
        "https://host/keys?access_token=#&v=1 https://host/a?sv=1&sig=#",
        "jdbc:sqlserver://db:1;Password=#",
        "PlainLoginModule required username=\"ann\" password=\"#\" user_bob='#';",
        "ScramLoginModule required password=#;",
        "clientSecret=\\\"#\\\"",
    ] {
        for secret in ["pw", "made-up"] {
            assert_eq!(without_credentials(&text.replace('#', secret)), text.replace('#', HIDDEN));
        }
    }
    for secret in ["p@s:s", "p/w", "p?w", "12345678", "1234", "é%40"] {
        assert_eq!(without_credentials(&format!("pg://u:{secret}@h/db?by=a@b")), "pg://u:[hidden]@h/db?by=a@b");
    }
    assert_eq!(without_credentials(r#"password="a\"b c" x"#), r#"password="[hidden]" x"#);
}

#[test]
fn credentials_of_common_programs_are_found_in_a_command_and_in_a_script() {
    for line in [
        "curl -su ann:#",
        "curl -uann:# host",
        "curl --user=ann:#",
        "env DB_PASSWORD_PROD=# SECRET_KEY_BASE=# REDISCLI_AUTH=#",
        "kcat -X ssl.key.pem=# -X sasl.oauthbearer.config=#",
        "mongosh -u ann -p # db",
        "sqlcmd -S db -P #",
        "sqlplus -s ann/#@db",
        "mysql -h db -p#",
        "upload AccountKey=# --credentials # --basic-auth # https://host/?code=#",
    ] {
        let text = line.replace('#', "made-up-1");
        assert_eq!(hide_in_command(&words(&Vec::from_iter(text.split(' ')))), line.replace('#', HIDDEN));
        assert_eq!(hide_in_command(&words(&["sh", "-c", &text])), format!("sh -c {}", line.replace('#', HIDDEN)));
    }
    let harmless = "DB_PASSWORD_FILE=/run/db docker run -u 1000:1000 -p 80:80 shop; psql -p 5432";
    assert_eq!(password_spans(harmless, false), []);
}

#[test]
fn words_of_gregor_stay_although_they_resemble_secrets() {
    let mut masks = Masks::default();
    for text in [
        "1@a:9093,2@b:9093 1@a:9093:MkU3OEVB,2@b:9093:NTcwNTJE",
        "orders.toml:1@3f2a9c1b swarm:7+mutant@3f2a9c1b shop:1@sha256:0a",
        "User:ann@EXAMPLE.COM --user User:ann-2027",
        "http://host:1/a@b http://[::1]:80/a@b pg://ann@db:5432",
        "ssl.key.password=null sensitive=true",
        "pg://u:{env:PGPASSWORD}@h pg://u:${P}@h redis://:{password}@db http://gregor:TOKEN@127.0.0.1:9642",
        "--password-file registry.password --no-password orders-2027",
    ] {
        masks.add_file(text);
        assert_eq!(masks.hide(text, Syntax::Plain), text);
    }
}

#[test]
fn remembered_word_is_masked_only_as_secret_and_other_value_everywhere() {
    let mut masks = Masks::default();
    masks.add_setting("ssl.key.password", "admin");
    masks.add_setting("url", "https://ann:two words@host");
    masks.add_inherited("GREGOR_TOKEN", "hunter2");
    masks.add_inherited("PARTITION_KEY", "orders-v1");
    masks.add_file(
        "db:\n  password: in-yaml-1\n  existingSecret: shop-2027\n{\"token\": \"in-json-1\"}\npass = in-toml-1",
    );
    masks.add_command(&words(&["x", "--password", "in-word-1", "-H", "Authorization: Bearer in-header-1", "A=b"]));

    let text = "User:admin password=admin hunter2 hunter22 orders-v1 shop-2027 ann:two words@host";
    let hidden = "User:admin password=[hidden] [hidden] hunter22 orders-v1 shop-2027 ann:[hidden]@host";
    assert_eq!(masks.hide(text, Syntax::Plain), hidden);
    masks.add_command(&words(&["--override", "ssl.key.password:admin"]));
    let text = "TOKEN=admin: no such file, 'ssl.key.password:admin'";
    assert_eq!(masks.hide(text, Syntax::Plain), "TOKEN=[hidden]: no such file, '[hidden]'");
    let text = "in-yaml-1 in-json-1 in-toml-1 in-word-1 in-header-1";
    assert_eq!(masks.hide(text, Syntax::Plain), [HIDDEN; 5].join(" "));
}

#[test]
fn escaped_secret_is_masked_and_document_keeps_its_structure() {
    let mut masks = Masks::default();
    masks.add_setting("password", "a<b\"c*é");
    for (syntax, document, hidden) in [
        (Syntax::Json, r#"["\n\u00e9 a\u003cb\"c*é\t", 1]"#, r#"["\n\u00e9 [hidden]\t", 1]"#),
        (Syntax::Json, r#"["password=", "http://a:b", "c@d"]"#, r#"["password=", "http://a:b", "c@d"]"#),
        (Syntax::Json, r#"{"a": "password=\"b\";"}"#, r#"{"a": "password=\"[hidden]\";"}"#),
        (Syntax::Markup, "<a b=\"a&lt;b&quot;c*é\">?token=a</a>", "<a b=\"[hidden]\">?token=[hidden]</a>"),
        (Syntax::Markdown, "**FAIL** a\\<b\"c\\*é \\[", "**FAIL** [hidden] \\["),
    ] {
        assert_eq!(masks.hide(document, syntax), hidden);
    }
}

#[test]
fn output_of_program_loses_values_and_inherited_passwords_but_no_ids() {
    let mut masks = Masks::default();
    for (name, value) in [("URL", "redis://app:p%40ss-word@db"), ("N", "1"), ("P", "ord-2027"), ("F", "10000001")] {
        masks.add_variable(name, value);
    }
    let inherited = [("PGPASSWORD", "own"), ("API_TOKEN", "t0ken"), ("SHELL", "/bin/bash"), ("DB", "pg://u:sesame@h")];
    for (name, value) in inherited {
        masks.add_inherited(name, value);
    }

    let log = "1 redis://app:p%40ss-word@db, xp@ss-wordé pg://u:own@h own t0ken t0kens /bin/bash sesame password=x";
    let hidden = "1 {env:URL}, x{env:URL}é pg://u:{env:PGPASSWORD}@h own {env:API_TOKEN} t0kens /bin/bash {env:DB} \
                  password=[hidden]";
    assert_eq!(masks.hide_in_log(log), hidden);
    assert_eq!(masks.hide_in_log(hidden), hidden);
    let data = "ord-2027-1 10000001 ?token=gr-000007 p@ss-word";
    assert_eq!(masks.hide_in_data(data), "ord-2027-1 10000001 ?token=gr-000007 {env:URL}");
}

#[test]
fn command_keeps_only_its_harmless_values() {
    let command = words(&["env", "LIMIT=5", "TOKEN=a", "LOGIN=made-up-1", "sh", "-c", "curl -H 'X-Api-Key: a b' x"]);
    let hidden = "env LIMIT=5 TOKEN=[hidden] LOGIN=[hidden] sh -c curl -H 'X-Api-Key: [hidden]' x";
    assert_eq!(hide_in_command(&command), hidden);

    for line in ["mysql -u a -p# shop", "redis-cli -a # ping", "docker run -p1:2 mysql -p3:4"] {
        let command = line.replace('#', "pw");
        let hidden = line.replace('#', HIDDEN);
        assert_eq!(hide_in_command(&words(&Vec::from_iter(command.split(' ')))), hidden);
        assert_eq!(hide_in_command(&words(&["sh", "-c", &command])), format!("sh -c {hidden}"));
    }
}

#[test]
fn no_text_makes_masking_panic() {
    let parts =
        ["é", ":", "@", "://", "http", "password", "=", " ", "\"", "\\", "\\u", "{env:", "}", "-u", "&", "\n", "1"];
    let mut masks = Masks::default();
    masks.add_setting("password", "é:@=1");
    for number in 0..20_000_u64 {
        let choices = Sha256::digest(number.to_be_bytes());
        let text = String::from_iter(choices[..12].iter().map(|byte| parts[usize::from(*byte) % parts.len()]));
        for syntax in [Syntax::Plain, Syntax::Json, Syntax::Markup, Syntax::Markdown] {
            masks.hide(&text, syntax);
        }
        masks.hide_in_log(&text);
        hide_in_command(&words(&["env", &text, "-u", &text]));
    }
}

#[test]
fn inherited_password_of_another_program_leaves_topic_of_that_name_alone() {
    let mut masks = Masks::default();
    masks.add_inherited("POSTGRES_PASSWORD", "order_service");
    masks.add_inherited("API_TOKEN", "Zk3jQ9xw");
    let text = "order_service.events password=order_service Zk3jQ9xw";
    assert_eq!(masks.hide(text, Syntax::Plain), "order_service.events password=[hidden] [hidden]");
}
