//! The replica selector (`replica.selector.class`): finds the brokers that are closer to a consumer than this one.
//!
//! The rule is that of Kafka's `RackAwareReplicaSelector` (KIP-392). Each partition that this broker leads then chooses
//! among their replicas.

use crate::handlers::Services;
use metadata::image::{BrokerImage, Image};
use protocol::ids::BrokerId;
use socket_server::context::RequestContext;

/// Returns the brokers in the consumer's `rack` that it can reach. Returns none without a selector or a rack, or if
/// this broker is in that rack.
pub(super) fn closer_brokers(
    services: &Services,
    context: &RequestContext,
    image: &Image,
    rack: &str,
) -> Vec<BrokerId> {
    if !services.server_config.has_rack_aware_selector || rack.is_empty() {
        return Vec::new();
    }
    let view = services.view(image, context);
    let is_in_rack = |broker: &BrokerImage| broker.rack.as_deref() == Some(rack);
    if image.broker(view.node_id).is_some_and(is_in_rack) {
        return Vec::new();
    }
    view.alive().filter(|(_, broker, _)| is_in_rack(broker)).map(|(id, ..)| id).collect()
}
