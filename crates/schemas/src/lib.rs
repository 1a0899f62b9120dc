//! Avro, Protobuf and JSON Schema.
