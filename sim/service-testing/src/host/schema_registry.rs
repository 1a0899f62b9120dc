//! The schema registry of a run. It keeps its schemas in memory, so no fault of the cluster affects it.

use super::{LOOPBACK, Sockets};
use crate::{
    gateway::HostEvent,
    record_schemas::{self, SchemaEvent},
};
use administration::schema_registry::RegistryClient;
use runtime::{net::Listener, sync::Shutdown, task};
use scenario::Scenario;
use schemas::Reference;
use std::{io, sync::Arc};

/// Serves the registry until `stop` is requested, with the schemas of the input in it. Returns its URL.
pub async fn serve(scenario: &Scenario, sockets: &Arc<Sockets>, stop: Shutdown) -> io::Result<String> {
    let listener = Listener::bind(&format!("{LOOPBACK}:0")).await?;
    let reporter = sockets.clone();
    let url = registry::serve_in_memory(listener, stop, move |id, format, text: &str, references: &[Reference]| {
        if reporter.admit(text.len() + references.iter().map(|it| it.text.len()).sum::<usize>()) {
            let references = references.to_vec();
            reporter.report(HostEvent::Schema(SchemaEvent::Added { id, format, text: text.to_owned(), references }));
        }
    });
    let scenario = scenario.clone();
    let address = url.clone();
    let registered = task::blocking(move || register_input(&scenario, &address)).await?;
    sockets.report(registered.map_or_else(HostEvent::Failed, |ids| HostEvent::Schema(SchemaEvent::OfInput(ids))));
    Ok(url)
}

fn register_input(scenario: &Scenario, url: &str) -> Result<Vec<i32>, String> {
    let schemas = record_schemas::input_schemas(scenario)?;
    let registry = RegistryClient::new(url, &[])?;
    schemas.iter().map(|(subject, schema)| Ok(registry.register(subject, schema)?)).collect()
}
