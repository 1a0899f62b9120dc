//! Pure. Replaces the brokers' addresses in a response, so that a client reaches each of them through the proxy.

use bytes::Bytes;
use protocol::{
    api,
    frame::RequestHead,
    tree::{Format, Struct, Value},
};

const BROKER_ID: &[&str] = &["node_id", "broker_id"];

/// Returns a response's frame in which each broker has the `host` and the port that `port_of` gives for its id.
pub fn with_addresses(head: &RequestHead, frame: Bytes, host: &str, port_of: &dyn Fn(i32) -> Option<u16>) -> Bytes {
    // The APIs that carry or acknowledge records name a new leader (KIP-951).
    let may_have_addresses = [
        api::METADATA,
        api::FIND_COORDINATOR,
        api::DESCRIBE_CLUSTER,
        api::PRODUCE,
        api::FETCH,
        api::SHARE_FETCH,
        api::SHARE_ACKNOWLEDGE,
    ];
    let format = Format::of_response(head);
    let response = may_have_addresses.contains(&head.api_key).then(|| format.decode_response(&frame));
    let Some(mut response) = response.flatten() else { return frame };
    let is_changed = replace_in(&mut response, host, port_of);
    if is_changed { format.encode_response(head.correlation_id, &response) } else { frame }
}

fn replace(value: &mut Value, host: &str, port_of: &dyn Fn(i32) -> Option<u16>) -> bool {
    match value {
        Value::Struct(inner) => replace_in(inner, host, port_of),
        Value::List(elements) => elements.iter_mut().fold(false, |any, element| replace(element, host, port_of) | any),
        Value::Null | Value::Number(_) | Value::Bytes(_) => false,
    }
}

fn replace_in(parent: &mut Struct, host: &str, port_of: &dyn Fn(i32) -> Option<u16>) -> bool {
    let id = parent.get(&["host"]).and(parent.get(BROKER_ID)).and_then(Value::number);
    let port = id.and_then(|id| port_of(id.try_into().ok()?));
    if let Some(port) = port {
        parent.set(&["host"], Value::Bytes(Bytes::copy_from_slice(host.as_bytes())));
        parent.set(&["port"], Value::Number(port.into()));
    }
    parent.fields.iter_mut().fold(port.is_some(), |any, (_, value)| replace(value, host, port_of) | any)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{
        api::Plane,
        frame::{decode_response, encode_request, encode_response, parse_request_head},
        messages::{
            FindCoordinatorRequest, FindCoordinatorResponse, ProduceRequest, ProduceResponse, Request,
            ShareAcknowledgeRequest, ShareAcknowledgeResponse, produce_response::NodeEndpoint,
            share_acknowledge_response,
        },
    };

    fn proxied<R: Request + Default>(version: i16, response: &R::Response) -> R::Response {
        let request = Bytes::from(encode_request(7, None, version, &R::default()).unwrap());
        let head = parse_request_head(request.slice(4..), Plane::Client).unwrap();
        let frame = Bytes::from(encode_response(7, version, response).unwrap()).slice(4..);
        let frame = with_addresses(&head, frame, "proxy", &|id| u16::try_from(id).ok().map(|id| 4_000 + id));
        decode_response::<R>(version, frame).unwrap()
    }

    #[test]
    fn address_is_replaced_at_top_level_unless_no_broker_is_named() {
        for (id, expected) in [(2, ("proxy", 4_002)), (-1, ("broker", 9_092))] {
            let response = FindCoordinatorResponse::default().with_node_id(id.into()).with_host("broker".into());
            let got = proxied::<FindCoordinatorRequest>(2, &response.with_port(9_092));
            assert_eq!((got.host.as_str(), got.port), expected);
        }
    }

    #[test]
    fn address_of_new_leader_is_replaced_in_share_response() {
        let leader = share_acknowledge_response::NodeEndpoint::default().with_node_id(3.into());
        let response = ShareAcknowledgeResponse::default().with_node_endpoints(vec![leader]);
        assert_eq!(proxied::<ShareAcknowledgeRequest>(1, &response).node_endpoints[0].port, 4_003);
    }

    #[test]
    fn address_is_replaced_in_tagged_field_and_unknown_tag_is_kept() {
        let endpoint = |host: &'static str, port| {
            NodeEndpoint::default().with_node_id(3.into()).with_host(host.into()).with_port(port)
        };
        let response = |endpoint| {
            ProduceResponse::default().with_node_endpoints(vec![endpoint]).with_unknown_tagged_field(9, "x".into())
        };
        assert_eq!(proxied::<ProduceRequest>(11, &response(endpoint("broker", 1))), response(endpoint("proxy", 4_003)));
    }
}
