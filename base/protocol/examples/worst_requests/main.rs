//! Writes the most expensive requests of an API to standard output, for `tests/bench/flood`.
//!
//! Without arguments, it lists each API with the planes that clients can reach. With `API PLANE CLUSTER_ID TOPIC_ID`,
//! it writes the frames of the API's lowest and highest version.

extern crate gregor_protocol as protocol;

#[allow(dead_code, reason = "only the test needs the cost and the description of a request")]
mod generator;

use collections::SortedSet;
use generator::{STRING_BYTES_MAX, Scale, TOPIC, Target};
use protocol::{
    api::{API_TABLE, PRODUCE, Plane},
    compression::Compression,
    guard::MessageLimits,
    ids::{ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis},
    record_batch::BatchBuilder,
};
use std::{error::Error, io::Write};

const PLANES: [(&str, Plane); 2] = [("client", Plane::Client), ("controller", Plane::Controller)];
const SCALE: Scale =
    Scale { elements: MessageLimits::REQUEST.total_elements_max, array_bytes: 4 << 20, string_bytes: STRING_BYTES_MAX };
/// The decompressed size of a batch that the default `max.message.bytes` just allows.
const DECOMPRESSED_BYTES: usize = 60 << 20;

fn batch(compression: Compression, value_bytes: usize) -> Vec<u8> {
    let mut batch = BatchBuilder::new(compression);
    batch.push(WallMillis(-1), None, Some(&vec![0; value_bytes]), &[]);
    batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).into()
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments = std::env::args().skip(1).collect::<Vec<_>>();
    let mut out = std::io::stdout().lock();
    let [name, plane, cluster_id, topic_id] = &arguments[..] else {
        for api in API_TABLE {
            for (name, _) in PLANES.iter().filter(|(_, plane)| api.is_on(*plane)) {
                writeln!(out, "{} {name} {TOPIC}", api.name)?;
            }
        }
        return Ok(());
    };
    let api = API_TABLE.iter().find(|api| api.name == name).ok_or("unknown API")?;
    let &(_, plane) = PLANES.iter().find(|(name, _)| name == plane).ok_or("unknown plane")?;
    let topic_id = TopicId::parse(topic_id).ok_or("invalid topic id")?.0.into_bytes();
    let mut batches = vec![batch(Compression::None, 1)];
    if api.key == PRODUCE {
        batches.push(batch(Compression::Zstd, DECOMPRESSED_BYTES));
    }
    for records in &batches {
        // The first producer of a cluster has id 0. Topics are only validated, because they would be legitimate state.
        let target = Target { plane, cluster_id, topic_id, producer: (0, 0), records, validates_only: true };
        for version in SortedSet::from([api.min, api.max]) {
            for request in generator::requests(api, version, &target, SCALE) {
                out.write_all(&request.frame)?;
            }
        }
    }
    Ok(())
}
