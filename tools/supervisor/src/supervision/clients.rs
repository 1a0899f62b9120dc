//! What the supervisor does to topics, groups and transactions. It uses ordinary requests, so the nodes need no hooks.

use super::{Readiness, Supervisor};
use crate::{SupervisorError, wait_until};
use client::{
    Admin, Backoff, ClientError, Cluster, ErrorCode, NewTopic,
    admin::{GroupDescription, GroupType, MemberDescription, TransactionDescription, TransactionFilter},
};
use collections::SortedSet;
use protocol::messages::{
    GroupId, LeaveGroupRequest, ShareGroupHeartbeatRequest, StrBytes, StreamsGroupHeartbeatRequest,
    leave_group_request::MemberIdentity,
};
use runtime::time;
use std::time::Duration;

pub(super) const OPERATION_TIMEOUT: Duration = Duration::from_secs(30);
/// Kafka's name for the state of a transaction that has begun and has no decision.
const ONGOING: &str = "Ongoing";
/// The member epoch of a member's last heartbeat.
const LEAVE_EPOCH: i32 = -1;

/// A client that lasts for one operation, so that it has no connection to a broker that a fault has struck since.
pub(super) struct AdminClient {
    pub(super) cluster: Cluster,
    pub(super) admin: Admin,
}

impl Drop for AdminClient {
    fn drop(&mut self) {
        self.cluster.close();
    }
}

impl Supervisor {
    pub(super) fn admin_client(&self, timeout: Duration) -> Result<AdminClient, SupervisorError> {
        let local = self.cluster();
        let connected = self.connected_brokers();
        let mut options = local.client_options()?;
        let brokers = local.brokers().filter(|node| connected.contains(&node.id));
        options.bootstrap = brokers.map(|node| format!("127.0.0.1:{}", node.kafka_port)).collect();
        options.reconnect_backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));
        if options.bootstrap.is_empty() {
            return Err(SupervisorError::conflict("no broker is running and connected"));
        }
        let cluster = Cluster::new(options);
        Ok(AdminClient { admin: Admin::new(cluster.clone(), timeout), cluster })
    }

    /// Creates a topic, and waits until its partitions have leaders.
    ///
    /// # Errors
    /// The topic exists or is invalid, or the cluster does not get ready in time.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<(), SupervisorError> {
        let client = self.admin_client(OPERATION_TIMEOUT)?;
        let name = topic.name.clone();
        let result = client.admin.create_topics(&[topic], false).await?.remove(&name).transpose();
        result.map_err(|error| match error.code() {
            Some(ErrorCode::TopicAlreadyExists) => SupervisorError::conflict(error),
            Some(ErrorCode::InvalidTopicException) => SupervisorError::invalid("name", error),
            Some(ErrorCode::InvalidPartitions | ErrorCode::PolicyViolation) => {
                SupervisorError::invalid("partitions", error)
            }
            Some(ErrorCode::InvalidReplicationFactor) => SupervisorError::invalid("replication_factor", error),
            Some(ErrorCode::InvalidConfig) => SupervisorError::invalid("configs", error),
            _ => error.into(),
        })?;
        self.wait_until_ready(&Readiness { topics: Some(vec![name]), ..Readiness::default() }, OPERATION_TIMEOUT).await
    }

    pub(super) async fn group_names(&self) -> Result<SortedSet<String>, SupervisorError> {
        let client = self.admin_client(OPERATION_TIMEOUT)?;
        let groups = client.admin.list_groups(&SortedSet::new(), &SortedSet::new()).await?;
        Ok(groups.into_iter().map(|group| group.group_id).collect())
    }

    pub(super) async fn describe_group(&self, name: &str) -> Result<GroupDescription, SupervisorError> {
        let client = self.admin_client(OPERATION_TIMEOUT)?;
        let described = client.admin.describe_groups(&SortedSet::from([name.to_owned()])).await.remove(name);
        found(described, ErrorCode::GroupIdNotFound, || format!("the group {name} does not exist"))
    }

    pub(super) async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, SupervisorError> {
        let client = self.admin_client(OPERATION_TIMEOUT)?;
        let described = client.admin.describe_transactions(&SortedSet::from([id.to_owned()])).await.remove(id);
        found(described, ErrorCode::TransactionalIdNotFound, || format!("the transactional id {id} does not exist"))
    }

    /// Removes members from a group and returns their ids: those with this member id, instance id or client id, or
    /// else all. LeaveGroup removes members of both protocols, as for `Admin.removeMembersFromConsumerGroup`.
    ///
    /// # Errors
    /// The group does not exist, is a share group, or has no such member.
    pub async fn expire(&self, name: &str, member: Option<&str>) -> Result<Vec<String>, SupervisorError> {
        let is_selected = |one: &&MemberDescription| {
            let names = [Some(one.member_id.to_string()), one.instance_id.clone(), Some(one.client_id.clone())];
            member.is_none_or(|member| names.iter().flatten().any(|name| name == member))
        };
        let attempt = || async {
            let group = self.describe_group(name).await?;
            if group.group_type == GroupType::Share {
                let message =
                    format!("{name} is a share group, whose members cannot be expired: pause the member instead");
                return Err(SupervisorError::conflict(message));
            }
            let members: Vec<_> = group.members.iter().filter(is_selected).collect();
            match (members.is_empty(), member) {
                (true, Some(member)) => Err(SupervisorError::not_found(format!("{name} has no member {member}"))),
                (true, None) => Err(SupervisorError::conflict(format!("the group {name} has no members"))),
                (false, _) => Ok(self.remove_members(name, &group, &members).await),
            }
        };
        wait_until(OPERATION_TIMEOUT, attempt).await
    }

    async fn remove_members(
        &self,
        name: &str,
        group: &GroupDescription,
        members: &[&MemberDescription],
    ) -> Result<Vec<String>, String> {
        if matches!(group.group_type, GroupType::Share | GroupType::Streams) {
            let ids: Vec<String> = members.iter().map(|member| member.member_id.to_string()).collect();
            for id in &ids {
                let code = if group.group_type == GroupType::Share {
                    self.call(group.coordinator.0, &leave_share_group(name, id)).await?.error_code
                } else {
                    self.call(group.coordinator.0, &leave_streams_group(name, id)).await?.error_code
                };
                if code != 0 {
                    return Err(format!("the group {name}: {}", ErrorCode::from_wire(code)));
                }
            }
            return Ok(ids);
        }
        let identity = |member: &&MemberDescription| {
            let identity =
                MemberIdentity::default().with_member_id(StrBytes::from_string(member.member_id.to_string()));
            identity.with_group_instance_id(member.instance_id.clone().map(StrBytes::from_string))
        };
        let request = LeaveGroupRequest::default().with_group_id(GroupId(StrBytes::from_string(name.to_owned())));
        let request = request.with_members(members.iter().map(identity).collect());
        let response = self.call(group.coordinator.0, &request).await?;
        let removed = response.members.iter().filter(|member| member.error_code == 0);
        let removed: Vec<String> = removed.map(|member| member.member_id.to_string()).collect();
        let code = response.members.first().map_or(response.error_code, |member| member.error_code);
        if removed.is_empty() { Err(format!("the group {name}: {}", ErrorCode::from_wire(code))) } else { Ok(removed) }
    }

    /// Aborts the open transaction of an id and fences its producer, as a new instance does. Returns once the markers
    /// are written.
    ///
    /// # Errors
    /// The id does not exist, or has no open transaction.
    pub async fn abort(&self, id: &str) -> Result<(), SupervisorError> {
        let state = self.describe_transaction(id).await?.state;
        if state != ONGOING {
            return Err(SupervisorError::conflict(format!("{id} has no open transaction: its state is {state}")));
        }
        self.fence(&SortedSet::from([id.to_owned()])).await
    }

    async fn fence(&self, ids: &SortedSet<String>) -> Result<(), SupervisorError> {
        let client = self.admin_client(OPERATION_TIMEOUT)?;
        Ok(client.admin.fence_producers(ids).await.into_values().try_for_each(|result| result.map(drop))?)
    }

    /// Removes all topics and groups. Transactions go first, because an open one may hold offsets.
    pub(super) async fn remove_data(&self) -> Result<(), SupervisorError> {
        let client = self.admin_client(OPERATION_TIMEOUT)?;
        let open = TransactionFilter { states: vec![ONGOING.into()], ..TransactionFilter::default() };
        let open: SortedSet<String> = client.admin.list_transactions(&open).await?.into_keys().collect();
        if !open.is_empty() {
            self.fence(&open).await?;
        }
        let topics = client.admin.list_topics().await?.into_iter().filter(|topic| !topic.is_internal);
        // Serializers that outlive a test have cached the ids of their schemas.
        let topics: Vec<String> = topics.map(|topic| topic.name).filter(|name| name != registry::TOPIC).collect();
        if !topics.is_empty() {
            for result in client.admin.delete_topics(&topics).await?.into_values() {
                // The client may have repeated a request that took effect.
                if result.as_ref().err().and_then(ClientError::code) != Some(ErrorCode::UnknownTopicOrPartition) {
                    result?;
                }
            }
        }
        self.remove_groups(&client.admin).await?;
        // A client that is still running may create a topic again at once, so only disagreement is waited for.
        wait_until(OPERATION_TIMEOUT, || async { Ok(self.agreed_partitions(None).await) }).await.map(drop)
    }

    /// A consumer that is still running joins again, possibly before its group is deleted.
    async fn remove_groups(&self, admin: &Admin) -> Result<(), SupervisorError> {
        let mut names = self.group_names().await?;
        let deadline = time::now() + OPERATION_TIMEOUT;
        while let Some(first) = names.first() {
            if time::now() > deadline {
                return Err(SupervisorError::conflict(format!("a consumer keeps joining the group {first}: close it")));
            }
            for (name, result) in admin.delete_groups(&names).await {
                match result {
                    // Its members may have left since.
                    Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {
                        drop(self.expire(&name, None).await)
                    }
                    Err(error) if error.code() != Some(ErrorCode::GroupIdNotFound) => return Err(error.into()),
                    _ => names.retain(|other| *other != name),
                }
            }
        }
        Ok(())
    }
}

/// Returns the last heartbeat of a member of a share group. LeaveGroup cannot remove such a member.
pub fn leave_share_group(group: &str, member_id: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(StrBytes::from_string(group.to_owned())))
        .with_member_id(StrBytes::from_string(member_id.to_owned()))
        .with_member_epoch(LEAVE_EPOCH)
}

/// Like [`leave_share_group`], for a member of a streams group.
pub fn leave_streams_group(group: &str, member_id: &str) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId(StrBytes::from_string(group.to_owned())))
        .with_member_id(StrBytes::from_string(member_id.to_owned()))
        .with_member_epoch(LEAVE_EPOCH)
}

/// Returns the result for one name, and `message` if it failed with the error `missing`.
fn found<T>(
    result: Option<Result<T, ClientError>>,
    missing: ErrorCode,
    message: impl Fn() -> String,
) -> Result<T, SupervisorError> {
    match result {
        Some(Err(error)) if error.code() != Some(missing) => Err(error.into()),
        Some(Ok(value)) => Ok(value),
        _ => Err(SupervisorError::not_found(message())),
    }
}
