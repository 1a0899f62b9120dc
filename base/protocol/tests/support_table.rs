//! Checks that `docs/wire.md` matches `API_TABLE`. Run with `GREGOR_BLESS=1` to regenerate the page.
#![allow(clippy::disallowed_methods, reason = "reads and writes a documentation file outside the simulator")]

extern crate gregor_protocol as protocol;

use protocol::api::{API_TABLE, Api, Plane};
use std::fmt::Write as _;
use std::{env, fs, path::Path};

fn versions(api: &Api) -> String {
    if api.min == api.max { api.min.to_string() } else { format!("{}-{}", api.min, api.max) }
}

fn flexible(api: &Api) -> String {
    if api.request.flexible_since == i16::MAX { String::new() } else { format!("{}+", api.request.flexible_since) }
}

fn table(out: &mut String, rows: impl Iterator<Item = &'static Api>) {
    out.push_str("| key | API | versions | flexible |\n|---:|---|---|---|\n");
    for api in rows {
        let note = if api.advertised_min == api.min {
            String::new()
        } else {
            format!(" (advertised {}-{})", api.advertised_min, api.max)
        };
        writeln!(out, "| {} | {} | {}{note} | {} |", api.key, api.name, versions(api), flexible(api))
            .expect("in-memory write");
    }
    out.push('\n');
}

fn page() -> String {
    let mut out = String::from(
        "# Supported Kafka APIs\n\n\
         A test generates this page from `base/protocol/src/api.rs`. To change it, edit the table there and run `make bless`.\n\n\
         A request with an unlisted key or version closes the connection, as in Kafka. The exception is ApiVersions: an unsupported\n\
         version gets UNSUPPORTED_VERSION (35) in the version 0 format. As in Kafka 4, Produce versions 0 to 2 are advertised but not\n\
         supported, because librdkafka disables compression if the minimum version is above 0 (KAFKA-18659).\n\n\
         A [differential test](interop.md#responses-compared-with-kafkas) compares the responses with those of Apache Kafka.\n\
         [One file](../tests/interop/differential/differences.toml) lists the differences, each with its reason.\n\n",
    );
    let planes = [
        (Plane::Client, "Client listeners"),
        (Plane::InterBroker, "Inter-broker listener"),
        (Plane::Controller, "Controller listener"),
    ];
    for (plane, title) in planes {
        writeln!(out, "## {title}\n").expect("in-memory write");
        table(&mut out, API_TABLE.iter().filter(|api| api.is_on(plane)));
    }
    out.push_str(
        "Keys from 20000 are internal to gregor and documented in `base/protocol/src/internal.rs`. All others are Kafka's.\n\n\
         ## Request limits\n\n\
         | limit | maximum |\n|---|---:|\n",
    );
    let limits = API_TABLE[0].limits;
    assert!(API_TABLE.iter().all(|api| api.limits == limits), "the page assumes that all APIs have the same limits");
    for (what, most) in [
        ("elements in all arrays combined (topic-partitions)", limits.total_elements_max),
        ("tagged fields per struct", limits.tagged_fields_max),
        ("estimated memory in MiB (`base/protocol/src/cost.rs`)", protocol::cost::WORKING_BYTES_MAX >> 20),
    ] {
        writeln!(out, "| {what} | {most} |").expect("in-memory write");
    }
    out
}

#[test]
fn wire_documentation_matches_api_table() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/wire.md");
    if env::var_os("GREGOR_BLESS").is_some() {
        fs::write(&path, page()).expect("docs/wire.md is writable");
    }
    let written = fs::read_to_string(&path).unwrap_or_default();
    assert!(written == page(), "docs/wire.md does not match API_TABLE: review the change, then run `make bless`");
}
