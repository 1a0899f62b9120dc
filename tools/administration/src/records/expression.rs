//! Pure. Evaluates a filter or a column on a record.
//!
//! An expression yields only constants and parts of its input, and never combines two series of values. So its time is
//! at most its own size times that of the record, and it keeps no values.
//!
//! It differs from jq where jq would stop at one odd record, or would select the wrong ones:
//!
//! - Nothing fails. A field of a value that is no object is null, and `[]` of a scalar yields nothing.
//! - Compared with a number, a string of digits is a number: that is how a Protobuf `int64`, an Avro decimal, a header
//!   and a plain key appear. Other values of different types have no order, so `null < 5` is false.
//! - Booleans, arrays and objects have no order either.
//! - The functions for strings read any value but null as its JSON.

use super::{json_node::JsonNode, string_pattern::StringPattern};
use jaq_core::ops::Cmp;
use std::{borrow::Cow, cell::OnceCell, cmp::Ordering};

/// A part of a jq program, which turns its input into any number of values.
#[derive(Clone, Debug)]
pub(super) enum Expression {
    /// `.`
    Input,
    /// A constant that is no string.
    Json(String),
    Text(String),
    Field(String),
    Element(isize),
    /// A field or an element with `?`, which yields nothing where jq would fail without it.
    Optional(Box<Self>),
    /// `[]`
    Each,
    Length,
    Not,
    Has(String),
    Contains(String),
    StartsWith(String),
    EndsWith(String),
    Test(StringPattern),
    Select(Box<Self>),
    /// Whether one of the values is true, and whether all are.
    Any(Box<Self>),
    All(Box<Self>),
    Pipe(Box<Self>, Box<Self>),
    /// Only the left side may yield several values.
    Compare(Box<Self>, Cmp, Box<Self>),
    And(Box<Self>, Box<Self>),
    Or(Box<Self>, Box<Self>),
    /// `//`: the true values of the left side, or if it has none, all of the right side.
    Alternative(Box<Self>, Box<Self>),
}

impl Expression {
    /// Calls `emit` with each value.
    pub(super) fn run<'a>(&'a self, input: JsonNode<'a>, emit: &mut dyn FnMut(JsonNode<'a>)) {
        match self {
            Self::Input => emit(input),
            Self::Json(json) => emit(JsonNode::Json(json)),
            Self::Text(text) => emit(JsonNode::Text(text.as_bytes())),
            Self::Field(name) => emit(input.field(name).unwrap_or(JsonNode::NULL)),
            Self::Element(index) => emit(input.element(*index).unwrap_or(JsonNode::NULL)),
            Self::Optional(step) => {
                let fits = if matches!(**step, Self::Field(_)) { input.is_object() } else { input.is_array() };
                if fits || input.is_null() {
                    step.run(input, emit);
                }
            }
            Self::Each => input.children().for_each(emit),
            Self::Length => emit(length(input)),
            Self::Not => emit(JsonNode::boolean(!input.is_true())),
            Self::Has(name) => emit(JsonNode::boolean(input.field(name).is_some())),
            Self::Contains(part) => emit(test_text(input, |text| text.contains(part.as_str()))),
            Self::StartsWith(part) => emit(test_text(input, |text| text.starts_with(part.as_str()))),
            Self::EndsWith(part) => emit(test_text(input, |text| text.ends_with(part.as_str()))),
            Self::Test(pattern) => emit(test_text(input, |text| pattern.is_match(text))),
            Self::Select(condition) => {
                if condition.truths(input).has_true {
                    emit(input);
                }
            }
            Self::Any(values) => emit(JsonNode::boolean(values.truths(input).has_true)),
            Self::All(values) => emit(JsonNode::boolean(!values.truths(input).has_false)),
            Self::Pipe(first, second) => first.run(input, &mut |value| second.run(value, &mut *emit)),
            Self::Compare(left, operator, right) => right.run(input, &mut |value| {
                let other = Operand::new(value);
                left.run(input, &mut |value| emit(JsonNode::boolean(Operand::new(value).holds(*operator, &other))));
            }),
            Self::And(left, right) => {
                let first = left.truths(input);
                let second = if first.has_true { right.truths(input) } else { Truths::default() };
                Truths { has_true: second.has_true, has_false: first.has_false || second.has_false }.emit(emit);
            }
            Self::Or(left, right) => {
                let first = left.truths(input);
                let second = if first.has_false { right.truths(input) } else { Truths::default() };
                Truths { has_true: first.has_true || second.has_true, has_false: second.has_false }.emit(emit);
            }
            Self::Alternative(left, right) => {
                let mut has_true = false;
                left.run(input, &mut |value| {
                    if value.is_true() {
                        has_true = true;
                        emit(value);
                    }
                });
                if !has_true {
                    right.run(input, emit);
                }
            }
        }
    }

    fn truths<'a>(&'a self, input: JsonNode<'a>) -> Truths {
        let mut truths = Truths::default();
        self.run(input, &mut |value| {
            truths.has_true |= value.is_true();
            truths.has_false |= !value.is_true();
        });
        truths
    }

    /// Returns whether one input can yield more than one value.
    pub(super) fn yields_several(&self) -> bool {
        match self {
            Self::Each => true,
            Self::Pipe(left, right)
            | Self::Compare(left, _, right)
            | Self::And(left, right)
            | Self::Or(left, right)
            | Self::Alternative(left, right) => left.yields_several() || right.yields_several(),
            _ => false,
        }
    }

    /// Returns whether the only value that it can yield is its input.
    pub(super) fn yields_input(&self) -> bool {
        match self {
            Self::Input | Self::Select(_) => true,
            Self::Pipe(left, right) | Self::Alternative(left, right) => left.yields_input() && right.yields_input(),
            _ => false,
        }
    }

    /// Returns the first thing that it does with its input.
    pub(super) fn first_step(&self) -> &Self {
        match self {
            Self::Pipe(left, right) if matches!(**left, Self::Input) => right.first_step(),
            Self::Pipe(left, _)
            | Self::Compare(left, ..)
            | Self::And(left, _)
            | Self::Or(left, _)
            | Self::Alternative(left, _) => left.first_step(),
            Self::Optional(inner) | Self::Select(inner) | Self::Any(inner) | Self::All(inner) => inner.first_step(),
            _ => self,
        }
    }

    /// Returns whether it yields only `true` and `false`.
    pub(super) fn yields_booleans(&self) -> bool {
        match self {
            Self::Pipe(_, right) => right.yields_booleans(),
            Self::Compare(..) | Self::And(..) | Self::Or(..) | Self::Not | Self::Any(_) | Self::All(_) => true,
            Self::Has(_) | Self::Contains(_) | Self::StartsWith(_) | Self::EndsWith(_) | Self::Test(_) => true,
            _ => false,
        }
    }

    /// Returns whether it ends by taking a part of what a `select` has let through, as `select(.paid) | .id` does.
    pub(super) fn projects_selection(&self) -> bool {
        let mut steps = Vec::new();
        self.collect_steps(&mut steps);

        let is_select = |step: &&Self| matches!(step, Self::Select(_));
        steps.iter().any(is_select) && !steps.last().is_some_and(is_select) && !self.yields_booleans()
    }

    /// Appends the steps of a pipeline in their order, except `.`.
    fn collect_steps<'a>(&'a self, steps: &mut Vec<&'a Self>) {
        match self {
            Self::Input => {}
            Self::Pipe(left, right) => {
                left.collect_steps(steps);
                right.collect_steps(steps);
            }
            _ => steps.push(self),
        }
    }
}

/// Whether a series of values has a true one, and a false one. Their number and order decide nothing.
#[derive(Clone, Copy, Default)]
struct Truths {
    has_true: bool,
    has_false: bool,
}

impl Truths {
    fn emit<'a>(self, emit: &mut dyn FnMut(JsonNode<'a>)) {
        if self.has_true {
            emit(JsonNode::boolean(true));
        }
        if self.has_false {
            emit(JsonNode::boolean(false));
        }
    }
}

/// As in jq, the length of a number is its absolute value.
fn length(value: JsonNode<'_>) -> JsonNode<'_> {
    match value {
        JsonNode::Integer(number) => JsonNode::Integer(number.saturating_abs()),
        JsonNode::Json(json) if value.is_number() => JsonNode::Json(json.trim_start_matches('-')),
        _ if value.is_string() => JsonNode::Integer(value.text().chars().count() as i64),
        _ => JsonNode::Integer(value.children().count() as i64),
    }
}

fn test_text<'a>(value: JsonNode<'_>, test: impl FnOnce(&str) -> bool) -> JsonNode<'a> {
    JsonNode::boolean(!value.is_null() && test(&value.text()))
}

/// One side of a comparison, decoded once.
struct Operand<'a> {
    value: JsonNode<'a>,
    text: Cow<'a, str>,
    /// An id can have more digits than a float keeps.
    integer: Option<i128>,
    float: Option<f64>,
    digest: OnceCell<u64>,
}

impl<'a> Operand<'a> {
    fn new(value: JsonNode<'a>) -> Self {
        let text = value.text();
        let integer = text.parse::<i128>().ok();
        let float = text.parse::<f64>().ok().filter(|number| number.is_finite());
        Self { value, text, integer, float, digest: OnceCell::new() }
    }

    fn is_container(&self) -> bool {
        self.value.is_array() || self.value.is_object()
    }

    fn digest(&self) -> u64 {
        *self.digest.get_or_init(|| self.value.digest())
    }

    fn holds(&self, operator: Cmp, other: &Operand<'_>) -> bool {
        match self.order(other) {
            Some(order) => operator.run(&order, &Ordering::Equal),
            None => operator == Cmp::Ne,
        }
    }

    fn order(&self, other: &Operand<'_>) -> Option<Ordering> {
        if self.is_container() && other.is_container() {
            return (self.digest() == other.digest()).then_some(Ordering::Equal);
        }
        if self.value.is_number() || other.value.is_number() {
            return match (self.integer, other.integer) {
                (Some(left), Some(right)) => Some(left.cmp(&right)),
                _ => self.float?.partial_cmp(&other.float?),
            };
        }

        let order = self.text.as_bytes().cmp(other.text.as_bytes());
        match (self.value.is_string(), other.value.is_string()) {
            (true, true) => Some(order),
            (false, false) if order.is_eq() => Some(order),
            _ => None,
        }
    }
}
