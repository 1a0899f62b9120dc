//! The list of ACLs. They are not part of a snapshot, so the page asks a broker.

use super::{
    Visit,
    format::counted,
    listing::Listing,
    widgets::{self, Tone, badge, table},
};
use crate::shell;
use client::{ClientError, ErrorCode};
use maud::{Html, html};
use protocol::{
    acl::{ANY, AclBinding, AclPermission, PatternType},
    messages::DescribeAclsRequest,
};

/// Returns the ACLs in the order of their principals, or `None` if the cluster has no authorizer.
async fn describe(visit: &Visit) -> Result<Option<Vec<AclBinding>>, String> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response = visit.console.brokers.call(visit.cluster.any_address()?, &request).await;
    let response = response.map_err(|error| error.to_string())?;
    match ClientError::from_code(response.error_code, None) {
        Some(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(None),
        Some(error) => return Err(error.to_string()),
        None => {}
    }
    let mut acls = Vec::new();
    for resource in &response.resources {
        for acl in &resource.acls {
            let codes = [resource.resource_type, resource.pattern_type, acl.operation, acl.permission_type];
            acls.push(AclBinding::from_wire(codes, [&resource.resource_name, &acl.principal, &acl.host])?);
        }
    }
    acls.sort_by(|one, other| (&one.principal, one).cmp(&(&other.principal, other)));
    Ok(Some(acls))
}

pub(crate) async fn list(visit: Visit) -> Html {
    let described = Box::pin(describe(&visit)).await;
    let subtitle = html! { @if let Ok(Some(acls)) = &described { (counted(acls.len(), "ACL")) } };
    let content = html! {
        (widgets::heading("ACLs", subtitle, html! {}))
        @match described {
            Ok(Some(acls)) => (card(&visit, acls)),
            Ok(None) => section.card { (widgets::empty("The cluster has no authorizer, so it allows every request.")) },
            Err(reason) => (widgets::error(&format!("cannot list the ACLs: {reason}"))),
        }
    };
    visit.page("ACLs", "ACLs", content)
}

fn card(visit: &Visit, mut acls: Vec<AclBinding>) -> Html {
    let listing = Listing::new("/acls", &visit.given, "");
    acls.retain(|acl| listing.matches(&acl.principal) || listing.matches(&acl.resource_name));
    let (rows, pager) = listing.page(&acls);
    let headings = html! { th { "Principal" } th { "Permission" } th { "Operation" } th { "Resource" } th { "Host" } };
    html! {
        section.card {
            (listing.filter_form("Filter by principal or resource name", html! {}))
            @if rows.is_empty() {
                (listing.empty("ACL", true))
            } @else {
                (table("ACLs", headings, html! { @for acl in rows { (row(acl)) } }))
            }
            (pager)
            p.note {
                "A denial overrides a permission, and super users need none. The filter compares text, so it can hide "
                "a wildcard or a prefix that applies."
            }
            (widgets::command(&shell::command("acl", "list", &[], &visit.console.options.command_arguments)))
        }
    }
}

fn row(acl: &AclBinding) -> Html {
    let tone = if acl.permission == AclPermission::Allow { Tone::Good } else { Tone::Bad };
    html! {
        tr {
            td.name { (acl.principal) }
            td { (badge(tone, &format!("{:?}", acl.permission))) }
            td { (format!("{:?}", acl.operation)) }
            td.name {
                (format!("{:?} ", acl.resource_type))
                @if acl.pattern_type == PatternType::Prefixed { "with the prefix " }
                code { (acl.resource_name) }
            }
            td { code { (acl.host) } }
        }
    }
}
