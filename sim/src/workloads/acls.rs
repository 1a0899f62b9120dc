//! An admin client that keeps replacing the ACLs of tenants, and creates and deletes the SCRAM user among them.
//!
//! It draws from few names and often varies an existing ACL, so that ACLs overlap and contradict each other. No ACL
//! denies anything to the application.

use super::{
    ADMIN_TIMEOUT,
    tenant::{pick, resource_names},
};
use crate::{
    access::{PASSWORD, SCRAM_TENANT, TENANTS},
    event::{ClusterEvent, OperatorAction},
};
use client::{
    admin::{Admin, ScramCredentialChange},
    cluster::Cluster,
};
use protocol::{
    acl::{AclBinding, AclFilter, AclOperation, AclPermission, CLUSTER_NAME, PatternType, ResourceType, WILDCARD},
    security::{SCRAM_ITERATIONS, ScramMechanism},
};
use runtime::{observe, rand, sync::Shutdown, time};
use std::{net::IpAddr, time::Duration};

/// The pause between two changes, in milliseconds.
const PAUSE_MS: std::ops::Range<u64> = 200..1_500;
/// The most ACLs that the workload keeps, and the most that one request creates.
const ACLS_MAX: usize = 16;
const CREATED_MAX: u64 = 5;
/// One in this many changes concerns the SCRAM user.
const USER_CHANGE_EVERY: u64 = 6;

pub(super) async fn run(cluster: Cluster, topic: &str, hosts: &[IpAddr], stopping: Shutdown) {
    let admin = Admin::new(cluster, ADMIN_TIMEOUT);
    let mut acls = Vec::<AclBinding>::new();
    let mut has_user = false;
    // Requests may fail under faults. The ledger reads their effects from the metadata log.
    loop {
        if !has_user || rand::range(0..USER_CHANGE_EVERY) == 0 {
            has_user = !has_user;
            log(if has_user { "create" } else { "delete" }, format!("user {SCRAM_TENANT}"));
            let set = ScramCredentialChange::Set { password: PASSWORD, iterations: *SCRAM_ITERATIONS.start() };
            let change = if has_user { set } else { ScramCredentialChange::Delete };
            drop(admin.alter_user_scram_credential(SCRAM_TENANT, ScramMechanism::Sha256, change).await);
        } else if acls.len() > rand::range(ACLS_MAX as u64 / 2..ACLS_MAX as u64) as usize {
            let deleted: Vec<_> = acls.extract_if(.., |_| rand::range(0..2) == 0).collect();
            log("delete", format!("{} ACLs", deleted.len()));
            drop(admin.delete_acls(&deleted.into_iter().map(exactly).collect::<Vec<_>>()).await);
        } else {
            let first = acls.len();
            for _ in 0..=rand::range(0..CREATED_MAX) {
                acls.push(draw(topic, hosts, &acls));
            }
            log("create", format!("{} ACLs", acls.len() - first));
            drop(admin.create_acls(&acls[first..]).await);
        }
        runtime::select! {
            () = stopping.requested() => return,
            () = time::sleep(Duration::from_millis(rand::range(PAUSE_MS))) => {}
        }
    }
}

fn log(verb: &'static str, object: String) {
    observe::emit(|| ClusterEvent::Operation(OperatorAction::Other { verb, object }));
}

fn draw(topic: &str, hosts: &[IpAddr], existing: &[AclBinding]) -> AclBinding {
    use {AclOperation::*, AclPermission::*, PatternType::*, ResourceType::*};
    let [_, private, unrelated] = resource_names(topic);
    let resource_type = pick(&[Topic, Topic, Topic, Topic, Topic, Group, Group, Cluster, TransactionalId]);
    let stem: String = topic.chars().take(2).collect();
    let patterns = [
        (Literal, topic),
        (Literal, topic),
        (Literal, &private),
        (Literal, &unrelated),
        (Literal, WILDCARD),
        (Literal, &stem),
        (Prefixed, &stem),
        (Prefixed, topic),
        (Prefixed, &private),
    ];
    let (pattern_type, name) = if resource_type == Cluster { (Literal, CLUSTER_NAME) } else { pick(&patterns) };
    let operation = pick(match resource_type {
        Topic => &[All, All, Read, Read, Write, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        Cluster => &[All, Create, Alter, Describe, DescribeConfigs, AlterConfigs, IdempotentWrite, ClusterAction],
        Group => &[All, Read, Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        _ => &[All, Write, Write, Describe],
    });
    let is_from_host = !hosts.is_empty() && rand::range(0..4) == 0;
    let mut acl = AclBinding {
        resource_type,
        pattern_type,
        resource_name: name.to_owned(),
        principal: format!("User:{}", if rand::range(0..4) == 0 { WILDCARD } else { pick(&TENANTS) }),
        host: if is_from_host { pick(hosts).to_string() } else { WILDCARD.to_owned() },
        operation,
        permission: pick(&[Allow, Allow, Allow, Deny]),
    };
    if !existing.is_empty() && rand::range(0..4) == 0 {
        let other = pick(existing);
        let permission = if other.permission == Allow { Deny } else { Allow };
        acl = match other.resource_type == resource_type && rand::range(0..2) == 0 {
            true => AclBinding { permission, principal: other.principal, operation: other.operation, ..acl },
            false => AclBinding { permission, ..other },
        };
    }
    let spares_application = acl.resource_name == private || acl.resource_type == Cluster;
    if acl.permission == Deny && acl.principal.ends_with(WILDCARD) && !spares_application {
        acl.principal = format!("User:{}", pick(&TENANTS));
    }
    acl
}

fn exactly(acl: AclBinding) -> AclFilter {
    AclFilter {
        resource_type: Some(acl.resource_type),
        pattern_type: Some(acl.pattern_type),
        matches_patterns: false,
        resource_name: Some(acl.resource_name),
        principal: Some(acl.principal),
        host: Some(acl.host),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    }
}
