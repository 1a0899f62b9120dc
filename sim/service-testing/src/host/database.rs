//! The proxy between a service and the user's own database. It reports each request and the start of its response, and
//! forwards them or cuts the connection as the harness decides. The bytes themselves stay here, and are never recorded.

use super::{LOOPBACK, REQUEST_OVERHEAD, Sockets, accept, database_copy, fixed_port, processes::Processes};
use crate::{
    database::Conversation,
    gateway::{DatabaseMessage, HostEvent, TOOLS},
    made_ids::MadeIds,
};
use analysis::references::database_variable;
use bytes::BytesMut;
use runtime::{
    net::{Listener, ReadHalf, Stream, WriteHalf},
    sync::{Lock, LockRank, oneshot},
    task,
};
use scenario::{DatabaseAddress, Peer, Scenario, ServiceWorkload};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// Enough for the rows of one poll to be read at once.
const READ_BYTES: usize = 64 << 10;

/// One port that leads to a database.
pub struct DatabasePort {
    listener: Listener,
    database: usize,
    address: DatabaseAddress,
    /// The name of the database, if the run has a copy of it.
    template: Option<String>,
    /// `None` for a fixed port, which all instances share.
    instance: Option<usize>,
}

/// Opens the ports of all databases. The error says what to do instead.
pub async fn listen(scenario: &Scenario) -> Result<Vec<DatabasePort>, String> {
    let service = scenario.service().expect("the scenario has a service");
    let mut ports = Vec::new();
    for (database, address) in service.database_addresses().into_iter().enumerate() {
        let port_of = |listener, instance| {
            let template = service.template_of(&address).map(str::to_owned);
            DatabasePort { listener, database, address: address.clone(), template, instance }
        };
        if let Some(port) = address.fixed_port {
            for listener in fixed_port::listen(port, scenario).await? {
                ports.push(port_of(listener, None));
            }
            continue;
        }
        for instance in 1..=service.clients as usize {
            let bound = Listener::bind(&format!("{LOOPBACK}:0")).await;
            let listener = bound.map_err(|error| format!("cannot open a port for its database: {error}"))?;
            ports.push(port_of(listener, Some(instance)));
        }
    }
    Ok(ports)
}

/// Gives each instance the addresses of its proxies, and the tools those of the servers themselves.
pub fn define_addresses(service: &ServiceWorkload, ports: &[DatabasePort], processes: &mut Processes) {
    for (database, written) in service.database_addresses().iter().enumerate() {
        let server = match service.template_of(written) {
            Some(template) => written.with_name(&database_copy::name_of_copy(template, processes.run.number)),
            None => written.clone(),
        };
        let mut addresses = vec![server.at(&server.host, server.port)];
        let mut numbers = vec![server.port.to_string()];
        for instance in 1..=service.clients as usize {
            let is_own =
                |port: &&DatabasePort| port.database == database && port.instance.is_none_or(|own| own == instance);
            // The run has already failed if a port could not be opened.
            let Some(port) = ports.iter().find(is_own) else { return };
            let number = port.listener.local_address().port();
            addresses.push(server.at(LOOPBACK, number));
            numbers.push(number.to_string());
        }

        let name = Peer::Database(database).to_string().to_lowercase();
        let variable = database_variable(database);
        processes.define_with_tools(&variable, &format!("{{{name}}}"), &addresses);
        processes.define_with_tools(&format!("{variable}_PORT"), &format!("{{{name}_port}}"), &numbers);
        if let Some(own) = server.name() {
            let names = vec![own.to_owned(); addresses.len()];
            processes.define_with_tools(&format!("{variable}_NAME"), &format!("{{{name}_name}}"), &names);
        }
    }
}

/// Copies each database that is a template, for the run with this number. The error says what to do instead.
pub async fn copy_templates(service: &ServiceWorkload, run: u32) -> Result<(), String> {
    for address in &service.database_addresses() {
        let Some(template) = service.template_of(address) else { continue };
        database_copy::create(address, address.password().map(str::to_owned), template, run).await?;
    }
    Ok(())
}

impl DatabasePort {
    /// Proxies each connection. The run has this directory and this many instances.
    pub async fn serve(self, sockets: Arc<Sockets>, directory: PathBuf, instances: usize) {
        loop {
            let (client, peer) = accept(&self.listener).await;
            let instance = self.owner(peer.port(), &directory, instances).await;
            let state = Lock::new(LockRank::ServiceHost, ConnectionState::default());
            let template = self.template.clone();
            let connection =
                Connection { sockets: sockets.clone(), instance, database: self.database, template, state };
            task::spawn("database-connection", connection.proxy(client, self.address.server()));
        }
    }

    async fn owner(&self, client_port: u16, directory: &Path, instances: usize) -> usize {
        if let Some(instance) = self.instance {
            return instance;
        }
        let ports = (client_port, self.listener.local_address().port());
        let directory = directory.to_owned();
        task::blocking(move || fixed_port::owner(&directory, instances, ports)).await.unwrap_or(TOOLS)
    }
}

struct Connection {
    sockets: Arc<Sockets>,
    instance: usize,
    database: usize,
    template: Option<String>,
    state: Lock<ConnectionState>,
}

#[derive(Default)]
struct ConnectionState {
    conversation: Conversation,
    /// The numbers of the requests that have passed since the server last sent anything.
    unanswered: Vec<u64>,
}

/// Replaces the contents of the buffer with the next bytes. Returns false at the end of the stream.
async fn read_next(socket: &mut ReadHalf, buffer: &mut BytesMut) -> bool {
    buffer.clear();
    socket.read(buffer).await.is_ok_and(|count| count > 0)
}

impl Connection {
    async fn proxy(self, client: Stream, address: String) {
        let server = match Stream::connect(&address).await {
            Ok(server) => server,
            Err(error) => {
                let why =
                    format!("its database at {address} cannot be reached ({error}): start it, or correct --database");
                return self.sockets.report(HostEvent::Unavailable(why));
            }
        };
        let (from_client, to_client) = client.into_split();
        let (from_server, to_server) = server.into_split();
        runtime::select! {
            _ = self.forward_requests(from_client, to_server) => {}
            _ = self.forward_responses(from_server, to_client) => {}
        }
    }

    /// Returns when the connection must be cut.
    async fn forward_requests(&self, mut client: ReadHalf, mut server: WriteHalf) -> Option<()> {
        let mut bytes = BytesMut::with_capacity(READ_BYTES);
        while read_next(&mut client, &mut bytes).await {
            self.keep_from_template(&bytes)?;
            if self.instance != TOOLS {
                let request = self.read(|conversation, made_ids| conversation.read_request(&bytes, made_ids));
                let is_call = request.is_some();
                let message = DatabaseMessage::Request { instance: self.instance, database: self.database, request };
                let number = self.submit(message).await?;
                if is_call {
                    self.state.lock().unanswered.push(number);
                }
            }
            server.send(&bytes, &[]).await.ok()?;
        }
        // A client may close its half, and still read the response.
        server.shutdown().await.ok()?;
        std::future::pending().await
    }

    /// Ends the run, and returns `None`, if a client logs in to the template. Its rows would be in each later copy.
    fn keep_from_template(&self, bytes: &[u8]) -> Option<()> {
        let Some(template) = self.template.as_ref().filter(|name| database_copy::is_login_to(bytes, name)) else {
            return Some(());
        };
        let name = Peer::Database(self.database).to_string().to_lowercase();
        self.sockets.report(HostEvent::Unavailable(format!(
            "it connects to '{template}' and not to the run's copy: give it {{{name}}} as the URL, or {{{name}_name}} as \
             the name"
        )));
        None
    }

    /// Returns when the connection must be cut, or the server has closed it.
    async fn forward_responses(&self, mut server: ReadHalf, mut client: WriteHalf) -> Option<()> {
        let mut bytes = BytesMut::with_capacity(READ_BYTES);
        while read_next(&mut server, &mut bytes).await {
            let only_confirms_begin = self.state.lock().conversation.only_confirms_begin(&bytes);
            if !only_confirms_begin {
                let response = self.read(|conversation, made_ids| conversation.read_response(&bytes, made_ids));
                let requests = std::mem::take(&mut self.state.lock().unanswered);
                if !requests.is_empty() {
                    self.submit(DatabaseMessage::Response { requests, response }).await?;
                }
            }
            client.send(&bytes, &[]).await.ok()?;
        }
        None
    }

    /// Lets the conversation read some bytes, and reports the service's ids that they have shown.
    fn read<T>(&self, read_bytes: impl FnOnce(&mut Conversation, &MadeIds) -> T) -> T {
        let mut state = self.state.lock();
        let result = read_bytes(&mut state.conversation, &self.sockets.made_ids.lock());
        for learned in state.conversation.take_learned_ids() {
            self.sockets.learn(learned);
        }
        result
    }

    /// Waits for the harness's decision about a message. Returns the message's number if it passes.
    async fn submit(&self, message: DatabaseMessage) -> Option<u64> {
        let ids = match &message {
            DatabaseMessage::Request { request, .. } => request.as_ref().map_or(0, |request| request.ids.len()),
            DatabaseMessage::Response { response, .. } => response.ids.len(),
        };
        if !self.sockets.admit(REQUEST_OVERHEAD + ids * size_of::<String>()) {
            return None;
        }
        let number = self.sockets.last_id.fetch_add(1, Relaxed);
        let (decide, decision) = oneshot::channel();
        self.sockets.undecided.lock().insert(number, decide);
        self.sockets.report(HostEvent::Database { number, message });
        decision.await.ok()?.then_some(number)
    }
}
