//! Pure. A client's properties as its library has them: their translation from Java's keys, and what the library refuses.

use crate::{ClientOptions, ClientSettings, Defaults, InvalidValue, Library, PropertyMap, WorkloadKind};
use libraries::{
    literal,
    settings::{self, ClientRole, NamedAssignor},
};

/// Translates properties of the Java clients for a kind of workload. It leaves out those for which the library has
/// no key.
pub fn translate(library: Library, properties: &PropertyMap, kind: WorkloadKind) -> PropertyMap {
    let role = ClientRole::of(kind.produces(), kind.consumes());
    let mut translated = PropertyMap::new();
    for (setting, value) in properties.iter() {
        if let Some(key) = library.profile().key_for(setting, role).filter(|key| key.sets == *setting) {
            translated.set(&key.name, key.write(value));
        }
    }
    translated
}

/// Rejects what the library refuses in a client's own properties, but a run would not see: a key that it drops,
/// or a short name of an assignor, which only a scenario may give Java's clients.
///
/// # Errors
/// The library would not create the client. The path is the key, which may have its default.
pub fn check_file(library: Library, kind: WorkloadKind, properties: &PropertyMap) -> Result<(), InvalidValue> {
    let written =
        ClientSettings { library: Some(library), properties: properties.clone(), ..ClientSettings::default() };
    let options = written.options(kind, Defaults::Kafka);
    // A library also checks the ranges of the other kind's keys.
    options.check_ranges()?;
    if !kind.consumes() {
        return Ok(());
    }

    check_group_keys(library, properties)?;
    match library {
        Library::Librdkafka => check_receive_size(properties, &options),
        Library::KafkaPython | Library::KafkaPython2 => check_idle_time(properties, &options),
        _ => Ok(()),
    }
}

fn check_group_keys(library: Library, properties: &PropertyMap) -> Result<(), InvalidValue> {
    const STRATEGY: &str = "partition.assignment.strategy";
    const PROTOCOL_TYPE: &str = "group.protocol.type";
    if library.is_java()
        && let Some(list) = properties.get(STRATEGY)
        && let Ok(assignors) = settings::assignors(list)
    {
        let classes = Vec::from_iter(assignors.iter().map(NamedAssignor::qualified_class));
        if !list.split(',').map(str::trim).eq(classes.iter().map(String::as_str)) {
            let message = format!("Java's clients load an assignor by its class: write {}", classes.join(","));
            return Err(InvalidValue::at(&[STRATEGY], message));
        }
    }

    let protocol = properties.get("group.protocol");
    let has_consumer_protocol = protocol.is_some_and(|protocol| protocol.trim().eq_ignore_ascii_case("consumer"));
    if library == Library::Librdkafka && has_consumer_protocol && properties.contains_key(PROTOCOL_TYPE) {
        let message = format!("{PROTOCOL_TYPE} cannot be set with group.protocol=consumer: remove one of them");
        return Err(InvalidValue::at(&[PROTOCOL_TYPE], message));
    }
    Ok(())
}

/// A consumer of librdkafka needs room for the largest fetch (`rd_kafka_conf_finalize`).
fn check_receive_size(properties: &PropertyMap, options: &ClientOptions) -> Result<(), InvalidValue> {
    const RECEIVE: &str = "receive.message.max.bytes";
    const FETCH: &str = "fetch.max.bytes";
    const OVERHEAD_BYTES: u64 = 512;
    let stated = |name: &str| properties.get(name).and_then(|value| value.trim().parse::<u64>().ok());
    let of_setting = |name: &str| options.text(name).parse::<u64>().unwrap_or(0);

    let mut fetch = of_setting(FETCH);
    if !options.is_stated(FETCH) {
        // The library fits the default to its queue and to the largest message.
        let queue = stated("queued.max.messages.kbytes").unwrap_or(u64::MAX).saturating_mul(1024);
        fetch = fetch.min(queue).max(of_setting("max.request.size"));
    }
    let least = fetch.saturating_add(OVERHEAD_BYTES);
    if stated(RECEIVE).is_none_or(|bytes| bytes >= least) {
        return Ok(());
    }
    let message =
        format!("librdkafka refuses this {RECEIVE} with {FETCH}={fetch}: write {least} or more, or lower {FETCH}");
    Err(InvalidValue::at(&[RECEIVE], message))
}

/// A consumer of kafka-python must keep an idle connection for longer than it waits for a response.
fn check_idle_time(properties: &PropertyMap, options: &ClientOptions) -> Result<(), InvalidValue> {
    const IDLE: &str = "connections_max_idle_ms";
    const REQUEST: &str = "request_timeout_ms";
    let idle = properties.get(IDLE).map_or_else(|| "540000".to_owned(), |value| literal::simplify(value));
    let request = options.time("request.timeout.ms").as_millis();
    if !idle.parse::<u128>().is_ok_and(|millis| millis <= request) {
        return Ok(());
    }
    let message = format!(
        "a consumer of kafka-python refuses {IDLE}={idle} with {REQUEST}={request}: write {IDLE}={} or more, or lower \
         {REQUEST}",
        request + 1
    );
    Err(InvalidValue::at(&[if properties.contains_key(IDLE) { IDLE } else { REQUEST }], message))
}
