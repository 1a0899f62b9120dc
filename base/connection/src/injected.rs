//! Delays that the simulator injects into a connection. Outside a simulation there are none.

use super::{ConnectionOptions, Shared, dialing::Destination, handshake};
use bytes::{Bytes, BytesMut};
use protocol::frame::response_correlation_id;
use runtime::hold::{HoldPoint, injected_delay};
use runtime::{rand, task, time};
use std::{io, time::Duration};

/// While the requests of an API are late, one in this many is. The others pass, so that a retry can overtake it.
const LATE_ONE_IN: u64 = 4;

impl Shared {
    /// Returns the delay that the simulator injects for this response, if any.
    pub(super) fn response_delay(&self, frame: &Bytes) -> Option<Duration> {
        injected_delay(HoldPoint::Inbound, || {
            let correlation_id = response_correlation_id(frame).ok()?;
            self.state.lock().waiting.get(&correlation_id).map(|(key, _)| *key)
        })
    }

    /// Returns whether the simulator delivers this request late. If so, the caller must close the connection.
    pub(super) fn sends_late(&self, key: i16, frame: &Bytes) -> bool {
        let delay_max = injected_delay(HoldPoint::Abandoned, || Some(key));
        let Some(delay_max) = delay_max.filter(|_| rand::range(0..LATE_ONE_IN) == 0) else { return false };
        let delay = Duration::from_millis(rand::range(0..delay_max.as_millis() as u64 + 1));
        drop(task::spawn("late-request", send_late(self.address.clone(), self.options.clone(), frame.clone(), delay)));
        true
    }
}

/// Waits for the delay that the simulator injects into this step of a handshake, if any.
pub(super) async fn hold(at: HoldPoint, key: i16) {
    if let Some(delay) = injected_delay(at, || Some(key)) {
        time::sleep(delay).await;
    }
}

/// Connects at once, so that the request reaches only the process that it was meant for. The network keeps the request
/// for `delay`, so it can also outlive its sender.
async fn send_late(address: String, options: ConnectionOptions, frame: Bytes, delay: Duration) -> io::Result<usize> {
    let mut stream = match options.security.is_some() || options.broker.is_some() {
        true => Box::pin(handshake::open(&address, &options)).await.map_err(io::Error::other)?.stream,
        false => Destination::resolve(&address).await?.dial(options.connect_timeout).await?,
    };
    stream.detain(delay);
    stream.send(&frame, &[]).await?;
    stream.read(&mut BytesMut::with_capacity(1)).await
}
