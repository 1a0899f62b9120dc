//! Creates a scenario's topics, ACLs and share groups before its clients start.

use super::*;
use crate::{clock, operations::topics, time::SimTime};
use client::admin::ConfigResource;
use protocol::ids::Offset;

/// Why a scenario could not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetupError {
    /// The cluster rejects a topic or a group of the scenario.
    Rejected(String),
    /// The cluster did not become ready.
    TimedOut(&'static str),
}

/// Creates the topics, and waits until every partition has a leader and all replicas in the ISR.
///
/// # Errors
/// Fails if a topic is rejected, or the topics are not healthy by `deadline`.
pub async fn prepare(world: &mut SimCluster, scenario: &Scenario, deadline: SimTime) -> Result<(), SetupError> {
    let wanted = scenario.clone();
    let created = one_off::run_client(world, |cluster| async move { create_topics(cluster, &wanted).await });
    runtime::select! {
        // A client that panicked has already failed the run.
        result = created => result.unwrap_or(Ok(())).map_err(SetupError::Rejected)?,
        () = clock::sleep_until(deadline) => return Err(SetupError::TimedOut("the topics were not created")),
    }
    while !is_ready(world, scenario) {
        if clock::now() >= deadline {
            return Err(SetupError::TimedOut("the topics did not get a leader and a full ISR for every partition"));
        }
        clock::sleep(TICK).await;
    }
    Ok(())
}

fn is_ready(world: &SimCluster, scenario: &Scenario) -> bool {
    let ledger = world.ledger();
    // A broker denies the application's requests until it has the ACLs.
    let has_acls = |id| !scenario.cluster.secured || ledger.metadata.has_all_metadata(BrokerId(id));
    let is_healthy = |topic: &TopicSpec| {
        ledger.metadata.image.topic_by_name(&topic.name).is_some_and(|found| {
            let replicas = scenario.replicas(topic) as usize;
            found.partition_count() == topic.partitions as usize
                && found.partitions().all(|(_, state)| state.isr.len() == replicas && state.leader.is_some())
        })
    };
    world.nodes().into_iter().all(has_acls) && scenario.initial_topics().all(is_healthy)
}

/// Creates the scenario's topics, share groups, quotas and ACLs, retrying until the cluster is up.
///
/// # Errors
/// The cluster rejects the name or a config of a topic, or a config of a group.
pub async fn create_topics(cluster: Cluster, scenario: &Scenario) -> Result<(), String> {
    let admin = Admin::new(cluster, ADMIN_TIMEOUT);
    // The brokers that are up first would lead all partitions, and with few replicas also be the only ones to store
    // them. `stress` keeps the race with the startup where only the leaders depend on it.
    let brokers = scenario.cluster.brokers;
    if !scenario.stress || scenario.topics.iter().any(|topic| i32::from(scenario.replicas(topic)) < brokers) {
        while !admin.describe_cluster().await.is_ok_and(|cluster| cluster.brokers.len() >= brokers as usize) {
            time::sleep(Duration::from_millis(50)).await;
        }
    }
    for topic in scenario.initial_topics().chain(&scenario.offsets_topic) {
        topics::create_once_up(&admin, &scenario.resolved(topic)).await?;
    }
    while scenario.cluster.secured && admin.create_acls(&application_acls(scenario)).await.is_err() {
        time::sleep(Duration::from_millis(200)).await;
    }
    fixed_quotas::set(&admin, scenario).await;
    for workload in scenario.share_workloads() {
        create_share_group(&admin, scenario, workload).await?;
    }
    Ok(())
}

/// Sets the configs of a share group. A steady one also gets start offset 0, as if it had been running for a while.
async fn create_share_group(admin: &Admin, scenario: &Scenario, workload: &ShareWorkload) -> Result<(), String> {
    let group = workload.group();
    let topic = scenario.topic(&workload.topic).expect("the scenario was validated");
    let configs = Vec::from_iter(workload.group_properties.iter().map(|(key, value)| (key.clone(), value.clone())));
    let start = |index| (PartitionName::new(&topic.name, PartitionIndex(index)), Offset::ZERO);
    let offsets: SortedMap<_, _> = (0..topic.partitions).map(start).collect();
    loop {
        let mut result = operations::set(admin, ConfigResource::Group(group.clone()), &configs).await;
        if result.is_ok() && !workload.churn {
            result = operations::first_error(admin.alter_share_group_offsets(&group, &offsets).await);
        }
        match result.map_err(|error| (error.code(), error)) {
            Ok(()) => return Ok(()),
            Err((
                Some(ErrorCode::InvalidConfig | ErrorCode::InvalidRequest | ErrorCode::UnsupportedVersion),
                error,
            )) => {
                return Err(format!(
                    "the cluster rejects the share group {group}: {}",
                    error.to_string().trim_end_matches('.')
                ));
            }
            Err(_) => time::sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Returns the ACLs that allow producers and consumers everything on the scenario's topics.
fn application_acls(scenario: &Scenario) -> Vec<AclBinding> {
    let topics = scenario.topics.iter().map(|topic| (ResourceType::Topic, topic.name.as_str()));
    let resources = topics.chain([(ResourceType::Group, WILDCARD), (ResourceType::TransactionalId, WILDCARD)]);
    resources.map(|(kind, name)| allow(APPLICATION, AclOperation::All, kind, name)).collect()
}
