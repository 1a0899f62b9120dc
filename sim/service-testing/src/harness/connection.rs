//! The proxy for one connection of a service. It holds a message while the timeline looks at it, so that a step happens
//! before the broker sees a request, or before the service sees a response.

use super::{
    Shared,
    faults::MessageKey,
    instance, now,
    traffic::{Message, RequestNote},
};
use crate::{
    gateway::{HostCommand, TOOLS},
    host::LOOPBACK,
    journal::{ExchangeKind, ExchangeStage, Process},
};
use bytes::Bytes;
use protocol::{
    api,
    frame::RequestHead,
    tree::{Format, Struct, response_errors},
};
use proxy::{
    Direction, Effect, FiredFault, FrameSink, FrameSource, Interceptor, When,
    rejection::Selection,
    subjects::{Subjects, TopicNames},
};
use runtime::{
    net::Stream,
    sync::{Lock, Shutdown, mpsc, watch},
    task, time,
};
use std::sync::{Arc, OnceLock};

/// A connection that the host has accepted.
pub struct Accepted {
    pub connection: u64,
    pub instance: usize,
    pub broker: i32,
    pub requests: mpsc::UnboundedReceiver<Bytes>,
}

struct Requests(mpsc::UnboundedReceiver<Bytes>);

impl FrameSource for Requests {
    async fn next(&mut self) -> Option<Bytes> {
        self.0.recv().await
    }
}

struct Responses<'a>(&'a Shared, u64);

impl FrameSink for Responses<'_> {
    async fn put(&mut self, frame: &Bytes) -> Option<()> {
        self.0.command(HostCommand::Send { connection: self.1, frame: frame.clone() });
        Some(())
    }
}

/// Proxies the connections of an instance, or of the tools, from the caller's host.
pub async fn serve(shared: Arc<Shared>, instance: usize) {
    loop {
        let (accepted, process, severed) = shared
            .until(|state| {
                let own = &mut state.instances[instance];
                Some((own.accepted.pop()?, state.journal.process_of(instance), own.severed.listener()))
            })
            .await;
        task::spawn(
            "proxy-connection",
            proxy_one(
                ServiceConnection { shared: shared.clone(), process, severed, waiting: watch::channel(None).0 },
                accepted,
            ),
        );
    }
}

async fn proxy_one(own: ServiceConnection, Accepted { connection, instance, broker, requests }: Accepted) {
    let address = own.shared.update(|state| {
        state.journal.instances.entry(instance).and_modify(|status| status.has_connected = true);
        state.obstacles.has_connected |= instance != TOOLS;
        state.bootstrap[broker as usize - 1].clone()
    });
    let forwarding = async {
        if let Ok(stream) = Stream::connect(&address).await {
            proxy::forward(&own, (Requests(requests), Responses(&own.shared, connection)), stream).await;
        }
    };
    let severed = async {
        own.severed.requested().await;
        let waiting = own.waiting.subscribe().borrow().clone();
        if waiting.is_some_and(|request| own.shared.state.lock().outlives_process(&request)) {
            std::future::pending().await
        }
    };
    runtime::select! {
        () = severed => {}
        () = Box::pin(forwarding) => {}
    }
    own.shared.command(HostCommand::Close { connection });
}

struct ServiceConnection {
    shared: Arc<Shared>,
    process: Process,
    /// Requested when the process is dead. What it has left in the proxy is then lost.
    severed: Shutdown,
    /// The request that waits in the proxy.
    waiting: watch::Sender<Option<MessageKey>>,
}

struct Note {
    key: MessageKey,
    request: RequestNote,
    /// The same once the response has been read.
    answered: OnceLock<RequestNote>,
    _in_flight: Option<Arc<()>>,
    _unanswered: Arc<()>,
}

impl Note {
    /// Returns the key of the request, or of its response once that has been read.
    fn key(&self) -> MessageKey {
        // A consumer polls all the time, so only a response with records says anything.
        let is_fetch = [api::FETCH, api::SHARE_FETCH].contains(&self.key.api.key);
        let is_empty_fetch = is_fetch && self.answered.get().is_some_and(|it| it.entry.is_none());
        let entry = self.answered.get().and_then(|it| it.entry).or(self.request.entry);
        MessageKey { is_unrelated: self.key.is_unrelated || is_empty_fetch, entry, ..self.key.clone() }
    }
}

impl ServiceConnection {
    /// Counts a message, and holds it while the timeline reacts and while a fault says so.
    async fn pass(&self, direction: Direction, key: &MessageKey) {
        let shared = &self.shared;
        let instance = key.process.instance;
        let (has_begun, is_awaited) = {
            let state = shared.state.lock();
            (state.began_at.is_some(), key.counts_as().any(|api| state.traffic.is_awaited(direction, api)))
        };
        if has_begun && key.counts_as().count() > 0 {
            let gate = if is_awaited { Some(shared.gate.lock().await) } else { None };
            shared.update(|state| {
                if state.journal.is_alive(key.process) {
                    let exchange = key.entry.and_then(|entry| state.journal.exchange_mut(entry));
                    for api in key.counts_as() {
                        state.traffic.add(direction, api, instance, exchange.as_deref());
                    }
                }
            });
            if gate.is_some() {
                shared.changed.notify_one();
                time::sleep(shared.reaction_time).await;
            }
        }
        let hold = shared.state.lock().meet_hold(direction, key);
        if let Some((fault, delay)) = hold {
            let ended = shared
                .until(|state| state.holds.iter().all(|hold| hold.fault != fault || hold.has_ended).then_some(()));
            time::timeout(delay, ended).await.ok();
            // The message that has ended the hold may also be about to kill the process.
            drop(shared.gate.lock().await);
        }
        shared.until(|state| state.instances[instance].paused_by.is_none().then_some(())).await;
    }

    fn read_response<'a>(&self, note: &'a Note, head: &RequestHead, frame: &Bytes) -> &'a RequestNote {
        note.answered.get_or_init(|| {
            let mut answered = note.request.clone();
            let Some(body) = Format::of_response(head).decode_response(frame) else { return answered };
            let error = response_errors(head, frame).first().copied();
            self.shared.update(|state| {
                if head.api_key == api::METADATA {
                    state.obstacles.read_metadata(&body, &self.shared.scenario, &state.journal);
                }
                let names = &self.shared.topic_names.lock();
                let response = Message { at: now(), process: self.process, api: head.api, body: &body, names };
                state.traffic.on_response(&mut state.journal, &mut answered, response, error);
            });
            answered
        })
    }
}

impl Interceptor for ServiceConnection {
    /// `None` for a request of the tools, which is neither observed nor subject to faults.
    type Note = Option<Arc<Note>>;

    fn topic_names(&self) -> &Lock<TopicNames> {
        &self.shared.topic_names
    }

    async fn on_request(&self, head: &RequestHead, body: &Struct, subjects: Subjects) -> Self::Note {
        if self.process.instance == TOOLS {
            return None;
        }
        Box::pin(self.shared.commit_first_offsets(self.process, head.api_key, &subjects.groups)).await;
        let unanswered = Arc::new(());
        let request = self.shared.update(|state| {
            state.requests.retain(|(_, request)| request.strong_count() > 0);
            state.requests.push((now(), Arc::downgrade(&unanswered)));
            let names = &self.shared.topic_names.lock();
            let request = Message { at: now(), process: self.process, api: head.api, body, names };
            state.traffic.on_request(&mut state.journal, request, &subjects)
        });
        let key = MessageKey {
            api: head.api,
            process: self.process,
            entry: request.entry,
            subjects,
            is_unrelated: request.is_unrelated,
            is_piggybacked: head.api_key == api::SHARE_FETCH && request.entry.is_some(),
        };
        let in_flight = request.entry.filter(|_| !request.is_incidental).map(|_| self.shared.in_flight.clone());
        self.waiting.send_replace(Some(key.clone()));
        self.pass(Direction::Request, &key).await;
        self.waiting.send_replace(None);
        let claim = self.shared.state.lock().take_claim(&key);
        if let Some(claim) = claim {
            Box::pin(instance::make_true(&self.shared, claim, &key)).await;
        }
        if let Some(entry) = request.entry {
            self.shared.state.lock().journal.forward(now(), entry);
        }
        Some(Arc::new(Note { key, request, answered: OnceLock::new(), _in_flight: in_flight, _unanswered: unanswered }))
    }

    async fn on_response(&self, note: &Self::Note, head: &RequestHead, frame: &Bytes) {
        let Some(note) = note else { return };
        let entry = self.read_response(note, head, frame).entry;
        let _in_flight = entry.filter(|_| !note.request.is_incidental).map(|_| self.shared.in_flight.clone());
        self.pass(Direction::Response, &note.key()).await;
    }

    fn fire(&self, note: &Self::Note, has_effect: &dyn Fn(When, &Effect, &Selection) -> bool) -> Option<FiredFault> {
        let effect = self.shared.state.lock().fire(&note.as_ref()?.key(), has_effect)?;
        Some(FiredFault { effect, ended: self.severed.clone() })
    }

    fn on_delivery(&self, note: &Self::Note, head: &RequestHead, frame: Bytes) -> Bytes {
        // A ShareFetch has an entry for its acknowledgements, and another for its records.
        let answered = note.as_ref().and_then(|note| self.read_response(note, head, &frame).entry);
        let requested = note.as_ref().and_then(|note| note.request.entry).filter(|entry| Some(*entry) != answered);
        for entry in requested.into_iter().chain(answered) {
            // A fault may have replaced the records with an error.
            let error = response_errors(head, &frame).first().copied();
            self.shared.update(|state| {
                let Some(exchange) = state.journal.exchange_mut(entry) else { return };
                exchange.stage = ExchangeStage::Delivered;
                exchange.error = error;
                match exchange.kind {
                    ExchangeKind::Incidental => return,
                    ExchangeKind::Read if error.is_none() || !exchange.is_hit => {
                        let parts = exchange.parts.clone();
                        state.journal.deliver(now(), self.process, &parts);
                    }
                    _ => {}
                }
                state.journal.active_at = now();
            });
        }
        let ports = &self.shared.ports[self.process.instance];
        proxy::with_addresses(head, frame, LOOPBACK, &|id| {
            ports.get(usize::try_from(id).ok()?.checked_sub(1)?).copied()
        })
    }
}
