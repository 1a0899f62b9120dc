//! Keeps one instance of a service running, as an orchestrator would.
//!
//! A dead process leaves group members and transactions that would time out after up to a minute. Ordinary requests end
//! them at once instead. Advancing the cluster's clock would also expire those of healthy instances.

use super::{Problem, Shared, State, connection, faults::MessageKey, now};
use crate::{
    gateway::{Exit, HostCommand, ProcessSignal},
    journal::EntryKind,
};
use client::{Admin, ClientError, Cluster, admin::GroupType, cluster::ConnectionPurpose};
use collections::{SortedMap, SortedSet};
use protocol::messages::{GroupId, LeaveGroupRequest, StrBytes, leave_group_request::MemberIdentity};
use runtime::{
    sync::{ShutdownTrigger, shutdown},
    task, time,
};
use scenario::ErrorClaim;
use sim::external::ServiceProgress;
use std::{collections::VecDeque, sync::Arc, time::Duration};

/// How long a process may take to shut down after SIGTERM, as with `docker stop`.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);
/// How long the last requests of a dead process may take to reach a broker.
const LAST_REQUESTS: Duration = Duration::from_millis(20);
/// The pause before the restart of a process that has exited by itself. It doubles each time.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(4);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Kafka's name for the state of a transaction that has begun and has no decision.
const ONGOING: &str = "Ongoing";

pub enum InstanceAction {
    Paused,
    Terminated,
    Exited(Exit),
}

pub struct InstanceState {
    pub accepted: Vec<connection::Accepted>,
    pub actions: VecDeque<InstanceAction>,
    /// Ends the connections of the current process.
    pub severed: ShutdownTrigger,
    /// The fault until whose end the instance stays down.
    pub stopped_by: Option<usize>,
    /// Whether a fault has ended the current process, or asked it to end.
    pub has_been_stopped: bool,
    pub paused_by: Option<usize>,
}

impl InstanceState {
    pub fn new() -> Self {
        let accepted = Vec::new();
        let actions = VecDeque::new();
        let severed = shutdown().0;
        Self { accepted, actions, severed, stopped_by: None, has_been_stopped: false, paused_by: None }
    }
}

impl State {
    /// Drops everything that a dead process has left in the proxy.
    pub(super) fn sever(&mut self, instance: usize) {
        self.instances[instance].severed.request();
        self.journal.instance(instance).is_running = false;
        self.journal.release(instance);
    }
}

pub async fn run(shared: Arc<Shared>, instance: usize) {
    task::spawn("proxy", connection::serve(shared.clone(), instance));
    let cluster = shared.client();
    let mut backoff = BACKOFF_MIN;
    while !shared.state.lock().journal.instances[&instance].is_finished {
        let may_start =
            |state: &State| state.is_set_up && state.problem.is_none() && state.progress != ServiceProgress::Ended;
        shared.until(|state| (may_start(state) && state.instances[instance].stopped_by.is_none()).then_some(())).await;
        shared.update(|state| {
            state.instances[instance] = InstanceState::new();
            state.journal.start(now(), instance);
            state.journal.instance(instance).lacks_listener = shared.service.input_url.is_some();
            state.journal.instance(instance).lacks_database =
                !shared.service.input_command.is_empty() && !shared.service.databases.is_empty();
        });
        shared.command(HostCommand::Start { instance });
        let exit = await_exit(&shared, instance, &cluster).await;
        time::sleep(LAST_REQUESTS).await;
        let was_stopped = shared.update(|state| on_exit(&shared, state, instance, exit));
        expire(&shared, instance, &cluster, true).await;
        if !was_stopped {
            time::sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }
    std::future::pending().await
}

async fn await_exit(shared: &Shared, instance: usize, cluster: &Cluster) -> Exit {
    let mut kill_at = None;
    loop {
        let action = shared.until(|state| state.instances[instance].actions.pop_front());
        match time::timeout_at(kill_at.unwrap_or(time::now() + Duration::MAX), action).await {
            Ok(InstanceAction::Exited(exit)) => return exit,
            Ok(InstanceAction::Terminated) => kill_at = Some(time::now() + SHUTDOWN_GRACE),
            // A session expires before a transaction does, and an open one is what makes a zombie dangerous.
            Ok(InstanceAction::Paused) => expire(shared, instance, cluster, false).await,
            Err(_) => {
                kill_at = None;
                shared.command(HostCommand::Signal { instance, signal: ProcessSignal::Kill });
            }
        }
    }
}

/// Records the end of a process, and returns whether a fault has caused it.
fn on_exit(shared: &Shared, state: &mut State, instance: usize, exit: Exit) -> bool {
    let was_stopped = state.instances[instance].has_been_stopped;
    let process = state.journal.process_of(instance);
    if state.journal.is_alive(process) {
        state.journal.add(now(), process, EntryKind::Exited(exit));
    }
    state.sever(instance);
    state.instances[instance].paused_by = None;
    let name = if shared.service.clients > 1 { format!("instance {instance}") } else { "it".into() };
    match exit {
        _ if was_stopped => {}
        Exit::Code(0) if shared.service.reads_file() => state.journal.instance(instance).is_finished = true,
        _ if state.began_at.is_none() && shared.service.clients > 1 => state.give_up(format!(
            "{name} {exit} before it read its input: give each its own port and files, by {{port}} and {{instance}}"
        )),
        _ if state.began_at.is_none() => {
            state.give_up_for(Problem::unexplained(format!("{name} {exit} before it read its input")))
        }
        Exit::Code(0) => {}
        _ if !state.journal.has_had_fault() => {
            state.give_up_for(Problem::unexplained(format!("{name} {exit} without any fault")))
        }
        _ => {}
    }
    was_stopped
}

/// Removes the group members of an instance and, if it is dead, aborts its transactions. Tries until the cluster
/// responds, and for at most as long as their timeouts would take.
async fn expire(shared: &Shared, instance: usize, cluster: &Cluster, is_dead: bool) {
    const ATTEMPTS_TIMEOUT: Duration = Duration::from_secs(45);
    let (members, ids) = shared.update(|state| {
        state.journal.release(instance);
        let own = state.traffic.producers.iter().filter(|(_, owner)| is_dead && **owner == instance);
        let ids: SortedSet<String> = own.map(|(id, _)| id.clone()).collect();
        state.traffic.producers.retain(|id, _| !ids.contains(id));
        (state.traffic.members.remove(&instance).unwrap_or_default(), ids)
    });
    if shared.service.waits_for_timeouts {
        return;
    }
    let admin = Admin::new(cluster.clone(), REQUEST_TIMEOUT);
    let deadline = time::now() + ATTEMPTS_TIMEOUT;
    let note = |text: &str| shared.update(|state| state.journal.note(now(), format!("{text} of service {instance}")));
    while time::now() < deadline {
        let aborted = Box::pin(abort_transactions(&admin, &ids)).await;
        if matches!(aborted, Ok(true)) {
            note("aborts the open transaction");
        }
        let removed = Box::pin(remove_members(cluster, &admin, &members)).await;
        if matches!(removed, Ok(true)) {
            note("expires the session");
        }
        let is_resumed = !is_dead && shared.state.lock().instances[instance].paused_by.is_none();
        if (aborted.is_ok() && removed.is_ok()) || is_resumed {
            return;
        }
        time::sleep(RETRY_INTERVAL).await;
    }
}

/// Does to the cluster what the error of a request says has happened.
pub async fn make_true(shared: &Shared, claim: ErrorClaim, request: &MessageKey) {
    let cluster = shared.client();
    let instance = request.process.instance;
    let admin = Admin::new(cluster.clone(), REQUEST_TIMEOUT);
    let (result, done) = match claim {
        ErrorClaim::MemberRemoved => {
            let mut members = shared.state.lock().traffic.members.get(&instance).cloned().unwrap_or_default();
            members.retain(|(group, _)| request.subjects.groups.contains(group));
            (remove_members(&cluster, &admin, &members).await.map(drop), "expires the session")
        }
        ErrorClaim::ProducerFenced => {
            let fenced = admin.fence_producers(&request.subjects.transactional_id.iter().cloned().collect()).await;
            (fenced.into_values().try_for_each(|result| result.map(drop)), "fences the producer")
        }
        ErrorClaim::Nothing | ErrorClaim::Appended | ErrorClaim::Records => return,
    };
    shared.update(|state| match result {
        Ok(()) => state.journal.note(now(), format!("{done} of service {instance}")),
        Err(_) => state.disarm(request),
    });
}

/// Returns whether any transaction was open.
async fn abort_transactions(admin: &Admin, ids: &SortedSet<String>) -> Result<bool, ClientError> {
    let mut open = SortedSet::new();
    for (id, described) in admin.describe_transactions(ids).await {
        if described?.state == ONGOING {
            open.insert(id);
        }
    }
    admin.fence_producers(&open).await.into_values().try_for_each(|result| result.map(drop))?;
    Ok(!open.is_empty())
}

/// Returns whether any member was still in its group. LeaveGroup removes members of both protocols.
async fn remove_members(
    cluster: &Cluster,
    admin: &Admin,
    members: &SortedSet<(String, String)>,
) -> Result<bool, ClientError> {
    let mut groups = SortedMap::<String, Vec<MemberIdentity>>::new();
    for (group, member) in members {
        let identity = MemberIdentity::default().with_member_id(StrBytes::from_string(member.clone()));
        groups.entry(group.clone()).or_default().push(identity);
    }
    let mut is_any_removed = false;
    for (group, described) in admin.describe_groups(&groups.keys().cloned().collect()).await {
        let described = match described {
            Err(error) if error.code() == Some(client::ErrorCode::GroupIdNotFound) => continue,
            described => described?,
        };
        let connection = cluster.connection(described.coordinator, ConnectionPurpose::General, REQUEST_TIMEOUT).await?;
        if matches!(described.group_type, GroupType::Share | GroupType::Streams) {
            let ids = described.members.iter().map(|member| member.member_id.to_string());
            for id in ids.filter(|id| members.contains(&(group.clone(), id.clone()))).collect::<Vec<_>>() {
                let code = if described.group_type == GroupType::Share {
                    let request = supervisor::leave_share_group(&group, &id);
                    connection.call_with_timeout(&request, REQUEST_TIMEOUT).await?.error_code
                } else {
                    let request = supervisor::leave_streams_group(&group, &id);
                    connection.call_with_timeout(&request, REQUEST_TIMEOUT).await?.error_code
                };
                ClientError::from_code(code, None).map_or(Ok(()), Err)?;
                is_any_removed = true;
            }
            continue;
        }
        let request = LeaveGroupRequest::default().with_members(groups.remove(&group).unwrap_or_default());
        let request = request.with_group_id(GroupId(StrBytes::from_string(group)));
        let response = connection.call_with_timeout(&request, REQUEST_TIMEOUT).await?;
        ClientError::from_code(response.error_code, None).map_or(Ok(()), Err)?;
        is_any_removed |= response.members.iter().any(|member| member.error_code == 0);
    }
    Ok(is_any_removed)
}
