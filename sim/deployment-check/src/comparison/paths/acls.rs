//! Pure. Accounts for the ACLs that a change adds or removes, wherever they are declared.
//!
//! No run has ACLs. But one that allows something can take a right away in only one case: with
//! `allow.everyone.if.no.acl.found`, a resource is open to all until it gets its first ACL (`StandardAuthorizer`).

use super::{ChangedPath, Treatment};
use crate::{
    model::{Acl, Declaration, Origin, Platform, path},
    plan::Layout,
};

const OPEN_BY_DEFAULT: &str = "allow.everyone.if.no.acl.found";
const FURTHER_RIGHTS: &str = "further rights";

pub(super) fn changes(old: &[Declaration], new: &[Declaration], layout: &Layout) -> Vec<ChangedPath> {
    let [before, after] = [old, new].map(|declarations| {
        Vec::from_iter(
            declarations.iter().flat_map(|declaration| declaration.acls.iter().map(move |acl| (declaration, acl))),
        )
    });
    let has = |side: &[(&Declaration, &Acl)], acl: &Acl| side.iter().any(|(_, other)| is_same(acl, other));

    let mut changes = Vec::new();
    for (declaration, acl) in before.iter().filter(|(_, acl)| !has(&after, acl)) {
        let is_widened = after.iter().any(|(_, later)| allows_all_of(later, acl));
        let treatment = if is_widened { Treatment::Harmless(FURTHER_RIGHTS) } else { Treatment::Unjudged };
        let before = Some(acl.principal.clone());
        changes.push(ChangedPath { public: [before.clone(), None], before, ..change(declaration, acl, treatment) });
    }
    for (declaration, acl) in after.iter().filter(|(_, acl)| !has(&before, acl)) {
        let is_first = !before.iter().any(|(_, earlier)| covers(earlier, acl));
        let is_harmless = acl.is_allow && !(is_first && may_be_open(declaration, layout));
        let treatment = if is_harmless { Treatment::Harmless(FURTHER_RIGHTS) } else { Treatment::Unjudged };
        let after = Some(acl.principal.clone());
        changes.push(ChangedPath { public: [None, after.clone()], after, ..change(declaration, acl, treatment) });
    }
    changes
}

fn is_same(one: &Acl, other: &Acl) -> bool {
    let without_origin = |acl: &Acl| Acl { origin: Origin::default(), ..acl.clone() };
    one.resource_name == other.resource_name && without_origin(one) == without_origin(other)
}

/// Returns whether one ACL applies to every resource to which another does.
fn covers(wider: &Acl, narrower: &Acl) -> bool {
    let has_names = match (wider.is_prefix, wider.resource_name.as_str()) {
        (false, "*") => true,
        (false, name) => !narrower.is_prefix && narrower.resource_name == name,
        (true, start) => narrower.resource_name.starts_with(start),
    };
    wider.resource_type == narrower.resource_type && has_names
}

/// Returns whether one ACL gives its principal every right that another gives it.
fn allows_all_of(wider: &Acl, narrower: &Acl) -> bool {
    let has_operation = wider.operation == "all" || wider.operation == narrower.operation;
    let allow_same_user = wider.is_allow && narrower.is_allow && wider.principal == narrower.principal;
    allow_same_user && has_operation && covers(wider, narrower)
}

/// Returns whether the cluster may let everyone use a resource that has no ACL.
fn may_be_open(declaration: &Declaration, layout: &Layout) -> bool {
    let deployment = &layout.deployment;
    // A cluster that Terraform does not describe is often one of MSK.
    let is_default_open =
        deployment.platform == Platform::Msk || (layout.is_cluster_assumed && declaration.kind != "KafkaUser");
    let mut settings = deployment.brokers().map(|node| deployment.node_setting(node, OPEN_BY_DEFAULT));
    settings.any(|setting| setting.map_or(is_default_open, |stated| !stated.value.eq_ignore_ascii_case("false")))
}

/// Returns a change without values. The operations on one resource are one subtree.
fn change(declaration: &Declaration, acl: &Acl, treatment: Treatment) -> ChangedPath {
    let permission = if acl.is_allow { "allow" } else { "deny" };
    let name = format!("{}{}", acl.resource_name, if acl.is_prefix { "*" } else { "" });
    let root = path::child(&format!("acls/{permission}/{}", acl.resource_type), &name);
    ChangedPath {
        of: declaration.to_string(),
        path: path::child(&root, &acl.operation),
        origin: acl.origin.clone(),
        treatment,
        root,
        before: None,
        after: None,
        property: None,
        public: [None, None],
    }
}
