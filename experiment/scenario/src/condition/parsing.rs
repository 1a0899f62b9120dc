//! Pure. Reads a condition from its text.

use super::{
    Condition, GroupPhase, Host, Measure, Operand, Term, Test, Value,
    measure::split_call,
    value::{Operator, ValueKind},
};
use protocol::api;
use std::str::FromStr;

/// Splits a text at the first `separator` outside parentheses, in which a name may have any words.
fn split_outside_calls<'a>(text: &'a str, separator: &str) -> Option<(&'a str, &'a str)> {
    let is_outside = |at: &usize| text[..*at].matches('(').count() <= text[..*at].matches(')').count();
    let at = text.match_indices(separator).map(|(at, _)| at).find(is_outside)?;
    Some((text[..at].trim(), text[at + separator.len()..].trim()))
}

impl FromStr for Condition {
    type Err = String;

    /// Parses a condition. The error has the nearest valid word, or examples of the syntax.
    fn from_str(text: &str) -> Result<Self, String> {
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        if [" or ", "||"].iter().any(|word| split_outside_calls(&text, word).is_some()) {
            return Err("a condition has no 'or': write one 'never' for each case, or check it with a 'command'".into());
        }
        if split_outside_calls(&text, "&&").is_some() {
            return Err("write 'and' in the place of '&&'".into());
        }

        let mut terms = Vec::new();
        let mut rest = text.as_str();
        while let Some((first, others)) = split_outside_calls(rest, " and ") {
            terms.push(parse_term(first)?);
            rest = others;
        }
        terms.push(parse_term(rest)?);
        Ok(Self { terms })
    }
}

fn parse_term(text: &str) -> Result<Term, String> {
    let number = |number: &str| number.parse().map_err(|_| format!("'{number}' is not a number, in '{text}'"));
    if let Some(measure) = text.strip_suffix("changes") {
        return Ok(Term { measure: Measure::parse(measure.trim())?, test: Test::Changes });
    }
    if let Some((measure, growth)) = split_outside_calls(text, " grows by ") {
        return Ok(Term { measure: Measure::parse(measure)?, test: Test::GrowsBy(number(growth)?) });
    }
    if let Some((call, record)) = split_outside_calls(text, " has ") {
        return parse_record_term(call, record).map(|mut condition| condition.terms.remove(0));
    }

    for operator in Operator::ALL {
        let Some((left, right)) = split_outside_calls(text, operator.symbol()) else { continue };
        let measure = Measure::parse(left)?;
        let is_id = measure.kind() == Some(ValueKind::Node) || matches!(operator, Operator::Contains | Operator::Lacks);
        let operand = parse_operand(right, is_id || matches!(measure, Measure::Struck(_))).map_err(|error| {
            match measure.kind().filter(|_| !right.contains(['(', ' '])) {
                Some(kind) => format!("'{right}' does not fit {measure}, which is {}", kind.advice()),
                None => error,
            }
        })?;
        return Ok(Term { measure, test: Test::Compare(operator, operand) });
    }
    if split_outside_calls(text, "=").is_some() {
        return Err(format!("'{text}' is not a condition: write == in the place of ="));
    }
    match Measure::parse(text).ok().and_then(|measure| measure.kind()) {
        Some(kind) => Err(format!("'{text}' is not a condition, but {}", kind.advice())),
        None => Err(format!(
            "'{text}' is not a condition: write it as 'high_watermark(orders-0) >= 400', 'isr(orders-0) == [1, 2]' or \
             'leader(orders-0) changes'"
        )),
    }
}

/// Parses the right side of a comparison. With `is_id`, a number is that of a node.
fn parse_operand(text: &str, is_id: bool) -> Result<Operand, String> {
    let named_id = ["broker ", "controller ", "node "].iter().find_map(|role| text.strip_prefix(role)?.parse().ok());
    let phase = GroupPhase::ALL.into_iter().find(|phase| phase.name().eq_ignore_ascii_case(text));
    let constant = if let Some(list) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        let ids = list.split(',').map(str::trim).filter(|id| !id.is_empty()).map(str::parse);
        let ids: Result<Vec<i32>, _> = ids.collect();
        Value::of_nodes(ids.map_err(|_| format!("{text} is not a list of nodes: write it as [1, 2]"))?)
    } else if let Some(id) = named_id.or_else(|| text.parse().ok().filter(|_| is_id)) {
        Value::Host(Host::Node(id))
    } else if let Ok(number) = text.parse() {
        Value::Number(number)
    } else if let Ok(flag) = text.parse() {
        Value::Flag(flag)
    } else if let Some(phase) = phase {
        Value::Phase(phase)
    } else if text == "none" {
        Value::None
    } else if split_outside_calls(text, " + ").or(split_outside_calls(text, " - ")).is_some() {
        return Err("a condition has no arithmetic: check it with a 'command'".into());
    } else {
        return Measure::parse(text).map(Operand::Measured);
    };
    Ok(Operand::Constant(constant))
}

/// Parses `requests(Produce) has 7` or `requests(Webhook) has 7, 2 times`, from the parts around `has`.
fn parse_record_term(call: &str, rest: &str) -> Result<Condition, String> {
    const ONLY_MESSAGES: &str =
        "only requests(Produce) and responses of fetches carry records: write one, or 'contains' for a set";
    let (name, argument) = split_call(call).ok_or(ONLY_MESSAGES)?;
    let invalid = |_| format!("'{rest}' is not the number of a record: write '{call} has 7'");
    if let Some((record, count)) = rest.strip_suffix(" times").and_then(|both| both.split_once(' ')) {
        let record = record.trim_end_matches(',').parse().map_err(invalid)?;
        let measure = Measure::parse_calls(name, argument, Some(record))
            .ok_or("only calls outside Kafka are counted for one record: remove the number of times")?;
        return Ok(measure.at_least(count.parse().map_err(invalid)?));
    }

    let record = rest.parse().map_err(invalid)?;
    if let Some(measure) = Measure::parse_calls(name, argument, Some(record)) {
        return Ok(measure.at_least(1));
    }
    let api = match (name, argument) {
        ("requests", "Produce") => api::PRODUCE,
        ("responses", "Fetch") => api::FETCH,
        ("responses", "ShareFetch") => api::SHARE_FETCH,
        _ => return Err(ONLY_MESSAGES.into()),
    };
    Ok(Measure::Carrying { api, record }.at_least(1))
}
