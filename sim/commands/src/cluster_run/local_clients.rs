//! Runs gregor's own clients as tasks of this process. A task can start late and stop gracefully, but it can neither crash
//! nor pause as a process does.

use collections::SortedMap;
use runtime::{
    sync::{Lock, LockRank},
    task::{self, JoinHandle},
};
use sim::{workloads::ClientHosts, world::WorkloadClient};
use supervisor::{ClientProcesses, ClientSignal, PlayerSetup};

/// A client, which ends on drop.
struct LocalClient {
    client: WorkloadClient,
    /// Its latest task, unless it has not started yet.
    task: Option<JoinHandle<()>>,
}

impl LocalClient {
    fn start(&mut self) {
        self.task = Some(task::spawn("workload", self.client.start()));
    }

    fn is_running(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    fn abort(&self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Drop for LocalClient {
    fn drop(&mut self) {
        self.abort();
    }
}

/// The clients of one run.
pub(super) struct LocalClients {
    bootstrap: Vec<String>,
    /// Those that have not stopped for good, by their numbers.
    clients: Lock<SortedMap<i32, LocalClient>>,
    added: i32,
}

impl LocalClients {
    pub(super) fn new(nodes: &PlayerSetup) -> Self {
        let clients = Lock::new(LockRank::GroupProgress, SortedMap::new());
        Self { bootstrap: nodes.cluster.bootstrap(), clients, added: 0 }
    }

    /// Removes a client. One that starts or departs locks the progress of its group, so it must not be in the map then.
    fn take(&self, number: i32) -> Option<LocalClient> {
        self.clients.lock().remove(&number)
    }
}

impl ClientHosts for LocalClients {
    fn bootstrap(&self) -> Vec<String> {
        self.bootstrap.clone()
    }

    fn run(&mut self, client: WorkloadClient) {
        let mut local = LocalClient { client, task: None };
        if !local.client.starts_late {
            local.start();
        }
        self.added += 1;
        self.clients.lock().insert(self.added, local);
    }
}

impl ClientProcesses for LocalClients {
    fn is_running(&self, client: i32) -> bool {
        self.clients.lock().get(&client).is_some_and(LocalClient::is_running)
    }

    fn start(&self, client: i32) -> Result<(), String> {
        let Some(mut local) = self.take(client) else { return Ok(()) };
        if !local.is_running() {
            local.start();
        }
        self.clients.lock().insert(client, local);
        Ok(())
    }

    fn signal(&self, client: i32, signal: ClientSignal) -> Result<(), String> {
        let clients = self.clients.lock();
        let Some(local) = clients.get(&client) else {
            let is_too_late = matches!(signal, ClientSignal::BeginRate(_));
            return if is_too_late { Err("the producer has stopped for good".into()) } else { Ok(()) };
        };
        match signal {
            ClientSignal::BeginRate(rate) => local.client.rates.begin(rate),
            ClientSignal::EndRate(rate) => local.client.rates.end(rate),
            ClientSignal::Terminate => local.client.termination.send(),
            ClientSignal::Kill => {
                local.abort();
                local.client.on_killed();
            }
            ClientSignal::Pause | ClientSignal::Resume => return Err("the clients are not processes".into()),
        }
        Ok(())
    }

    fn retire(&self, client: i32) {
        let departure = self.take(client).and_then(|mut local| local.client.departure.take());
        if let Some(departure) = departure {
            (departure.record)();
        }
    }
}
