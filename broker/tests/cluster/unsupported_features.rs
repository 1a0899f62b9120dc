//! Tests of the APIs for ACLs, client quotas and SCRAM credentials in a cluster that uses none of them.

use crate::support::{Cluster, run, text};
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    messages::{
        CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeClientQuotasRequest,
        DescribeUserScramCredentialsRequest, ListTransactionsRequest, create_acls_request::AclCreation,
        delete_acls_request::DeleteAclsFilter, describe_client_quotas_request::ComponentData,
        describe_user_scram_credentials_request::UserName,
    },
};

async fn connect_to_one_broker() -> (Cluster, Connection) {
    let cluster = Cluster::start(1);
    cluster.await_brokers().await;
    (cluster, Cluster::connect(1).await)
}

#[test]
fn acl_requests_return_security_disabled_without_authorizer() {
    run(1, || async {
        let (_cluster, connection) = connect_to_one_broker().await;
        let describe = DescribeAclsRequest::default()
            .with_resource_type_filter(1)
            .with_pattern_type_filter(1)
            .with_operation(1)
            .with_permission_type(1);
        let creation = AclCreation::default()
            .with_resource_type(2)
            .with_resource_pattern_type(3)
            .with_operation(3)
            .with_permission_type(3);
        let create = CreateAclsRequest::default().with_creations(vec![creation; 2]);
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(1)
            .with_pattern_type_filter(1)
            .with_operation(1)
            .with_permission_type(1);
        let delete = DeleteAclsRequest::default().with_filters(vec![filter]);
        for version in 1..=3 {
            let mut codes = vec![connection.call_at(version, &describe).await.unwrap().error_code];
            let created = connection.call_at(version, &create).await.unwrap();
            codes.extend(created.results.iter().map(|result| result.error_code));
            let deleted = connection.call_at(version, &delete).await.unwrap();
            codes.extend(deleted.filter_results.iter().map(|result| result.error_code));
            assert_eq!(codes, [ErrorCode::SecurityDisabled.code(); 4], "version {version}");
        }
        assert!(connection.call_at(3, &describe.with_operation(0)).await.is_err(), "UNKNOWN closes the connection");
    });
}

#[test]
fn broker_lists_no_quotas_users_or_transactions_and_validates_filters() {
    run(2, || async {
        let (_cluster, connection) = connect_to_one_broker().await;
        for version in 0..=1 {
            let all = connection.call_at(version, &DescribeClientQuotasRequest::default()).await.unwrap();
            assert_eq!((all.error_code, all.entries), (0, Some(Vec::new())));
            let request = DescribeClientQuotasRequest::default().with_components(vec![ComponentData::default()]);
            let invalid = connection.call_at(version, &request).await.unwrap();
            assert_eq!((invalid.error_code, invalid.entries), (ErrorCode::InvalidRequest.code(), None));
        }

        let request = DescribeUserScramCredentialsRequest::default().with_users(None);
        let all = connection.call_at(0, &request).await.unwrap();
        assert_eq!((all.error_code, all.results.len()), (0, 0));
        let users = ["bob", "alice", "bob"].map(|name| UserName::default().with_name(text(name)));
        let named = connection.call_at(0, &request.with_users(Some(users.to_vec()))).await.unwrap();
        let results: Vec<_> = named
            .results
            .iter()
            .map(|result| (result.user.as_str(), ErrorCode::from_wire(result.error_code)))
            .collect();
        assert_eq!(results, [("alice", ErrorCode::ResourceNotFound), ("bob", ErrorCode::DuplicateResource)]);

        let request =
            ListTransactionsRequest::default().with_state_filters(["Ongoing", "Odd", "Odd"].map(text).to_vec());
        for version in 0..=2 {
            let listed = connection.call_at(version, &request).await.unwrap();
            assert_eq!((listed.error_code, listed.transaction_states.len()), (0, 0));
            assert_eq!(listed.unknown_state_filters, [text("Odd")]);
        }
        let invalid = connection.call_at(2, &request.with_transactional_id_pattern(Some(text("(")))).await.unwrap();
        assert_eq!(ErrorCode::from_wire(invalid.error_code), ErrorCode::InvalidRegularExpression);
    });
}
