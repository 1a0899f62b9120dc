//! Pure. Message schemas: the wire layout of each field in each version, in enough detail for validation.
//!
//! `build.rs` generates the schemas of all of Kafka's APIs from the definitions in `base/protocol/messages`. All of
//! gregor's internal RPCs have the same two.

pub use self::{
    INTERNAL as RAFT, INTERNAL as METADATA_FETCH, INTERNAL as BROKER_PROBE, INTERNAL as REPLICA_LOG_INFO,
    INTERNAL as PRODUCER_SNAPSHOT, INTERNAL as BROKER_AUTHENTICATE, INTERNAL as REPLICA_READ,
};

include!(concat!(env!("OUT_DIR"), "/schemas.rs"));

/// The schemas of each RPC of [`crate::internal`], whose fields are in an opaque body.
pub const INTERNAL: ApiSchemas = ApiSchemas::new(
    &Schema { flexible_since: 0, fields: &[Field::new("body", FieldType::Bytes)] },
    &Schema {
        flexible_since: 0,
        fields: &[Field::new("error_code", FieldType::Int16), Field::new("body", FieldType::Bytes)],
    },
);

/// A sentinel that is greater than any real API version.
pub const NEVER: i16 = i16::MAX;

/// The schemas of one API. Each constant of this type has the name of the API's key in [`crate::api`].
#[derive(Clone, Copy, Debug)]
pub struct ApiSchemas {
    /// The wire layout of the request.
    pub request: &'static Schema,
    /// The wire layout of the response.
    pub response: &'static Schema,
}

impl ApiSchemas {
    const fn new(request: &'static Schema, response: &'static Schema) -> Self {
        Self { request, response }
    }
}

/// The wire layout of a message in all supported versions.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    /// The first flexible version, with compact lengths and tagged fields (KIP-482), or [`NEVER`].
    pub flexible_since: i16,
    /// The top-level fields, in wire order.
    pub fields: &'static [Field],
}

/// The definition of one field of a message or nested struct.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// Kafka's name for the field, used in error messages.
    pub name: &'static str,
    /// The field's wire type.
    pub kind: FieldType,
    /// The first version that has the field.
    pub since: i16,
    /// The last version that has the field.
    pub until: i16,
    /// The first version in which the field is nullable, or [`NEVER`].
    pub nullable_since: i16,
    /// The tag, if this is a tagged field.
    pub tag: Option<u32>,
    /// Whether the field's bytes are records of a log, which a node appends without keeping copies.
    pub holds_records: bool,
}

/// The wire type of a field or an array element.
#[derive(Clone, Copy, Debug)]
pub enum FieldType {
    /// One byte, 0 or 1.
    Bool,
    /// A signed 8-bit integer.
    Int8,
    /// A signed 16-bit integer.
    Int16,
    /// An unsigned 16-bit integer.
    Uint16,
    /// A signed 32-bit integer.
    Int32,
    /// A signed 64-bit integer.
    Int64,
    /// A 64-bit IEEE 754 number.
    Float64,
    /// A 16-byte UUID.
    Uuid,
    /// A length-prefixed UTF-8 string.
    String,
    /// A length-prefixed byte array.
    Bytes,
    /// An array of a primitive type, prefixed with its element count.
    Array(&'static FieldType),
    /// An array of structs, prefixed with its element count.
    Structs(&'static [Field]),
    /// A nested struct. If it is nullable, a leading byte indicates whether it is present.
    Struct(&'static [Field]),
}

impl Field {
    pub(super) const fn new(name: &'static str, kind: FieldType) -> Self {
        Self { name, kind, since: 0, until: NEVER, nullable_since: NEVER, tag: None, holds_records: false }
    }

    /// Sets the first version that has the field.
    pub const fn since(mut self, version: i16) -> Self {
        self.since = version;
        self
    }

    /// Sets the last version that has the field.
    pub const fn until(mut self, version: i16) -> Self {
        self.until = version;
        self
    }

    /// Makes the field nullable from `version` on.
    pub const fn nullable_since(mut self, version: i16) -> Self {
        self.nullable_since = version;
        self
    }

    /// Makes the field a tagged field with this tag.
    pub const fn tagged(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }

    /// Marks the field's bytes as records.
    pub const fn records(mut self) -> Self {
        self.holds_records = true;
        self
    }

    /// Returns whether the field exists in `version`.
    pub const fn is_in(&self, version: i16) -> bool {
        self.since <= version && version <= self.until
    }
}
