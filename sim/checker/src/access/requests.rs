//! Pure. The kinds of requests that tenants send: for each its API, the permissions that it needs, and its contents.

mod table;

pub use table::{FETCH, FOLLOWER_FETCH, PRODUCE, SESSION_FETCH, TENANT_APIS};

use protocol::{
    acl::AclOperation,
    api::{self, Api, ApiKey},
    messages::*,
};
use std::ops::RangeInclusive;

/// A resource of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclSubject {
    /// The topic that the request names.
    Topic,
    /// The group that the request names.
    Group,
    /// The transactional id that the request names.
    TransactionalId,
    /// The cluster.
    Cluster,
    /// At least one topic, of any name (KIP-679).
    AnyTopic,
    /// What only a broker may do. No ACL allows it: only the cluster secret makes a connection a broker's.
    Replication,
}

/// An operation that a request performs on one of its resources.
pub type AclNeed = (AclOperation, AclSubject);

/// The value of a field in a tenant's request, or of the only element of an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldValue {
    /// A number or a boolean.
    Number(i64),
    /// A fixed string, or its bytes.
    Text(&'static str),
    /// The name of one of the request's resources.
    NameOf(AclSubject),
    /// The id of the workload's topic.
    TopicId,
    /// The request's id, as a number or in digits. It identifies the request in the records that it causes.
    RequestId,
    /// An empty array.
    Empty,
    /// Null, or empty in the versions that have no null.
    Null,
}

/// The topics that a request may name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicChoice {
    /// The workload's topic, or one that does not exist.
    Any,
    /// Only the workload's topic.
    Existing,
    /// Only a topic that does not exist.
    Missing,
}

/// A list in a response, which must contain only resources that the client may describe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilteredList {
    /// The field that has the name of each resource.
    pub field: &'static str,
    /// The type of the resources.
    pub of: AclSubject,
    /// Whether the list has every topic that the client may describe.
    pub has_all_topics: bool,
}

/// A kind of request: a row of [`TENANT_APIS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantApi {
    /// The key of the API.
    pub key: ApiKey,
    /// What distinguishes the row from the others of its API.
    pub variant: &'static str,
    /// The permissions that the request needs, in the order in which Kafka checks them.
    pub needs: &'static [AclNeed],
    /// An operation on the cluster that replaces each permission.
    pub cluster_alternative: Option<AclOperation>,
    /// The topics that the request may name.
    pub topics: TopicChoice,
    /// A field of the response that has a value only if the request was allowed.
    pub reveals: Option<&'static str>,
    /// The list in the response, if the request names no resources for it.
    pub list: Option<FilteredList>,
    fields: &'static [(&'static str, FieldValue)],
    versions: (i16, i16),
}

impl TenantApi {
    /// Returns the definition of the API.
    pub fn api(&self) -> &'static Api {
        api::find(self.key).expect("the key is in the API table")
    }

    /// Returns the versions in which the request can be sent.
    pub fn versions(&self) -> RangeInclusive<i16> {
        self.versions.0.max(self.api().min)..=self.versions.1.min(self.api().max)
    }

    /// Returns the value of the fields with this name, at any depth of the request. Without one, a field is zero or
    /// null, and an array has one element.
    pub fn value(&self, field: &str) -> Option<FieldValue> {
        self.fields.iter().chain(table::COMMON_FIELDS).find(|(name, _)| *name == field).map(|(_, value)| *value)
    }

    /// Returns whether the active controller authorizes the request, instead of the broker.
    pub fn is_forwarded(&self) -> bool {
        macro_rules! keys {
            ($([$($name:ident: $request:ty,)*])*) => { [$($(<$request>::KEY,)*)*] };
        }
        protocol::with_apis!(envelope, keys).contains(&self.key.0)
    }

    const fn new(key: ApiKey, needs: &'static [AclNeed]) -> Self {
        Self {
            key,
            variant: "",
            needs,
            cluster_alternative: None,
            topics: TopicChoice::Any,
            reveals: None,
            list: None,
            fields: &[],
            versions: (0, i16::MAX),
        }
    }

    const fn named(self, variant: &'static str) -> Self {
        Self { variant, ..self }
    }

    const fn or_on_cluster(self, operation: AclOperation) -> Self {
        Self { cluster_alternative: Some(operation), ..self }
    }

    const fn on(self, topics: TopicChoice) -> Self {
        Self { topics, ..self }
    }

    const fn revealing(self, field: &'static str) -> Self {
        Self { reveals: Some(field), ..self }
    }

    const fn listing(self, field: &'static str, of: AclSubject, has_all_topics: bool) -> Self {
        Self { list: Some(FilteredList { field, of, has_all_topics }), topics: TopicChoice::Existing, ..self }
    }

    const fn with(self, fields: &'static [(&'static str, FieldValue)]) -> Self {
        Self { fields, ..self }
    }

    const fn since(self, version: i16) -> Self {
        Self { versions: (version, self.versions.1), ..self }
    }

    const fn until(self, version: i16) -> Self {
        Self { versions: (self.versions.0, version), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{
        api::{API_TABLE, Plane},
        guard::schema::{Field, FieldType},
    };

    /// The APIs of clients that have no row, each with the reason.
    const WITHOUT_ROW: [(ApiKey, &str); 2] =
        [(api::SASL_HANDSHAKE, "each login sends it"), (api::SASL_AUTHENTICATE, "each login sends it")];

    fn has_field(fields: &[Field], name: &str) -> bool {
        fields.iter().any(|field| match field.kind {
            FieldType::Struct(inner) | FieldType::Structs(inner) if has_field(inner, name) => true,
            _ => field.name == name,
        })
    }

    #[test]
    fn tenants_send_every_version_of_every_api_of_clients_unless_it_is_listed() {
        for api in API_TABLE {
            let has_row =
                |version| TENANT_APIS.iter().any(|row| row.key == api.key && row.versions().contains(&version));
            let needs_row = api.is_on(Plane::Client) && WITHOUT_ROW.iter().all(|(key, _)| *key != api.key);
            for version in api.min..=api.max {
                assert_eq!(has_row(version), needs_row, "{} version {version}", api.name);
            }
        }
    }

    #[test]
    fn rows_name_only_fields_that_their_api_has() {
        for row in TENANT_APIS {
            let Api { name, request, response, .. } = row.api();
            for (field, _) in row.fields {
                assert!(has_field(request.fields, field), "{field} in the request of {name}");
            }
            for field in row.reveals.into_iter().chain(row.list.map(|list| list.field)) {
                assert!(has_field(response.fields, field), "{field} in the response of {name}");
            }
        }
    }
}
