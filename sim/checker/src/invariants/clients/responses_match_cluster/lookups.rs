//! Pure. The leaders and replicas in a response are those of a metadata image. A broker may lag, but it does not
//! go back behind an image that it had published before the request.

use crate::{
    event::{Entry, Exchange},
    ledger::Ledger,
    time::{SECOND, SimTime},
};
use metadata::image::{Image, PartitionImage};
use protocol::{
    api,
    ids::{BrokerId, MetadataOffset},
};

/// Returns whether one of the images from which the broker may have answered satisfies `matches`.
fn in_some_image(ledger: &Ledger, exchange: &Exchange, matches: impl Fn(&Image) -> bool) -> bool {
    let from = exchange.sent_at.saturating_sub(SECOND);
    // A broker that restarts replays the metadata log.
    let is_undisturbed = ledger.undisturbed(SimTime::START).on(&[exchange.broker]).since < from;
    let oldest = ledger.availability().image_when(exchange.broker, from).filter(|_| is_undisturbed).map(Image::offset);
    ledger.metadata.images_back_to(oldest.unwrap_or(MetadataOffset(0))).any(matches)
}

fn id(broker: &BrokerId) -> i64 {
    i64::from(broker.0)
}

/// Checks the leader to which a Produce or Fetch response redirects the client (KIP-951).
pub(super) fn check_leader_hint(ledger: &Ledger, entry: &Entry<'_>) -> Result<(), String> {
    if !entry.fields.has("current_leader") {
        return Ok(());
    }
    let Some(hint) = entry.fields.structs("current_leader").next() else { return Ok(()) };
    let leader = hint.number("leader_id");
    // The share APIs have no null for it. Kafka sends zeros, and no broker of a run has that id.
    if leader <= 0 {
        return Ok(());
    }

    let epoch = hint.number("leader_epoch");
    for image in ledger.metadata.images_back_to(MetadataOffset(0)) {
        if let Some(tp) = entry.partition_in(image)
            && let Some(state) = image.partition(tp)
            && state.leader.as_ref().map(id) == Some(leader)
            && i64::from(state.leader_epoch.0) == epoch
        {
            return Ok(());
        }
    }
    Err(format!("leader {leader} in epoch {epoch}, which it never was"))
}

/// Checks that a broker which serves a partition has the leader epoch of the request (KIP-320) and is in the ISR, and
/// that a preferred read replica is the leader, or another member of the ISR in the consumer's rack (KIP-392).
pub(super) fn check_replica(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    if entry.partition.is_none() || !entry.fields.has("error_code") {
        return Ok(());
    }
    let requested = exchange.request_for(entry);
    let sent_epoch = requested.map(|sent| sent.number("current_leader_epoch")).filter(|epoch| *epoch >= 0);
    let preferred = entry.fields.find_number(&["preferred_read_replica"]).filter(|id| *id >= 0);
    let replica = preferred.map_or(exchange.broker, |id| BrokerId(id as i32));

    let serves = |image: &Image| {
        let Some(state) = entry.partition_in(image).and_then(|tp| image.partition(tp)) else { return false };
        if sent_epoch.is_some_and(|epoch| epoch != i64::from(state.leader_epoch.0)) {
            return false;
        }
        if preferred.is_some() {
            may_redirect_to(image, state, exchange, replica)
        } else if exchange.is(&[api::FETCH]) {
            // `followers_serve_under_lease` decides which followers may serve a fetch.
            state.replicas.contains(&replica)
        } else {
            state.isr.contains(&replica)
        }
    };
    if in_some_image(ledger, exchange, serves) {
        return Ok(());
    }

    let epoch = sent_epoch.map(|epoch| format!(" in leader epoch {epoch}")).unwrap_or_default();
    Err(format!("that replica {replica} serves the client{epoch}, as in none of the broker's images"))
}

/// Returns whether a Fetch response may name `replica` as the preferred read replica.
fn may_redirect_to(image: &Image, state: &PartitionImage, exchange: &Exchange, replica: BrokerId) -> bool {
    if !state.isr.contains(&replica) || replica == exchange.broker {
        return false;
    }
    if state.leader == Some(replica) {
        return true;
    }
    let rack = image.broker(replica).and_then(|broker| broker.rack.as_deref());
    rack == Some(exchange.request().text("rack_id"))
}
