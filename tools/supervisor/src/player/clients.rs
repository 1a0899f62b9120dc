//! The faults of clients on real processes: crashes, pauses, and the starts and graceful stops of a [`Handover`]. Each
//! does what its namesake in `sim/src/world/faults` does.

use super::now;
use scenario::{
    NodeSelector, StepFault,
    fault::real::ClientFault,
    handover::{Handover, HandoverAction},
};

/// What a player sends to the process of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientSignal {
    /// SIGTERM: it finishes its work, closes its client and exits.
    Terminate,
    /// SIGKILL.
    Kill,
    /// SIGSTOP.
    Pause,
    /// SIGCONT.
    Resume,
    /// A producer is to send this many records a second, also in its next process.
    BeginRate(u32),
    /// That rate no longer holds.
    EndRate(u32),
}

/// The clients of a scenario. They are numbered from 1, as in the selector `client 1`.
pub trait ClientProcesses: Send + Sync {
    /// Returns whether a client has a process that has neither exited nor been killed.
    fn is_running(&self, client: i32) -> bool;
    /// Starts a process, unless the client is running or has stopped for good.
    ///
    /// # Errors
    /// Says why the process did not start.
    fn start(&self, client: i32) -> Result<(), String>;
    /// Sends a signal to a client's process, if it has one.
    ///
    /// # Errors
    /// Says why the signal was not sent.
    fn signal(&self, client: i32, signal: ClientSignal) -> Result<(), String>;
    /// Lets the run go on without a client. Any process of it that another fault has started again is killed.
    fn retire(&self, client: i32);
}

/// A fault of a client that has begun.
pub(super) enum StruckClient {
    Killed(i32),
    Paused(i32),
    HandingOver(Handover),
    SendingAt(i32, u32),
}

impl StruckClient {
    /// Begins a fault of a client. `is_paused` says whether another fault has paused it.
    pub(super) fn begin(
        clients: &dyn ClientProcesses,
        client: i32,
        (fault, effect): (&StepFault, ClientFault),
        is_paused: bool,
    ) -> Result<Self, String> {
        // A member that is to go for good does so in any state, and a rate also holds for the next process.
        let needs_process =
            fault.other.is_none() && !matches!(effect, ClientFault::ChangeOfMembers | ClientFault::ChangeOfRate);
        if needs_process && (is_paused || !clients.is_running(client)) {
            return Err("the client is paused or not running".into());
        }

        match effect {
            ClientFault::Kill => clients.signal(client, ClientSignal::Kill).map(|()| Self::Killed(client)),
            ClientFault::Pause => clients.signal(client, ClientSignal::Pause).map(|()| Self::Paused(client)),
            ClientFault::ChangeOfRate => {
                let rate = fault.amount.unwrap_or_default() as u32;
                clients.signal(client, ClientSignal::BeginRate(rate)).map(|()| Self::SendingAt(client, rate))
            }
            ClientFault::Restart | ClientFault::ChangeOfMembers => {
                let mut handover = Handover::new(fault.kind, client, successor(fault), fault.overlaps);
                perform(clients, handover.begin(now()))?;
                Ok(Self::HandingOver(handover))
            }
        }
    }

    /// Takes the next steps towards the end of the fault, and returns whether it has ended.
    pub(super) fn end(&mut self, clients: &dyn ClientProcesses) -> Result<bool, String> {
        match self {
            Self::Killed(client) => clients.start(*client).map(|()| true),
            Self::Paused(client) => clients.signal(*client, ClientSignal::Resume).map(|()| true),
            Self::SendingAt(client, rate) => clients.signal(*client, ClientSignal::EndRate(*rate)).map(|()| true),
            Self::HandingOver(handover) => loop {
                let is_old_running = handover.old().is_some_and(|old| clients.is_running(old));
                match handover.advance(now(), is_old_running) {
                    HandoverAction::Wait => return Ok(false),
                    HandoverAction::Done => return Ok(true),
                    action => perform(clients, action)?,
                }
            },
        }
    }
}

/// Returns the client that replaces the target of a fault.
pub(super) fn successor(fault: &StepFault) -> Option<i32> {
    if let Some(NodeSelector::Client(number)) = fault.other { Some(number) } else { None }
}

fn perform(clients: &dyn ClientProcesses, action: HandoverAction) -> Result<(), String> {
    match action {
        HandoverAction::Start(client) => clients.start(client)?,
        HandoverAction::Terminate(client) => clients.signal(client, ClientSignal::Terminate)?,
        HandoverAction::Kill(client) => clients.signal(client, ClientSignal::Kill)?,
        HandoverAction::Retire(client) => clients.retire(client),
        HandoverAction::Wait | HandoverAction::Done => {}
    }
    Ok(())
}
