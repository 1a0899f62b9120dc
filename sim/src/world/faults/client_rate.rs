//! A producer sends at another rate for a time. Nothing is impaired, so the fault excuses nothing.

use super::{BeginResult, Fault, FaultTarget, FaultText, Injector};
use crate::{event::Impairment, world::SimCluster};
use protocol::wording::counted;

/// The `client-rate` fault. Its amount is the rate in records per second.
pub const INJECTOR: Injector = Injector { begin, strength: None, max_duration_ms: 10_000 };

fn begin(cluster: &mut SimCluster, target: FaultTarget<'_>) -> BeginResult {
    let rates = cluster.rate_changes(target.node).ok_or("the producer has stopped for good")?;
    let rate_per_s = target.magnitude() as u32;
    rates.begin(rate_per_s);

    let records = counted(rate_per_s, "record");
    let text = FaultText::of(cluster, target.node, &format!("begins to send {records} a second"))
        .until(&format!("no longer sends {records} a second"));
    Ok(Fault::new(Impairment::Nodes(Vec::new()), text).healed_by(move |_| rates.end(rate_per_s)))
}
