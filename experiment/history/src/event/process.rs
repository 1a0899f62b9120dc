//! Which client each process belongs to. The history identifies processes by number, and people know clients by name.

use super::ClientEvent;
use collections::SortedMap;
use runtime::observe::{Digest, Event};
use std::sync::Arc;

/// A process of a client has started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessStarted {
    /// The number of the process, from which its writer id or its reader ids follow.
    pub process: u32,
    /// The name of the client, such as `consumer 2`.
    pub client: Arc<str>,
}

impl Event for ProcessStarted {
    fn kind(&self) -> &'static str {
        "client-process-started"
    }

    fn digest(&self, into: &mut Digest) {
        into.u64(self.process.into());
    }
}

/// The client of each process that has started.
#[derive(Clone, Debug, Default)]
pub struct ProcessNames(SortedMap<u32, Arc<str>>);

impl ProcessNames {
    /// Records the client of a process.
    pub fn observe(&mut self, started: &ProcessStarted) {
        self.0.insert(started.process, started.client.clone());
    }

    /// Returns the name of the client that has a writer id or a reader id. If it is unknown, the result has the id.
    pub fn name(&self, id: u32) -> String {
        if id >= ClientEvent::COMMITTED_DRAIN {
            return "the final read".to_owned();
        }
        self.0.get(&ClientEvent::process_of(id)).map_or_else(|| format!("client {id}"), ToString::to_string)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_id_of_a_restarted_process_has_the_name_of_its_client() {
        let mut names = ProcessNames::default();
        names.observe(&ProcessStarted { process: 7, client: "consumer 2".into() });

        let member = ClientEvent::FIRST_MEMBER + 7 * ClientEvent::IDS_PER_MEMBER + 3;
        assert_eq!([7, member].map(|id| names.name(id)), ["consumer 2"; 2]);
        assert_eq!(names.name(ClientEvent::DRAIN), "the final read");
    }
}
