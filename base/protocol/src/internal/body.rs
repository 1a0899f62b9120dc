//! Pure. The encoding of an internal message: one compact byte array that holds its fields in
//! [postcard](https://postcard.jamesmunns.com/wire-format), and no tagged fields. A response repeats its error code before
//! the array, where [`crate::guard::visit_error_codes`] finds it.
//!
//! Decoding allocates in proportion to the size of the array, which [`crate::cost`] charges and limits.

use super::{
    BrokerAuthenticateRequest, BrokerAuthenticateResponse, BrokerProbeRequest, BrokerProbeResponse,
    MetadataFetchRequest, MetadataFetchResponse, ProducerSnapshotRequest, ProducerSnapshotResponse, RaftRequest,
    RaftResponse, ReplicaLogInfoRequest, ReplicaLogInfoResponse, ReplicaReadRequest, ReplicaReadResponse,
};
use crate::api;
use crate::ids::MetadataOffset;
use crate::messages::{ByteBuf, ByteBufMut, Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};
use crate::record_batch::varint;
use anyhow::Context;
use bytes::{Buf, BufMut, Bytes};
use postcard::serialized_size;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::io::Write;

/// Implements the traits of `kafka-protocol` for a message. The inherent methods are not generic, so only this crate
/// compiles serde's code.
macro_rules! internal_message {
    ($message:ident, $version:literal, $header_version:literal $(, $error_code:ident)?) => {
        impl $message {
            fn write(&self, out: &mut dyn Write) -> anyhow::Result<()> {
                $(out.write_all(&self.$error_code.to_be_bytes())?;)?
                let body = postcard::to_vec(self)?;
                let mut length = Vec::new();
                varint::put_unsigned(&mut length, u32::try_from(body.len() + 1)?);
                out.write_all(&length)?;
                out.write_all(&body)?;
                Ok(out.write_all(&[NO_TAGGED_FIELDS])?)
            }
            fn read(message: &mut &[u8]) -> anyhow::Result<Self> {
                $(let $error_code = message.try_get_i16()?;)?
                let decoded: Self = postcard::from_bytes(byte_array(message)?)?;
                $(anyhow::ensure!(decoded.$error_code == $error_code, "the two error codes differ");)?
                Ok(decoded)
            }
        }
        impl Message for $message {
            const VERSIONS: VersionRange = VersionRange { min: $version, max: $version };
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }
        impl HeaderVersion for $message {
            fn header_version(_version: i16) -> i16 {
                $header_version
            }
        }
        impl Encodable for $message {
            fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> anyhow::Result<()> {
                check_version(version, $version)?;
                self.write(&mut buf.writer())
            }
            fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                check_version(version, $version)?;
                let size = serialized_size(self)?;
                Ok($(size_of_val(&self.$error_code) +)? varint::unsigned_len(u32::try_from(size + 1)?) + size + 1)
            }
        }
        impl Decodable for $message {
            fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> anyhow::Result<Self> {
                check_version(version, $version)?;
                Self::read(&mut &buf.copy_to_bytes(buf.remaining())[..])
            }
        }
    };
}

/// Declares internal requests with their responses. Both have flexible headers. The version is the one whose fields the
/// types have: to serve an older one as well, a message needs a conversion from and to its old fields.
macro_rules! internal_calls {
    ($($key:ident version $version:literal: $request:ident -> $response:ident,)*) => {$(
        internal_message!($request, $version, 2);
        internal_message!($response, $version, 1, error_code);
        impl Request for $request {
            const KEY: i16 = api::$key.0;
            type Response = $response;
        }
    )*};
}

internal_calls! {
    RAFT version 0: RaftRequest -> RaftResponse,
    METADATA_FETCH version 0: MetadataFetchRequest -> MetadataFetchResponse,
    BROKER_PROBE version 0: BrokerProbeRequest -> BrokerProbeResponse,
    REPLICA_LOG_INFO version 0: ReplicaLogInfoRequest -> ReplicaLogInfoResponse,
    PRODUCER_SNAPSHOT version 0: ProducerSnapshotRequest -> ProducerSnapshotResponse,
    BROKER_AUTHENTICATE version 0: BrokerAuthenticateRequest -> BrokerAuthenticateResponse,
    REPLICA_READ version 0: ReplicaReadRequest -> ReplicaReadResponse,
}

const NO_TAGGED_FIELDS: u8 = 0;

/// Postcard has no field names, so the bytes of another version might decode to wrong values.
fn check_version(version: i16, supported: i16) -> anyhow::Result<()> {
    anyhow::ensure!(version == supported, "this build has version {supported} of the message, not {version}");
    Ok(())
}

/// Returns the contents of the compact byte array at the start of `rest`.
fn byte_array(mut rest: &[u8]) -> anyhow::Result<&[u8]> {
    let length = varint::take_unsigned(&mut rest).and_then(|length| length.checked_sub(1));
    length.and_then(|length| rest.get(..length as usize)).context("the body has an invalid length")
}

/// Bytes that serde writes as one byte string, and that `Debug` only counts.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodedBytes(#[serde(with = "byte_string")] pub Bytes);

impl std::fmt::Debug for EncodedBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// For a field of type `Bytes`.
pub(super) mod byte_string {
    use super::{Bytes, Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Bytes::copy_from_slice)
    }
}

/// For a field of type `Vec<Bytes>`.
pub(super) mod byte_strings {
    use super::{Bytes, Deserialize, Deserializer, EncodedBytes, Serializer};

    pub fn serialize<S: Serializer>(list: &[Bytes], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(list.iter().cloned().map(EncodedBytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Bytes>, D::Error> {
        Ok(Vec::<EncodedBytes>::deserialize(deserializer)?.into_iter().map(|bytes| bytes.0).collect())
    }
}

/// For [`MetadataFetchResponse::snapshot`].
pub(super) mod snapshot {
    use super::{Bytes, Deserialize, Deserializer, EncodedBytes, MetadataOffset, Serialize, Serializer};

    type Snapshot<Image> = Option<(MetadataOffset, Image)>;

    pub fn serialize<S: Serializer>(snapshot: &Snapshot<Bytes>, serializer: S) -> Result<S::Ok, S::Error> {
        snapshot.clone().map(|(end, image)| (end, EncodedBytes(image))).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Snapshot<Bytes>, D::Error> {
        Ok(Snapshot::<EncodedBytes>::deserialize(deserializer)?.map(|(end, image)| (end, image.0)))
    }
}
