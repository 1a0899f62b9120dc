//! Responds to the calls of the webhook. A call that it accepts is an output, even if the response is then lost.

use super::{
    Shared,
    calls::{CallResponse, Refusal},
};
use crate::{
    gateway::{HostCommand, TOOLS},
    http::{self, HttpRequest},
    journal::{Call, Journal, Process},
    made_ids::values,
    oracle::{Output, contents::fields_of},
};
use scenario::{CallApi, Peer, WEBHOOK};
use sim::external::CallEffect;
use std::sync::Arc;

const OK: u16 = 200;
const DEFAULT_BODY: &str = "{}";
const ERROR_BODY: &str = r#"{"error": "a fault injected by gregor"}"#;

pub async fn serve(shared: Arc<Shared>, connection: u64, process: Process, request: HttpRequest) {
    let response = match receive(&shared, process, &request).await {
        Ok(()) => http::response(&request, OK, shared.service.webhook_response.as_deref().unwrap_or(DEFAULT_BODY)),
        Err(Refusal::Status(status)) => http::response(&request, status, ERROR_BODY),
        Err(Refusal::Cut) => return shared.command(HostCommand::Close { connection }),
    };
    shared.command(HostCommand::Send { connection, frame: response.into() });
}

async fn receive(shared: &Shared, process: Process, request: &HttpRequest) -> Result<(), Refusal> {
    let (output, ids) = read_call(&mut shared.state.lock().journal, request);
    // A health check or a login must not use up a fault. On a fixed port, the caller may be unknown.
    if ids.is_empty() || process.instance == TOOLS {
        shared.update(|state| state.webhook_outputs.push(output));
        return Ok(());
    }

    let api = CallApi { peer: Peer::Webhook, operation: request.method.clone() };
    let call = shared.begin_call(process, Call::new(api, CallEffect::Commits, ids)).await?;
    shared.update(|state| state.webhook_outputs.push(output));
    if shared.end_call(call, CallResponse::default()).await { Ok(()) } else { Err(Refusal::Cut) }
}

/// Returns the output that a call is, and the inputs that it is about as far as that is known now.
fn read_call(journal: &mut Journal, request: &HttpRequest) -> (Output, Vec<String>) {
    let is_known = |id: &String| journal.ids.contains(id) || journal.aborted.contains(id);
    let ids: Vec<String> = request.ids().into_iter().filter(is_known).collect();
    let fields =
        fields_of(&[("method", request.method.as_bytes()), ("path", request.path.as_bytes()), ("body", &request.body)]);
    let mut output = Output { topic: WEBHOOK.into(), ids: ids.clone(), fields, ..Output::default() };
    if !ids.is_empty() {
        journal.passes_ids_on = true;
        return (output, ids);
    }

    output.values = [request.body.as_slice(), request.path.as_bytes()].map(values::of_message).concat();
    let inputs = journal.inputs_in_transit(&output.values, "", true);
    (output, inputs)
}
