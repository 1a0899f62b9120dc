//! The simulated hosts of clients.

use super::*;
use crate::{access::client_address, event::FIRST_READER};

impl SimCluster {
    /// Adds a host for a client and returns its id.
    pub fn add_client(&mut self) -> i32 {
        let id = FIRST_CLIENT + self.clients.range(..FIRST_READER).count() as i32;
        self.add_client_host(id)
    }

    /// Adds a host for a final read and returns its id, by which it is named.
    pub fn add_reader(&mut self) -> i32 {
        let id = FIRST_READER + self.clients.range(FIRST_READER..).count() as i32;
        self.add_client_host(id)
    }

    fn add_client_host(&mut self, id: i32) -> i32 {
        let number = id - FIRST_CLIENT;
        let node = simulation::add_node(&format!("c{number}"), client_address(number));
        self.clients.insert(id, node);
        self.register(node, id);
        self.set_links(id);
        id
    }

    /// Runs a program on a client's host.
    pub fn start_client(&self, id: i32, program: impl Future<Output = ()> + Send + 'static) {
        simulation::start(self.clients[&id], program);
    }

    /// Starts a workload client on its host, unless a step is to do that.
    pub fn run_client(&mut self, id: i32, client: WorkloadClient) {
        if client.starts_late {
            self.standby.insert(id, client);
        } else {
            self.start_first_process(id, client);
        }
    }

    /// Returns whether a client waits for a step to start it.
    pub fn is_on_standby(&self, id: i32) -> bool {
        self.standby.contains_key(&id)
    }

    /// Starts a client that [is on standby](Self::is_on_standby).
    pub fn start_from_standby(&mut self, id: i32) {
        let client = self.standby.remove(&id).expect("the client is on standby");
        self.start_first_process(id, client);
    }

    /// Also registers the client for restarts, if it may be killed.
    fn start_first_process(&mut self, id: i32, mut client: WorkloadClient) {
        self.start_client(id, client.start());
        self.departures.extend(client.departure.take().map(|departure| (id, departure)));
        if client.may_be_killed {
            self.restartable.insert(id, client);
        }
    }

    /// Crashes the host of a running client: `wanted`, or else one that `pick` selects. Returns its id, or `None` if no
    /// client is eligible.
    pub fn kill_client(&mut self, wanted: Option<i32>, pick: u64) -> Option<i32> {
        let id = self.choose_client(self.restartable.keys().copied(), wanted, pick)?;
        simulation::crash(self.node(id), CrashKind::Power);
        self.restartable[&id].on_killed();
        Some(id)
    }

    /// Like [`Self::kill_client`], for a client that never returns. The error says why no client is eligible.
    pub fn lose_client(&mut self, wanted: Option<i32>, pick: u64, how: CrashKind) -> Result<i32, &'static str> {
        let spare = self.clients().filter(|id| self.reason_to_keep(*id).is_none());
        let Some(id) = self.choose_client(spare, wanted, pick) else {
            let running = self.choose_client(self.departures.keys().copied().chain(wanted), wanted, pick);
            return Err(running.and_then(|id| self.reason_to_keep(id)).unwrap_or(match wanted {
                Some(_) => "the client is paused or not running",
                None => "no client is running",
            }));
        };
        simulation::crash(self.node(id), how);
        self.retire_client(id);
        Ok(id)
    }

    /// Lets the run go on without a client. Any process of it that another fault has started again is killed.
    pub fn retire_client(&mut self, id: i32) {
        self.resume_client(id);
        self.kill_client(Some(id), 0);
        self.restartable.remove(&id);
        self.standby.remove(&id);
        if let Some(departure) = self.departures.remove(&id) {
            (departure.record)();
        }
    }

    /// Returns why the run cannot do without a client, if it cannot.
    fn reason_to_keep(&self, id: i32) -> Option<&'static str> {
        let Some(Departure { duty, .. }) = self.departures.get(&id) else {
            return Some("the client must undo its changes at the end of the run: choose a producer or a consumer");
        };
        let is_last = self.departures.values().filter(|other| other.duty == *duty).count() == 1;
        duty.as_ref().filter(|_| is_last).map(|duty| match duty {
            Duty::Join(..) => {
                "the client is the last member of its group for its topic: raise 'clients', or write 'client-kill'"
            }
            Duty::MakeWay(_) => "a later step stops or replaces the client: write 'client-kill'",
            Duty::Write(_) => "the client is the last producer of its topic: raise 'clients', or write 'client-kill'",
        })
    }

    /// Returns whether a client is running and not paused, so that it would notice a SIGTERM.
    pub fn can_terminate_client(&self, id: i32) -> bool {
        self.choose_client(self.restartable.keys().copied(), Some(id), 0).is_some()
    }

    /// Sends SIGTERM to a client's latest process.
    pub fn terminate_client(&self, id: i32) {
        if let Some(client) = self.restartable.get(&id) {
            client.termination.send();
        }
    }

    /// Returns whether a client's process has received SIGTERM, and has not exited yet.
    pub fn is_client_terminating(&self, id: i32) -> bool {
        self.restartable.get(&id).is_some_and(|client| client.termination.is_received())
            && simulation::is_running(self.node(id))
    }

    /// Starts a new process for a client that is not running, unless it has stopped for good.
    pub fn restart_client(&self, id: i32) {
        if let Some(client) = self.restartable.get(&id).filter(|_| !simulation::is_running(self.node(id))) {
            self.start_client(id, client.start());
        }
    }

    /// Returns the rates of a client that has not stopped for good.
    pub fn rate_changes(&self, id: i32) -> Option<RateChanges> {
        self.restartable.get(&id).or(self.standby.get(&id)).map(|client| client.rates.clone())
    }

    /// Returns whether clients must log in.
    pub fn is_secured(&self) -> bool {
        self.cluster.secured
    }

    /// Returns the client listener addresses of all brokers.
    pub fn bootstrap(&self) -> Vec<String> {
        self.brokers().into_iter().map(|id| format!("{}:{CLIENT_PORT}", node_name(id))).collect()
    }

    /// Pauses a running client that is not paused yet: `wanted`, or else one that `pick` selects. Returns its id, or
    /// `None` if no client is eligible.
    pub fn pause_client(&mut self, wanted: Option<i32>, pick: u64) -> Option<i32> {
        let id = self.choose_client(self.clients(), wanted, pick)?;
        self.paused_clients.insert(id);
        simulation::pause(self.node(id));
        if let Some(client) = self.restartable.get(&id) {
            client.set_paused(true);
        }
        Some(id)
    }

    /// Chooses one of `clients` that is running and not paused: `wanted`, or else one that `pick` selects.
    fn choose_client(&self, clients: impl Iterator<Item = i32>, wanted: Option<i32>, pick: u64) -> Option<i32> {
        let eligible = |id: &i32| !self.paused_clients.contains(id) && simulation::is_running(self.node(*id));
        let all: Vec<i32> = clients.filter(eligible).collect();
        match wanted {
            Some(id) => all.contains(&id).then_some(id),
            None => all.get(pick as usize % all.len().max(1)).copied(),
        }
    }

    /// Resumes a paused client.
    pub fn resume_client(&mut self, id: i32) {
        if self.paused_clients.remove(&id) && simulation::is_running(self.node(id)) {
            if let Some(client) = self.restartable.get(&id) {
                client.set_paused(false);
            }
            simulation::resume(self.node(id));
        }
    }
}
