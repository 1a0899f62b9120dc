//! Pure. The partition to which each library sends a record with a key.

use super::ClientOptions;
use protocol::ids::PartitionIndex;

/// The hash by which a producer chooses the partition of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partitioner {
    /// Kafka's `BuiltInPartitioner`.
    Murmur2,
    /// librdkafka's `rd_kafka_msg_partitioner_consistent`.
    Crc32,
    /// Sarama's `hashPartitioner`, which takes the magnitude of a negative hash.
    Fnv1a,
    /// Sarama's `NewReferenceHashPartitioner`, which drops its sign bit.
    Fnv1aReference,
}

impl Partitioner {
    /// Returns the partition of a key, in a topic with this many partitions.
    pub fn partition(self, key: &[u8], partitions: i32) -> PartitionIndex {
        let hash = match self {
            Self::Murmur2 => return client::producer::partitioner::for_key(key, partitions),
            Self::Crc32 => crc32(key),
            Self::Fnv1a => fnv1a(key).cast_signed().unsigned_abs(),
            Self::Fnv1aReference => fnv1a(key) & 0x7fff_ffff,
        };
        PartitionIndex((hash % partitions.unsigned_abs()).cast_signed())
    }
}

fn crc32(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1));
    !bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

fn fnv1a(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

impl ClientOptions {
    /// Returns how a producer chooses the partition of a key, or `None` if it ignores keys. With the short defaults it
    /// does, because gregor's own tests write every key to every partition.
    pub fn partitioner(&self) -> Option<Partitioner> {
        match self.text("partitioner") {
            _ if self.is_short => None,
            "murmur2" => Some(Partitioner::Murmur2),
            "crc32" => Some(Partitioner::Crc32),
            "fnv1a" => Some(Partitioner::Fnv1a),
            "fnv1a-reference" => Some(Partitioner::Fnv1aReference),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Partitioner::*, *};
    use crate::{Defaults, Scenario};

    #[test]
    fn hashes_have_their_published_values() {
        assert_eq!([crc32(b"123456789"), fnv1a(b"foobar")], [0xcbf4_3926, 0xbf9c_f968]);
        assert_eq!([Fnv1a, Fnv1aReference].map(|it| it.partition(b"foobar", 1_000).0), [576, 72]);
    }

    #[test]
    fn producer_has_the_partitioner_of_its_library() {
        for (library, property, expected) in [
            ("java", "", Some(Murmur2)),
            ("librdkafka", "", Some(Crc32)),
            ("librdkafka", "partitioner = 'murmur2'", Some(Murmur2)),
            ("sarama", "", Some(Fnv1a)),
            ("kafka-go", "", None),
            ("kafka-go", "Balancer = '&kafka.Hash{}'", Some(Fnv1a)),
            ("kafka-go", "Balancer = 'byTenant'", None),
        ] {
            let text = format!(
                "title = 't'\nduration = '9s'\ntopic = [{{ name = 'a' }}]\n\
                 workload = [{{ kind = 'produce', topic = 'a', library = '{library}', properties = {{ {property} }} }}]"
            );
            let options = Scenario::parse(&text).unwrap().workloads[0].options(Defaults::Kafka);
            assert_eq!(options.partitioner(), expected, "{library}: {property}");
        }
    }
}
