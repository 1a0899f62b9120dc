use super::*;
use bytes::{BufMut, BytesMut};

const LIMITS: MessageLimits = MessageLimits { total_elements_max: 8, tagged_fields_max: 2 };

/// A schema with one field of each category. It is flexible from version 1.
const EXAMPLE: Schema = Schema {
    flexible_since: 1,
    fields: &[
        Field::new("name", FieldType::String).nullable_since(1),
        Field::new("blob", FieldType::Bytes).nullable_since(0),
        Field::new("numbers", FieldType::Array(&FieldType::Int32)),
        Field::new(
            "parts",
            FieldType::Structs(&[
                Field::new("id", FieldType::Int16),
                Field::new("names", FieldType::Array(&FieldType::String)),
            ]),
        )
        .since(1),
        Field::new("cursor", FieldType::Struct(&[Field::new("at", FieldType::Int8)])).since(1).nullable_since(0),
        Field::new("tagged", FieldType::Int64).since(1).tagged(3),
    ],
};

fn validate(version: i16, bytes: &[u8]) -> Result<usize, GuardError> {
    check(&EXAMPLE, version, bytes, &LIMITS)
}

#[test]
fn guard_accepts_valid_message_in_flexible_and_fixed_layouts() {
    assert_eq!(validate(0, &[0, 1, b'n', 255, 255, 255, 255, 0, 0, 0, 1, 0, 0, 0, 9]), Ok(15));
    // A null name, an empty blob, no numbers, one part with the name "x", a null cursor, and the tagged field.
    let flexible = [0, 1, 1, 2, 0, 7, 2, 2, b'x', 0, 255, 1, 3, 8, 0, 0, 0, 0, 0, 0, 0, 1];
    assert_eq!(validate(1, &flexible), Ok(flexible.len()));
    for length in 0..flexible.len() {
        assert!(validate(1, &flexible[..length]).is_err(), "{length}");
    }
    assert_eq!(validate(1, &[&flexible[..], &[0]].concat()), Ok(flexible.len()), "the size excludes trailing bytes");
}

#[test]
fn guard_rejects_null_when_field_is_not_nullable() {
    assert_eq!(validate(0, &[255, 255, 0, 0]), Err(GuardError::Null { field: "name" }));
    assert_eq!(validate(0, &[255, 254, 0, 0]), Err(GuardError::BadLength { field: "name" }));
    assert_eq!(validate(1, &[0, 0, 0]), Err(GuardError::Null { field: "numbers" }));
    assert_eq!(validate(1, &[0, 0, 1, 1, 9, 0]), Err(GuardError::BadLength { field: "cursor" }));
}

#[test]
fn guard_rejects_invalid_utf8() {
    assert_eq!(validate(0, &[0, 1, 0xc3, 0, 0, 0, 0, 0, 0, 0, 0]), Err(GuardError::NotUtf8 { field: "name" }));
}

#[test]
fn guard_checks_array_count_against_remaining_bytes_and_limit() {
    let billions = [0, 0, 0, 0, 0, 0, 127, 255, 255, 255, 1, 2, 3];
    assert_eq!(validate(0, &billions), Err(GuardError::Truncated { field: "numbers" }));
    let long = [&[0, 0, 0, 0, 0, 0, 0, 0, 0, 9][..], &[0; 36]].concat();
    assert_eq!(validate(0, &long), Err(GuardError::TooManyElements { field: "numbers", count: 9 }));
    // Five numbers and three parts with one name each exceed the limit of eight elements.
    let mut nine = BytesMut::from(&[0, 0, 6][..]);
    nine.put_bytes(0, 20);
    nine.put_u8(4);
    for _ in 0..3 {
        nine.put_slice(&[0, 1, 2, 1, 0]);
    }
    nine.put_slice(&[255, 0]);
    assert_eq!(validate(1, &nine), Err(GuardError::TooManyElements { field: "names", count: 1 }));
}

#[test]
fn guard_checks_count_and_length_of_tagged_fields() {
    let until_tags = [0, 0, 1, 1, 255];
    let with = |tags: &[u8]| validate(1, &[&until_tags[..], tags].concat());
    assert!(with(&[2, 9, 1, 0, 8, 0]).is_ok(), "unknown tags are skipped");
    assert_eq!(with(&[3, 9, 0, 9, 0, 9, 0]), Err(GuardError::TooManyTags { count: 3 }));
    assert_eq!(with(&[1, 3, 7, 0, 0, 0, 0, 0, 0, 0]), Err(GuardError::Truncated { field: "tagged" }));
    assert_eq!(with(&[1, 3, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0]), Err(GuardError::BadTag { field: "tagged" }));
    assert_eq!(with(&[1, 9, 5, 0]), Err(GuardError::Truncated { field: "a tagged field" }));
    assert_eq!(with(&[0xff, 0xff, 0xff, 0xff, 0xff, 1]), Err(GuardError::Truncated { field: "the tagged fields" }));
}

#[test]
fn first_flexible_versions_match_kafka() {
    // API key and first flexible version, from Kafka's message schemas.
    let kafka = [
        (0, 9),
        (1, 12),
        (2, 6),
        (3, 9),
        (18, 3),
        (19, 5),
        (20, 4),
        (22, 2),
        (23, 4),
        (32, 4),
        (56, 0),
        (58, 0),
        (60, 0),
        (62, 0),
        (63, 0),
        (67, 0),
        (75, 0),
    ];
    for (key, flexible_since) in kafka {
        let api = crate::api::find(crate::api::ApiKey(key)).unwrap();
        assert_eq!(api.request.flexible_since, flexible_since, "{}", api.name);
        assert_eq!(api.response.flexible_since, flexible_since, "{}", api.name);
    }
}

#[test]
fn guard_rejects_compact_string_over_32767_bytes() {
    let compact = |length: usize| {
        let length_and_one = u32::try_from(length + 1).expect("the length fits in a u32");
        let varint = [length_and_one as u8 | 0x80, (length_and_one >> 7) as u8 | 0x80, (length_and_one >> 14) as u8];
        // A null blob, no numbers, no parts, a null cursor and no tagged fields.
        [&varint[..], &vec![b'n'; length], &[0, 1, 1, 255, 0]].concat()
    };
    assert_eq!(validate(1, &compact(32_767)), Ok(3 + 32_767 + 5));
    assert_eq!(validate(1, &compact(32_768)), Err(GuardError::BadLength { field: "name" }));
}

#[test]
fn guard_visits_error_codes_at_every_level_but_no_other_numbers() {
    const RESPONSE: Schema = Schema {
        flexible_since: schema::NEVER,
        fields: &[
            Field::new("error_code", FieldType::Int16),
            Field::new(
                "partitions",
                FieldType::Structs(&[
                    Field::new("epoch", FieldType::Int16),
                    Field::new("partition_error_code", FieldType::Int16),
                ]),
            ),
        ],
    };
    let bytes = [0, 0, 0, 0, 0, 2, 0, 9, 0, 3, 0, 9, 255, 255];
    let mut codes = Vec::new();
    assert_eq!(visit_error_codes(&RESPONSE, 0, &bytes, &mut |code| codes.push(code)), Ok(()));
    assert_eq!(codes, [0, 3, -1]);
}
