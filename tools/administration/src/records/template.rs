//! The format string of `gregor consume`, with the escapes of kcat and rpk. Where they differ, as in `%T`, kcat decides.

use crate::schema_registry::{DecodedRecord, RecordPart};
use base64::{display::Base64Display, engine::general_purpose::STANDARD};
use std::io::{self, Write};

/// What to print for each record.
#[derive(Clone, Debug)]
pub struct RecordTemplate(Vec<Piece>);

#[derive(Clone, Copy, Debug)]
enum Piece {
    Symbol(char),
    Byte(u8),
    Shown(RecordPart),
    Hex(RecordPart),
    Base64(RecordPart),
    Length(RecordPart),
    Topic,
    Partition,
    Offset,
    Timestamp,
    LeaderEpoch,
    Headers,
    HeaderCount,
}

impl RecordTemplate {
    /// Parses a format string such as `%t-%p@%o %k=%s\n`.
    ///
    /// # Errors
    /// A field or an escape is unknown.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut rest = text;
        while let Some(symbol) = take_symbol(&mut rest) {
            pieces.push(match symbol {
                '%' => take_field(&mut rest)?,
                '\\' => take_escape(&mut rest)?,
                _ => Piece::Symbol(symbol),
            });
        }
        // In rpk, this word selects JSON.
        if text == "json" {
            return Err("for JSON, write -o json".to_owned());
        }
        Ok(Self(pieces))
    }

    /// Writes a record. A null key or value is empty, and has the length -1.
    ///
    /// # Errors
    /// Those of `out`.
    pub fn write(&self, decoded: &DecodedRecord<'_>, out: &mut dyn Write) -> io::Result<()> {
        let record = decoded.stored;
        let stored = |part| decoded.part(part).0.map_or(&[][..], |bytes| &bytes[..]);
        for piece in &self.0 {
            match *piece {
                Piece::Symbol(symbol) => write!(out, "{symbol}"),
                Piece::Byte(byte) => out.write_all(&[byte]),
                Piece::Shown(part) => out.write_all(&decoded.shown(part).unwrap_or_default()),
                Piece::Hex(part) => stored(part).iter().try_for_each(|byte| write!(out, "{byte:02x}")),
                Piece::Base64(part) => write!(out, "{}", Base64Display::new(stored(part), &STANDARD)),
                Piece::Length(part) => write!(out, "{}", decoded.shown(part).map_or(-1, |bytes| bytes.len() as i64)),
                Piece::Topic => write!(out, "{}", record.topic),
                Piece::Partition => write!(out, "{}", record.partition),
                Piece::Offset => write!(out, "{}", record.offset),
                Piece::Timestamp => write!(out, "{}", record.timestamp.0),
                Piece::LeaderEpoch => write!(out, "{}", record.leader_epoch),
                Piece::HeaderCount => write!(out, "{}", record.headers.len()),
                Piece::Headers => record.headers.iter().enumerate().try_for_each(|(index, header)| {
                    write!(out, "{}{}=", if index > 0 { "," } else { "" }, header.key)?;
                    out.write_all(header.value.as_deref().unwrap_or(b"NULL"))
                }),
            }?;
        }
        Ok(())
    }
}

fn take_symbol(rest: &mut &str) -> Option<char> {
    let symbol = rest.chars().next()?;
    *rest = &rest[symbol.len_utf8()..];
    Some(symbol)
}

fn take_field(rest: &mut &str) -> Result<Piece, String> {
    let field = match take_symbol(rest) {
        Some(symbol @ ('%' | '{' | '}')) => return Ok(Piece::Symbol(symbol)),
        Some('s' | 'v') => Piece::Shown(RecordPart::Value),
        Some('S' | 'V') => Piece::Length(RecordPart::Value),
        Some('k') => Piece::Shown(RecordPart::Key),
        Some('K') => Piece::Length(RecordPart::Key),
        Some('t') => Piece::Topic,
        Some('p') => Piece::Partition,
        Some('o') => Piece::Offset,
        Some('T' | 'd') => Piece::Timestamp,
        Some('e') => Piece::LeaderEpoch,
        Some('h') => Piece::Headers,
        Some('H') => Piece::HeaderCount,
        other => {
            let found = String::from_iter(other);
            return Err(format!("unknown field %{found}: write %s, %S, %k, %K, %t, %p, %o, %T, %e, %h, %H or %%"));
        }
    };
    let Some(inside) = rest.strip_prefix('{') else { return Ok(field) };
    let (modifier, after) = inside.split_once('}').unwrap_or_default();
    *rest = after;
    match (field, modifier) {
        (Piece::Shown(part), "hex") => Ok(Piece::Hex(part)),
        (Piece::Shown(part), "base64") => Ok(Piece::Base64(part)),
        _ => Err("only {hex} or {base64} can follow a key or a value: write %{ for a brace after a field".to_owned()),
    }
}

fn take_escape(rest: &mut &str) -> Result<Piece, String> {
    let byte = match take_symbol(rest) {
        Some('n') => Some(b'\n'),
        Some('r') => Some(b'\r'),
        Some('t') => Some(b'\t'),
        Some('\\') => Some(b'\\'),
        Some('x') => {
            let mut digit = || take_symbol(rest)?.to_digit(16);
            digit().zip(digit()).map(|(high, low)| (16 * high + low) as u8)
        }
        _ => None,
    };
    byte.map(Piece::Byte).ok_or_else(|| r"unknown escape: write \n, \r, \t, \\ or \xNN".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema_registry::RecordDecoder;
    use client::{
        Bytes, ConsumerRecord, LeaderEpoch, Offset, PartitionIndex, RecordHeader, TimestampType, TopicId, WallMillis,
    };

    fn printed(template: &str) -> Vec<u8> {
        let record = ConsumerRecord {
            topic: "orders".into(),
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(2),
            offset: Offset(7),
            leader_epoch: LeaderEpoch(3),
            timestamp: WallMillis(99),
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: Some(Bytes::from_static(b"%k\xff")),
            headers: vec![
                RecordHeader { key: "a".into(), value: Some("1".into()) },
                RecordHeader { key: "b".into(), value: None },
            ],
        };
        let mut out = Vec::new();
        let decoded = RecordDecoder::new(None, None).decode(&record);
        RecordTemplate::parse(template).unwrap().write(&decoded, &mut out).unwrap();
        out
    }

    #[test]
    fn template_prints_each_field_and_escape() {
        assert_eq!(printed(r"%t[%p]@%o %T=%d %e %H:%h\n"), b"orders[2]@7 99=99 3 2:a=1,b=NULL\n");
        assert_eq!(printed(r"%k/%K\t%s/%S\x00\\%%"), b"/-1\t%k\xff/3\0\\%");
        assert_eq!(printed("{é %v{hex} %v{base64}%{%}}"), "{é 256bff JWv/{}}".as_bytes());
    }

    #[test]
    fn template_is_refused_when_it_would_print_something_else_than_in_kcat_or_rpk() {
        for template in ["%R", "%", r"\q", r"\x4", "%d{go[2006]}", "%h{%k=%v}", "%v{hex", "json"] {
            assert!(RecordTemplate::parse(template).unwrap_err().contains("write"), "{template}");
        }
    }
}
