//! Decides whether each message between a service and its database passes, and when.

use super::{Shared, State, calls::CallResponse, now};
use crate::{
    database::{DatabaseRequest, DatabaseResponse},
    gateway::{DatabaseMessage, HostCommand},
    journal::{Call, Process},
};
use scenario::{CallApi, Peer};
use std::sync::Arc;

pub async fn decide(shared: Arc<Shared>, number: u64, message: DatabaseMessage) {
    let passes = match message {
        DatabaseMessage::Request { instance, database, request } => {
            shared.state.lock().note_database_use(instance, database);
            let process = shared.state.lock().journal.process_of(instance);
            let peer = Peer::Database(database);
            match request {
                Some(request) => pass_request(&shared, number, process, peer, request).await,
                None => !shared.state.lock().meet_outage(process, peer),
            }
        }
        DatabaseMessage::Response { requests, response } => pass_response(&shared, &requests, response).await,
    };
    shared.command(HostCommand::Decide { number, passes });
}

impl State {
    fn note_database_use(&mut self, instance: usize, database: usize) {
        self.used_databases.insert(database);
        if std::mem::take(&mut self.journal.instance(instance).lacks_database) {
            self.journal.active_at = now();
        }
    }
}

impl Shared {
    /// Returns why a database could get no faults, if the service has bypassed its proxy.
    pub(super) fn why_database_is_unused(&self, state: &State) -> Option<String> {
        let unused = (0..self.service.databases.len()).find(|index| !state.used_databases.contains(index))?;
        let name = Peer::Database(unused).to_string().to_lowercase();
        Some(format!(
            "it does not use the proxy of its database: give it {{{name}}} as the address, as in env \
             DATABASE_URL={{{name}}} ./service"
        ))
    }
}

fn known_ids(shared: &Shared, mut ids: Vec<String>) -> Vec<String> {
    let journal = &shared.state.lock().journal;
    ids.retain(|id| journal.ids.contains(id) || journal.aborted.contains(id));
    ids
}

async fn pass_request(shared: &Shared, number: u64, process: Process, peer: Peer, request: DatabaseRequest) -> bool {
    let DatabaseRequest { operation, effect, ids } = request;
    let call = Call::new(CallApi { peer, operation }, effect, known_ids(shared, ids));
    let Ok(open) = shared.begin_call(process, call).await else { return false };
    shared.state.lock().database_calls.insert(number, open);
    true
}

async fn pass_response(shared: &Shared, requests: &[u64], response: DatabaseResponse) -> bool {
    let mut response =
        CallResponse { ids: known_ids(shared, response.ids), error: response.error, changes: response.changes };
    for change in &mut response.changes {
        change.ids = known_ids(shared, std::mem::take(&mut change.ids));
    }
    for number in requests {
        let open =
            shared.state.lock().database_calls.remove(number).expect("only a request that has passed is answered");
        if !shared.end_call(open, response.clone()).await {
            return false;
        }
        // They count once, however many requests the response answers.
        response.changes.clear();
    }
    true
}
