//! Pure. The metadata that admits and limits requests: ACLs, SCRAM users, client quotas and the cluster secret.

use super::AclImage;
use collections::SortedMap;
use imbl::OrdMap;
use protocol::{
    acl::AclBinding,
    ids::MetadataOffset,
    quota::{QuotaEntity, QuotaKind, QuotaValue},
    security::{ClusterSecret, ScramCredential, ScramMechanism},
};
use serde::{Deserialize, Serialize};

/// The part of an image that a request holds while it runs, so that all its checks see the same rules.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SecurityImage {
    /// The rules of the authorizer.
    pub acls: AclImage,
    /// `None` until the first active controller has created it, before any broker registers.
    pub cluster_secret: Option<ClusterSecret>,
    users: OrdMap<String, SortedMap<ScramMechanism, StoredCredential>>,
    quotas: OrdMap<QuotaEntity, SortedMap<QuotaKind, QuotaValue>>,
}

/// A user's SCRAM credential for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCredential {
    /// The keys of the current password.
    pub credential: ScramCredential,
    /// The offset of the record that created the credential. A new password keeps it; a deletion ends it.
    pub created_at: MetadataOffset,
}

/// The form of a [`SecurityImage`] in a snapshot.
#[derive(Serialize, Deserialize)]
pub(super) struct SecuritySection {
    cluster_secret: Option<ClusterSecret>,
    acls: Vec<AclBinding>,
    users: Vec<(String, SortedMap<ScramMechanism, StoredCredential>)>,
    quotas: Vec<(QuotaEntity, SortedMap<QuotaKind, QuotaValue>)>,
}

impl SecurityImage {
    /// Returns a user's credentials, or `None` if the user has none.
    pub fn user(&self, name: &str) -> Option<&SortedMap<ScramMechanism, StoredCredential>> {
        self.users.get(name)
    }

    /// Returns a user's credential for one mechanism.
    pub fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&StoredCredential> {
        self.users.get(user)?.get(&mechanism)
    }

    /// Returns whether a credential that `user` had in the image `before` has been deleted since.
    pub fn has_lost_credential(&self, before: &Self, user: &str) -> bool {
        before.user(user).into_iter().flatten().any(|(mechanism, old)| {
            self.credential(user, *mechanism).is_none_or(|new| new.created_at != old.created_at)
        })
    }

    /// Returns the names of all users with a credential, in order.
    pub fn user_names(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// Returns whether any quota is set.
    pub fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// Returns the quota that is set for exactly this entity.
    pub fn quota(&self, entity: &QuotaEntity, kind: QuotaKind) -> Option<QuotaValue> {
        self.quotas.get(entity)?.get(&kind).copied()
    }

    /// Returns every entity that has a quota, in order.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &SortedMap<QuotaKind, QuotaValue>)> {
        self.quotas.iter()
    }

    pub(crate) fn set_credential(
        &mut self,
        (user, mechanism): (&str, ScramMechanism),
        credential: Option<ScramCredential>,
        offset: MetadataOffset,
    ) {
        let created_at = self.credential(user, mechanism).map_or(offset, |stored| stored.created_at);
        let stored = credential.map(|credential| StoredCredential { credential, created_at });
        set(&mut self.users, user.to_owned(), mechanism, stored);
    }

    pub(crate) fn set_quota(&mut self, entity: &QuotaEntity, kind: QuotaKind, value: Option<QuotaValue>) {
        set(&mut self.quotas, entity.clone(), kind, value);
    }

    pub(super) fn to_section(&self) -> SecuritySection {
        SecuritySection {
            cluster_secret: self.cluster_secret,
            acls: self.acls.iter().cloned().collect(),
            users: self.users.clone().into_iter().collect(),
            quotas: self.quotas.clone().into_iter().collect(),
        }
    }

    pub(super) fn from_section(section: SecuritySection) -> Self {
        Self {
            cluster_secret: section.cluster_secret,
            acls: section.acls.into_iter().collect(),
            users: section.users.into_iter().collect(),
            quotas: section.quotas.into_iter().collect(),
        }
    }
}

/// Sets or removes a value in a map of maps, and leaves no empty inner map.
fn set<O: Ord + Clone, K: Ord + Clone, V: Clone>(
    map: &mut OrdMap<O, SortedMap<K, V>>,
    owner: O,
    key: K,
    value: Option<V>,
) {
    let mut values = map.remove(&owner).unwrap_or_default();
    match value {
        Some(value) => values.insert(key, value),
        None => values.remove(&key),
    };
    if !values.is_empty() {
        map.insert(owner, values);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{delta::Delta, image::Image, record::Record};

    #[test]
    fn security_records_survive_log_and_snapshot_and_keep_their_encoding() {
        let acl = AclBinding::from_wire([5, 4, 4, 3], ["a", "U:b", "*"]).unwrap();
        let credential =
            Some(ScramCredential { salt: vec![1], stored_key: vec![2], server_key: vec![3], iterations: 4 });
        let entity = QuotaEntity { user: Some(None), client_id: Some(Some("c".to_owned())), ip: None };
        let records = [
            Record::ClusterSecret { secret: ClusterSecret([7; 32]) },
            Record::RemoveAccessControlEntry { acl: acl.clone() },
            Record::AccessControlEntry { acl },
            Record::UserScramCredential { user: "u".to_owned(), mechanism: ScramMechanism::Sha512, credential },
            Record::ClientQuota { entity, kind: QuotaKind::RequestPercentage, value: QuotaValue::new(2.0) },
        ];
        let mut delta = Delta::new(&Image::default());
        for record in &records {
            assert_eq!(Record::decode(&record.encode()).unwrap(), *record);
            delta.apply(record);
        }
        assert_eq!(Image::decode(&delta.image().encode()).unwrap(), *delta.image());
        assert_eq!(records[2].encode(), b"\0\x18\0\0\x03\x01\x01a\x03U:b\x01*\x02\x01"[..]);
        assert_eq!(records[3].encode(), b"\0\x1a\0\0\x01u\x01\x01\x01\x01\x01\x02\x01\x03\x08"[..]);
        assert_eq!(records[4].encode(), b"\0\x1b\0\0\x01\0\x01\x01\x01c\0\x02\x01\0\0\0\0\0\0\0\x40"[..]);
    }
}
