use super::*;

/// Returns the properties of a broker with these variables, which are separated by spaces and lack `KAFKA_`.
fn properties(variables: &str) -> Properties {
    let mut properties = Properties::new();
    for pair in format!("ZOOKEEPER_CONNECT=a:2181,b:2182/kafka {variables}").split_whitespace() {
        let (variable, value) = pair.split_once('=').unwrap();
        let variable = format!("KAFKA_{variable}");
        properties.set_from_variable(&environment::property(&variable).unwrap(), value, &variable).unwrap();
    }
    properties
}

fn convert(variables: &str) -> Result<node::NodeConfig, String> {
    let mut properties = properties(variables);
    derive_listeners(&mut properties, variables.contains("CFG_")).map_err(|error| error.message)?;
    let access = ControllerAccess { port: 7, user: "own".into(), password: "secret".into() };
    add_controller(&mut properties, "kafka", &access).map_err(|error| error.message)?;
    Ok(node::NodeConfig::parse(properties, "kafka").unwrap())
}

#[test]
fn listeners_follow_rules_of_each_image() {
    for (variables, expected) in [
        ("ADVERTISED_HOST_NAME=h", ":9092 h:9092"),
        ("ADVERTISED_HOST_NAME=h PORT=tcp://10.0.0.1:1 LISTENERS=", ":9092 h:9092"),
        ("ADVERTISED_HOST_NAME=h PORT=1", ":1 h:1"),
        ("ADVERTISED_HOST_NAME= HOST_NAME=h ADVERTISED_PORT=1", "h:9092 h:1"),
        ("ADVERTISED_HOST_NAME=h ADVERTISED_LISTENERS=PLAINTEXT://a:1", "0.0.0.0:1 a:1"),
        ("CFG_ADVERTISED_LISTENERS=PLAINTEXT://a:1", ":9092 a:1"),
    ] {
        let config = convert(variables).unwrap();
        let it = config.client_listener().unwrap();
        assert_eq!(format!("{} {}:{}", it.bind, it.advertised_host, it.advertised_port), expected, "{variables}");
        assert_eq!(config.controller_address().unwrap(), "127.0.0.1:7");
    }
}

#[test]
fn controller_requires_login_of_added_super_user() {
    let config = convert("SUPER_USERS=User:admin").unwrap();
    assert_eq!(config.properties().text(broker_keys::SUPER_USERS), Some("User:admin;User:own"));
    assert!(config.properties().list(PROTOCOL_MAP).contains(&"LOCAL_CONTROLLER:SASL_PLAINTEXT"));
}

#[test]
fn broker_without_id_gets_first_one_of_zookeeper() {
    assert_eq!(["", "BROKER_ID=-1", "BROKER_ID=0"].map(|it| convert(it).unwrap().id.0), [1001, 1001, 0]);
}

#[test]
fn broker_is_not_converted_when_it_names_controllers() {
    let all = ["", "PROCESS_ROLES=broker", "CONTROLLER_QUORUM_VOTERS=1@a:1", "ZOOKEEPER_CONNECT="];
    assert_eq!(all.map(|it| is_configured(&properties(it))), [true, false, false, false]);
}

#[test]
fn refusal_names_setting_and_has_valid_replacement() {
    for (variables, start) in [
        ("BROKER_ID=2", "KAFKA_BROKER_ID is 2"),
        ("BROKER_ID=-1 CFG_MIN_INSYNC_REPLICAS=2", "KAFKA_CFG_MIN_INSYNC_REPLICAS is 2"),
        ("CREATE_TOPICS=a:3:1,b:1:2", "the replication factor of b in KAFKA_CREATE_TOPICS is 2"),
    ] {
        let message = convert(variables).unwrap_err();
        assert!(message.starts_with(start), "{message}");
        let lines = message.split('`').nth(1).unwrap().replace("KAFKA_", "");
        node::NodeConfig::parse(properties(&format!("{variables} {lines}")), "kafka").unwrap();
    }
}

#[test]
fn topics_are_refused_when_they_cannot_be_created() {
    for topics in ["a:x:1", "a:0:1", "a:1:0", "a/b:1:1", "a:1:1:compact:b", "a:1:1 LISTENERS=SSL://:1"] {
        assert!(convert(&format!("CREATE_TOPICS={topics}")).unwrap_err().starts_with("KAFKA_CREATE_TOPICS"));
    }
    convert("CREATE_TOPICS=a;b:2:1:compact,delete; CREATE_TOPICS_SEPARATOR=;").unwrap();
}

#[test]
fn ensemble_is_same_only_with_its_servers_and_path() {
    let all = ["a/kafka", "b:2182,a:2181/kafka", "a:2181", "b/kafka", "a,c/kafka"];
    assert_eq!(all.map(|it| is_same_ensemble(&properties(""), it)), [true, true, false, false, false]);
}
