//! The clients that the simulator starts for one task: an admin operation, a probe, or the final read.

use super::*;
use crate::event::OperatorAction;

/// Emits the event of a single admin operation, and runs it on a new client host. The channel gets its result.
pub fn operate(world: &mut SimCluster, operation: AdminOperation) -> oneshot::Receiver<Result<(), String>> {
    observe::emit(|| ClusterEvent::Operation(OperatorAction::Admin(operation.clone())));
    run_client(world, |cluster| async move { operations::execute(&operation, &cluster).await })
}

/// Like [`operate`], but repeats the operation until it succeeds or the cluster refuses it.
pub fn repeat(world: &mut SimCluster, operation: AdminOperation) -> oneshot::Receiver<Result<(), String>> {
    observe::emit(|| ClusterEvent::Operation(OperatorAction::Admin(operation.clone())));
    run_client(world, |cluster| async move { operations::execute_until_decided(&operation, &cluster).await })
}

/// Starts the final read: produces a new record to every partition, then reads all partitions from the beginning.
/// Partitions in `lost` get no new record, and are read as far as possible. If the scenario has transactions, a
/// second read uses `read_committed`, and must reach the end if `transactions_have_ended`. The returned channel completes when everything has been read.
pub fn drain(
    world: &mut SimCluster,
    scenario: &Scenario,
    lost: Vec<PartitionName>,
    transactions_have_ended: bool,
) -> oneshot::Receiver<Result<(), String>> {
    // An operator may have added partitions.
    let shared = world.shared();
    let partitions_of = |topic: &TopicSpec| {
        let image = &shared.borrow().checker.ledger.metadata.image;
        image.topic_by_name(&topic.name).map_or(0, |found| found.partition_count() as i32)
    };
    let (names, partitions) = to_drain(scenario, partitions_of);
    let reads_committed = scenario.has_transactions().then_some(transactions_have_ended);
    let host = world.add_reader();
    run_on_host(world, host, move |cluster| drain::run(cluster, names, partitions, lost, reads_committed))
}

/// Sends a Metadata request to each running broker, from a new client whose only bootstrap address is that broker.
///
/// # Errors
/// Names the first broker that does not respond.
pub fn probe_brokers(world: &mut SimCluster) -> impl Future<Output = Result<(), String>> + use<> {
    let probes: Vec<_> = (world.serving().into_iter())
        .map(|(id, address)| {
            let client = world.add_client();
            let (done, result) = oneshot::channel();
            let options = login::options(vec![address], world.is_secured().then_some(ADMIN));
            world.start_client(client, async move {
                let cluster = Cluster::new(options);
                let responded = matches!(time::timeout(ADMIN_TIMEOUT, cluster.refresh()).await, Ok(Ok(())));
                // The receiver is dropped if the run has ended.
                done.send(responded).ok();
            });
            (id, result)
        })
        .collect();
    async move {
        for (id, result) in probes {
            if !result.await.unwrap_or(false) {
                return Err(format!("broker {id} does not respond to a new client"));
            }
        }
        Ok(())
    }
}

/// Like [`drain`], but uses the given client, in either the simulated or the real runtime.
///
/// # Errors
/// Fails if no broker lists the topics, retention cannot be disabled or a record cannot be produced. Reads are retried
/// indefinitely.
pub async fn drain_with(cluster: Cluster, scenario: &Scenario, lost: Vec<PartitionName>) -> Result<(), String> {
    let listed = Admin::new(cluster.clone(), ADMIN_TIMEOUT).list_topics().await.map_err(|error| error.to_string())?;
    let partitions_of =
        |topic: &TopicSpec| listed.iter().find(|found| found.name == topic.name).map_or(0, |it| it.partitions as i32);
    let (names, partitions) = to_drain(scenario, partitions_of);
    drain::run(cluster, names, partitions, lost, scenario.has_transactions().then_some(true)).await
}

/// Returns the topics that have retention configured, and all partitions that must exist at the end of the run.
fn to_drain(scenario: &Scenario, partitions_of: impl Fn(&TopicSpec) -> i32) -> (Vec<String>, Vec<PartitionName>) {
    let is_gone = |topic: &TopicSpec| scenario.changes_topic(&topic.name) && partitions_of(topic) == 0;
    let topics = || scenario.topics.iter().filter(|topic| !is_gone(topic));
    let is_limit = |key: &String| key.starts_with("log.retention.") && key != "log.retention.check.interval.ms";
    let is_inherited = scenario.cluster.property_names().iter().any(is_limit)
        || scenario.config_changes().any(|change| is_limit(&change.key));
    let has_retention = |topic: &&TopicSpec| {
        let later = scenario.operations().flat_map(|operation| match operation {
            AdminOperation::Set(name, configs) if *name == topic.name => configs.as_slice(),
            _ => &[],
        });
        let mut keys = later.map(|(key, _)| key).chain(topic.properties.keys());
        is_inherited || keys.any(|key| key.starts_with("retention."))
    };
    let names = topics().filter(has_retention).map(|topic| topic.name.clone()).collect();
    let of_topic = |topic: &TopicSpec| {
        let count = partitions_of(topic).max(topic.partitions);
        (0..count).map(|partition| PartitionName::new(&topic.name, PartitionIndex(partition))).collect::<Vec<_>>()
    };
    (names, topics().flat_map(of_topic).collect())
}

/// Runs `program` on a new client host, and returns a channel for its result.
pub(super) fn run_client<F>(
    world: &mut SimCluster,
    program: impl FnOnce(Cluster) -> F + Send + 'static,
) -> oneshot::Receiver<Result<(), String>>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let host = world.add_client();
    run_on_host(world, host, program)
}

fn run_on_host<F>(
    world: &SimCluster,
    id: i32,
    program: impl FnOnce(Cluster) -> F + Send + 'static,
) -> oneshot::Receiver<Result<(), String>>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let cluster = admin_options(world);
    let (done, result) = oneshot::channel();
    world.start_client(id, async move {
        let outcome = program(Cluster::new(cluster)).await;
        // The receiver is dropped if an invariant was violated.
        done.send(outcome).ok();
    });
    result
}

fn admin_options(world: &SimCluster) -> ClusterOptions {
    let mut options = login::options(world.bootstrap(), world.is_secured().then_some(ADMIN));
    options.connection.is_observed = true;
    ClusterOptions { metadata_age_max: ADMIN_METADATA_AGE, ..options }
}
