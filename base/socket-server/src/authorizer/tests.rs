use super::{AclOperation::*, *};

const CLASS: (&str, &str) = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const OPEN: (&str, &str) = ("allow.everyone.if.no.acl.found", "true");
const ORDERS: Resource<'_> = Resource::Topic("orders");

/// Parses `PERMISSION PRINCIPAL HOST OPERATION TYPE NAME`. A name that ends in `..` is a prefix.
fn acl(text: &str) -> AclBinding {
    fn named<T: Copy + ToString>(values: &[T], name: &str) -> T {
        *values.iter().find(|value| value.to_string() == name).unwrap()
    }
    let [permission, principal, host, operation, kind, name] = text.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{text} does not have six words")
    };
    AclBinding {
        resource_type: named(ResourceType::VALUES, kind),
        pattern_type: if name.ends_with("..") { PatternType::Prefixed } else { PatternType::Literal },
        resource_name: name.trim_end_matches("..").to_owned(),
        principal: format!("User:{principal}"),
        host: host.to_owned(),
        operation: named(AclOperation::VALUES, operation),
        permission: named(AclPermission::VALUES, permission),
    }
}

/// Authorizes `User:alice` at `::ffff:10.0.0.1`.
fn allows(configs: &[(&str, &str)], acls: &[&str], operation: AclOperation, resource: Resource<'_>) -> bool {
    let properties = configs.iter().fold(Properties::new(), |all, (name, value)| all.with(name, value).unwrap());
    let requester = Requester { principal: &Principal::user("alice"), host: "::ffff:10.0.0.1".parse().ok() };
    let acls = acls.iter().copied().map(acl).collect();
    Authorizer::new(&properties).decide(&acls, requester, operation, resource).is_allowed()
}

#[test]
fn authorizer_ignores_acls_when_disabled_or_for_super_user() {
    let deny = ["DENY * * ALL TOPIC *"];
    assert!(allows(&[], &deny, Read, ORDERS));
    assert!(allows(&[CLASS, ("super.users", "User:bob; User:alice")], &deny, Read, ORDERS));
    assert!(!allows(&[CLASS, ("super.users", "User:bob")], &[], Read, ORDERS));
}

#[test]
fn acl_applies_only_to_its_principal_host_operation_and_pattern() {
    for (text, expected) in [
        ("ALLOW alice * READ TOPIC orders", true),
        ("ALLOW * * ALL TOPIC *", true),
        ("ALLOW alice 10.0.0.1 READ TOPIC ord..", true),
        ("ALLOW alice * READ TOPIC orders..", true),
        ("ALLOW bob * READ TOPIC orders", false),
        ("ALLOW alice 10.0.0.2 READ TOPIC orders", false),
        ("ALLOW alice * WRITE TOPIC orders", false),
        ("ALLOW alice * READ TOPIC ord", false),
        ("ALLOW alice * READ TOPIC *..", false),
        ("ALLOW alice * READ GROUP orders", false),
        ("ALLOW alice * ALL CLUSTER kafka-cluster", false),
    ] {
        assert_eq!(allows(&[CLASS], &[text], Read, ORDERS), expected, "{text}");
    }
}

#[test]
fn deny_wins_over_allow_regardless_of_pattern() {
    let patterns = ["orders", "o..", "order..", "*"];
    for (allowed, denied) in patterns.into_iter().flat_map(|one| patterns.map(|other| (one, other))) {
        let allow = format!("ALLOW alice * READ TOPIC {allowed}");
        let deny = format!("DENY * * READ TOPIC {denied}");
        assert!(!allows(&[CLASS], &[&allow, &deny], Read, ORDERS), "{allow}, {deny}");
    }
}

#[test]
fn only_allow_implies_describe() {
    for granted in AclOperation::VALUES {
        let allow = format!("ALLOW alice * {granted} TOPIC orders");
        let implied = [Describe, DescribeConfigs].map(|operation| allows(&[CLASS], &[&allow], operation, ORDERS));
        let describes = [All, Read, Write, Delete, Alter, Describe].contains(granted);
        assert_eq!(implied, [describes, [All, AlterConfigs, DescribeConfigs].contains(granted)], "{granted}");
    }
    assert!(allows(&[CLASS], &["ALLOW alice * ALL TOPIC *", "DENY alice * READ TOPIC orders"], Describe, ORDERS));
}

#[test]
fn allow_everyone_applies_only_when_resource_has_no_acl() {
    assert!(allows(&[CLASS, OPEN], &["DENY * * ALL TOPIC other", "DENY * * ALL GROUP *"], Read, ORDERS));
    for other in ["ALLOW bob * WRITE TOPIC orders", "DENY bob * WRITE TOPIC o..", "ALLOW bob * WRITE TOPIC *"] {
        assert!(!allows(&[CLASS, OPEN], &[other], Read, ORDERS), "{other}");
    }
}

#[test]
fn any_topic_is_allowed_when_some_allowed_name_is_not_denied() {
    for (acls, expected) in [
        (&[][..], false),
        (&["ALLOW alice * WRITE TOPIC a"], true),
        (&["ALLOW * * WRITE TOPIC a.."], true),
        (&["ALLOW alice * READ TOPIC a", "ALLOW bob * WRITE TOPIC a"], false),
        (&["ALLOW alice * WRITE TOPIC a", "DENY alice * WRITE TOPIC a"], false),
        (&["ALLOW alice * WRITE TOPIC a..", "DENY alice * WRITE TOPIC a", "DENY alice * WRITE TOPIC ab.."], true),
        (&["ALLOW alice * WRITE TOPIC ab..", "DENY alice * WRITE TOPIC a.."], false),
        (&["ALLOW alice * WRITE TOPIC *", "DENY alice * WRITE TOPIC a.."], true),
        (&["ALLOW alice * WRITE TOPIC a", "DENY * * ALL TOPIC *"], false),
    ] {
        assert_eq!(allows(&[CLASS], acls, Write, Resource::AnyTopic), expected, "{acls:?}");
    }
}

#[test]
fn remedy_quotes_names_and_removes_denying_acl() {
    let alice = Principal::user("alice");
    assert_eq!(
        remedy(Verdict::NotAllowed, &alice, Write, Resource::TransactionalId("a';b")),
        r"kafka-acls --add --allow-principal 'User:alice' --operation Write --transactional-id 'a'\'';b'"
    );
    assert_eq!(
        remedy(Verdict::Denied(&acl("DENY * * ALL TOPIC o..")), &alice, Read, ORDERS),
        "kafka-acls --remove --deny-principal 'User:*' --deny-host '*' --operation All --topic 'o' \
         --resource-pattern-type prefixed"
    );
}
