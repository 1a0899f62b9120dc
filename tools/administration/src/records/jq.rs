//! Pure. Reads a filter or a column in jq's language, and refuses what [`Expression`] cannot evaluate in bounded time
//! and memory: definitions, loops, variables, arithmetic, and new arrays and objects.
//!
//! The parser is that of jaq. Its interpreter and its standard library are not used, so nothing can read a file or the
//! environment. An error is a clause that says what to write instead.

use super::{expression::Expression, string_pattern::StringPattern};
use jaq_core::{
    load::{
        Lexer, Parser,
        lex::{Expect, StrPart, Tok, Token},
        parse::{BinaryOp, Term},
        span,
    },
    ops::{Cmp, Math},
    path::{Opt, Part},
};

/// The lexer recurses for each bracket, and the parser at most for each token. These limits protect the stack.
const BRACKETS_MAX: usize = 32;
const TOKENS_MAX: usize = 100;
const RECORD_FIELDS: [&str; 7] = ["key", "value", "headers", "topic", "partition", "offset", "timestamp"];
const EXAMPLE: &str = r#"write a field such as `.value.status`, or a condition such as `.value.status == "FAILED"`"#;
/// The fields of a record that are numbers, and what to write instead of a string that is compared with one.
const NUMBER_FIELDS: [(&str, &str); 3] = [
    ("partition", "write `.partition == 0`"),
    ("offset", "write `.offset >= 100`"),
    ("timestamp", "write milliseconds since 1970, or start at a time with --from-time, or with From in the console"),
];
/// The name of each function, and a call of it.
const FUNCTIONS: [(&str, &str); 10] = [
    ("contains", r#".value.note | contains("late")"#),
    ("startswith", r#".key | startswith("eu-")"#),
    ("endswith", r#".key | endswith("-7")"#),
    ("test", r#".key | test("^a-[0-9]+$"; "i")"#),
    ("has", r#".value | has("error")"#),
    ("length", ".value.items | length"),
    ("any", ".value.items | any(.count > 1)"),
    ("all", ".value.items | all(.count > 1)"),
    ("not", ".value.paid | not"),
    ("select", "select(.value.paid)"),
];

/// An expression whose input is a record.
#[derive(Clone, Debug)]
pub(super) struct Program {
    pub(super) expression: Expression,
    /// The fields of the record that it reads.
    pub(super) record_fields: Vec<String>,
}

pub(super) fn compile(code: &str) -> Result<Program, String> {
    let tokens = lex(code)?;
    let term = Parser::new(&tokens).parse(|parser| parser.term()).map_err(|errors| {
        let found = errors.first().and_then(|(_, found)| *found);
        unexpected(found.map_or("", |token| token.0))
    })?;

    let mut compiler = Compiler::default();
    let expression = compiler.term(&term, true)?;
    Ok(Program { expression, record_fields: compiler.record_fields })
}

/// Compiles a filter. Unlike jq's, its values are not printed, so it refuses to pick fields of what it has selected.
pub(super) fn compile_condition(code: &str) -> Result<Program, String> {
    let program = compile(code)?;
    if program.expression.projects_selection() {
        let advice = "end it with the `select` or a comparison, and pick fields with jq, or as columns in the console";
        return Err(format!("a filter selects whole records: {advice}"));
    }
    Ok(program)
}

/// Splits a list at the commas that are outside brackets and strings.
pub(super) fn split_list(code: &str) -> Result<Vec<&str>, String> {
    let mut items = Vec::new();
    let mut start = 0;
    for token in lex(code)? {
        if token.0 == "," {
            let comma = span(code, token.0);
            items.push(code[start..comma.start].trim());
            start = comma.end;
        }
    }
    items.push(code[start..].trim());
    items.retain(|item| !item.is_empty());
    Ok(items)
}

fn lex(code: &str) -> Result<Vec<Token<&str>>, String> {
    if code.matches(['(', '[', '{']).count() > BRACKETS_MAX {
        return Err(format!("it is too long: write at most {BRACKETS_MAX} pairs of brackets"));
    }

    let tokens = Lexer::new(code).lex().map_err(|errors| match errors.first() {
        Some((Expect::Escape, _)) => r"write `\\` for a backslash in a string".to_owned(),
        Some((expected @ Expect::Delim(_), "")) => format!("write the {}", expected.as_str()),
        other => unexpected(other.map_or("", |(_, rest)| *rest)),
    })?;
    if tokens.iter().map(token_count).sum::<usize>() > TOKENS_MAX {
        return Err(format!("it is too long: write at most {TOKENS_MAX} words and symbols"));
    }
    Ok(tokens)
}

fn token_count(token: &Token<&str>) -> usize {
    let mut count = 1;
    if let Tok::Block(inner) = &token.1 {
        count += inner.iter().map(token_count).sum::<usize>();
    }
    if let Tok::Str(parts) = &token.1 {
        for part in parts {
            if let StrPart::Term(inner) = part {
                count += token_count(inner);
            }
        }
    }
    count
}

/// Describes a syntax error at the start of `rest`.
fn unexpected(rest: &str) -> String {
    match rest.split_whitespace().next() {
        None => format!("it ends too early: {EXAMPLE}"),
        Some(word) if word.starts_with("&&") => "write `and` instead of `&&`".to_owned(),
        Some(word) if word.starts_with("||") => "write `or` instead of `||`".to_owned(),
        Some(word) if word.starts_with('\'') => "write a string in double quotes".to_owned(),
        Some(word) if word.starts_with(|symbol: char| !symbol.is_ascii()) => {
            format!(r#"unexpected '{word}': write it in straight double quotes, as in `.value."größe" == "groß"`"#)
        }
        Some(word) => format!("unexpected '{word}': {EXAMPLE}"),
    }
}

/// In its methods, `on_record` says whether the input of a term is the whole record.
#[derive(Default)]
struct Compiler {
    record_fields: Vec<String>,
}

impl Compiler {
    fn term(&mut self, term: &Term<&str>, on_record: bool) -> Result<Expression, String> {
        if let Some(number) = number(term) {
            return Ok(Expression::Json(number));
        }
        if let Some(text) = string(term) {
            return Ok(Expression::Text(text));
        }
        match term {
            Term::Id if on_record => Err(EXAMPLE.to_owned()),
            Term::Id => Ok(Expression::Input),
            Term::Path(base, path) => {
                let mut expression = match **base {
                    Term::Id => Expression::Input,
                    _ => self.term(base, on_record)?,
                };
                for (part, question_mark) in &path.0 {
                    let mut step = step(part)?;
                    if on_record && expression.yields_input() {
                        self.read_record(&step)?;
                    }
                    // `[]` of a scalar yields nothing anyway.
                    if matches!(question_mark, Opt::Optional) && !step.yields_several() {
                        step = Expression::Optional(Box::new(step));
                    }
                    expression = pipe(expression, step);
                }
                Ok(expression)
            }
            Term::TryCatch(..) => Err("leave out `try`, and write `?` only after a field: no test fails".to_owned()),
            Term::BinOp(left, operator, right) => self.operation(left, operator, right, on_record),
            Term::Call(name, arguments) => self.call(name, arguments, on_record),
            Term::Arr(_) | Term::Obj(_) => {
                Err("arrays and objects cannot be written: compare their fields, or their `length`".to_owned())
            }
            _ => Err(format!("only jq's paths, comparisons and tests are supported: {EXAMPLE}")),
        }
    }

    /// Checks the first step of a path into the record. One that a record lacks would silently select nothing.
    fn read_record(&mut self, step: &Expression) -> Result<(), String> {
        let Expression::Field(name) = step else { return Err(EXAMPLE.to_owned()) };
        if !RECORD_FIELDS.contains(&name.as_str()) {
            let name = name.escape_debug();
            let fields = RECORD_FIELDS.join(", ");
            return Err(format!("write `.value.{name}` instead of `.{name}`: a record has the fields {fields}"));
        }
        self.record_fields.push(name.clone());
        Ok(())
    }

    fn operation(
        &mut self,
        left: &Term<&str>,
        operator: &BinaryOp<&str>,
        right: &Term<&str>,
        on_record: bool,
    ) -> Result<Expression, String> {
        match operator {
            BinaryOp::Pipe(None) => self.chain(left, right, on_record),
            BinaryOp::And => joined(Expression::And, self.boxed(left, on_record)?, self.boxed(right, on_record)?),
            BinaryOp::Or => joined(Expression::Or, self.boxed(left, on_record)?, self.boxed(right, on_record)?),
            BinaryOp::Alt => Ok(Expression::Alternative(self.boxed(left, on_record)?, self.boxed(right, on_record)?)),
            BinaryOp::Cmp(operator) => {
                let first = self.boxed(left, on_record)?;
                // A word on this side is more likely a string without its quotes than a function.
                let second =
                    self.boxed(right, on_record).map_err(|error| leading_word(right).map_or(error, misused))?;
                if on_record {
                    check_number_field(&first, &second)?;
                    check_number_field(&second, &first)?;
                }
                comparison(first, *operator, second)
            }
            BinaryOp::Assign => Err("write `==` to compare".to_owned()),
            BinaryOp::Comma => Err("write `and` or `or` instead of a comma".to_owned()),
            BinaryOp::Math(Math::Sub) if leading_word(right).is_some() => {
                Err(r#"arithmetic is not supported: write a name with a hyphen as `.headers["trace-id"]`"#.to_owned())
            }
            BinaryOp::Math(_) => Err(unsupported("arithmetic")),
            _ => Err(format!("only jq's paths, comparisons and tests are supported: {EXAMPLE}")),
        }
    }

    fn boxed(&mut self, term: &Term<&str>, on_record: bool) -> Result<Box<Expression>, String> {
        self.term(term, on_record).map(Box::new)
    }

    /// Compiles `first | second`.
    fn chain(&mut self, first: &Term<&str>, second: &Term<&str>, on_record: bool) -> Result<Expression, String> {
        let first = self.term(first, on_record)?;
        let second = self.term(second, on_record && first.yields_input())?;
        if first.yields_booleans() && needs_more_than_boolean(second.first_step()) {
            let example = r#".value.paid and (.key | startswith("eu-"))"#;
            return Err(format!(
                "`|` takes all that precedes it, which is true or false: write parentheses as in `{example}`"
            ));
        }
        Ok(pipe(first, second))
    }

    fn call(&mut self, name: &str, arguments: &[Term<&str>], on_record: bool) -> Result<Expression, String> {
        let text = |term: &Term<&str>| string(term).ok_or_else(|| misused(name));
        let is_known = RECORD_FIELDS.contains(&name) || FUNCTIONS.iter().any(|(function, _)| *function == name);
        // A word that starts the program, and has no arguments, is more likely a field.
        let is_function = !on_record || !arguments.is_empty();
        Ok(match (name, arguments) {
            ("true" | "false" | "null", []) => Expression::Json(name.to_owned()),
            _ if is_function && !is_known => return Err(unsupported(name)),
            ("select", [condition]) => Expression::Select(self.boxed(condition, on_record)?),
            ("any" | "all", [values, condition]) => quantified(name, self.chain(values, condition, on_record)?),
            // The other functions make no sense for the record as a whole.
            _ if on_record => return Err(misused(name)),
            ("any" | "all", [condition]) => quantified(name, pipe(Expression::Each, self.term(condition, false)?)),
            ("not", []) => Expression::Not,
            ("length", []) => Expression::Length,
            ("has", [field]) => Expression::Has(text(field)?),
            ("contains", [Term::Arr(_) | Term::Obj(_)]) => {
                return Err(
                    r#"contains takes only a string: find an element as in `.value.tags[] == "late"`"#.to_owned()
                );
            }
            ("contains", [part]) => Expression::Contains(text(part)?),
            ("startswith", [part]) => Expression::StartsWith(text(part)?),
            ("endswith", [part]) => Expression::EndsWith(text(part)?),
            ("test", [pattern]) => Expression::Test(StringPattern::new(&text(pattern)?, false)?),
            ("test", [pattern, flags]) if text(flags)? == "i" => {
                Expression::Test(StringPattern::new(&text(pattern)?, true)?)
            }
            _ => return Err(misused(name)),
        })
    }
}

/// Says what to use instead of a function or another part of jq.
fn unsupported(name: &str) -> String {
    let functions = FUNCTIONS.map(|(function, _)| function).join(", ");
    let advice = match name {
        "ascii_downcase" | "ascii_upcase" => {
            r#"ignore the case as in `.value.status | test("^failed$"; "i")`"#.to_owned()
        }
        "fromjson" => "leave it out for a key or a value, which is parsed already".to_owned(),
        _ => format!("use paths, comparisons, and, or, {functions}"),
    };
    format!("{name} is not supported: {advice}")
}

/// Says how to call a function, or what else a word that is none may have been meant as.
fn misused(name: &str) -> String {
    if let Some((_, example)) = FUNCTIONS.iter().find(|(function, _)| *function == name) {
        return format!("write {name} as in `{example}`");
    }
    if RECORD_FIELDS.contains(&name) {
        return format!("write `.{name}` instead of `{name}`");
    }
    let functions = FUNCTIONS.map(|(function, _)| function).join(", ");
    format!("unknown word '{name}': write a field as `.value.{name}`, a string as `\"{name}\"`, or one of {functions}")
}

/// Returns the word of a term such as `id` or `id.name`.
fn leading_word<'a>(term: &Term<&'a str>) -> Option<&'a str> {
    match term {
        Term::Call(name, arguments) if arguments.is_empty() => Some(*name),
        Term::Path(base, _) => leading_word(base),
        _ => None,
    }
}

/// Returns whether jq fails if this step gets `true` or `false`. Here it would silently select nothing.
fn needs_more_than_boolean(step: &Expression) -> bool {
    matches!(
        step,
        Expression::Field(_)
            | Expression::Element(_)
            | Expression::Each
            | Expression::Length
            | Expression::Has(_)
            | Expression::Contains(_)
            | Expression::StartsWith(_)
            | Expression::EndsWith(_)
            | Expression::Test(_)
    )
}

/// Refuses to compare a number of the record with a string that is no number, such as a date: they have no order.
fn check_number_field(field: &Expression, other: &Expression) -> Result<(), String> {
    // A longer path may only pass by the number, as `select(.offset > 5).key` does.
    let Expression::Pipe(start, step) = field else { return Ok(()) };
    let (Expression::Input, Expression::Field(name)) = (&**start, step.first_step()) else { return Ok(()) };
    let is_word = matches!(other, Expression::Text(text) if text.parse::<f64>().is_err());
    match NUMBER_FIELDS.iter().find(|(number, _)| *number == name.as_str()) {
        Some((_, advice)) if is_word => Err(format!("`.{name}` is a number: {advice}")),
        _ => Ok(()),
    }
}

fn step(part: &Part<Term<&str>>) -> Result<Expression, String> {
    let step = match part {
        Part::Range(None, None) => Some(Expression::Each),
        Part::Range(..) => None,
        Part::Index(index) => match string(index) {
            Some(name) => Some(Expression::Field(name)),
            None => number(index).and_then(|digits| digits.parse().ok()).map(Expression::Element),
        },
    };
    step.ok_or_else(|| r#"write `[0]` for one element, `[]` for each, or `["name"]` for a field"#.to_owned())
}

fn number(term: &Term<&str>) -> Option<String> {
    match term {
        Term::Num(digits) => Some((*digits).to_owned()),
        Term::Neg(inner) => match **inner {
            Term::Num(digits) => Some(format!("-{digits}")),
            _ => None,
        },
        _ => None,
    }
}

/// Returns a string without interpolation.
fn string(term: &Term<&str>) -> Option<String> {
    let Term::Str(None, parts) = term else { return None };
    let mut text = String::new();
    for part in parts {
        match part {
            StrPart::Str(plain) => text.push_str(plain),
            StrPart::Char(symbol) => text.push(*symbol),
            StrPart::Term(_) => return None,
        }
    }
    Some(text)
}

fn pipe(first: Expression, second: Expression) -> Expression {
    Expression::Pipe(Box::new(first), Box::new(second))
}

fn quantified(name: &str, values: Expression) -> Expression {
    if name == "any" { Expression::Any(Box::new(values)) } else { Expression::All(Box::new(values)) }
}

/// Joins two conditions with `and` or `or`. In `.key | test("a") and .value.paid`, the second one reads the key too, and
/// not the record. jq fails there, whereas this would find null and silently select nothing.
fn joined(
    operator: fn(Box<Expression>, Box<Expression>) -> Expression,
    left: Box<Expression>,
    right: Box<Expression>,
) -> Result<Expression, String> {
    let expects_no_object = matches!(
        left.first_step(),
        Expression::Contains(_)
            | Expression::StartsWith(_)
            | Expression::EndsWith(_)
            | Expression::Test(_)
            | Expression::Length
            | Expression::Not
            | Expression::Each
    );
    let expects_record =
        matches!(right.first_step(), Expression::Field(name) if RECORD_FIELDS.contains(&name.as_str()));
    if expects_no_object && expects_record {
        let example = r#"(.key | startswith("eu-")) and .value.paid"#;
        return Err(format!("`|` applies to all that follows it: write parentheses as in `{example}`"));
    }
    Ok(operator(left, right))
}

fn comparison(left: Box<Expression>, operator: Cmp, right: Box<Expression>) -> Result<Expression, String> {
    if !right.yields_several() {
        return Ok(Expression::Compare(left, operator, right));
    }
    if left.yields_several() {
        return Err("write `[]` on only one side of a comparison, as in `.value.items[] | .paid < .total`".to_owned());
    }

    let mirrored = match operator {
        Cmp::Lt => Cmp::Gt,
        Cmp::Le => Cmp::Ge,
        Cmp::Gt => Cmp::Lt,
        Cmp::Ge => Cmp::Le,
        Cmp::Eq | Cmp::Ne => operator,
    };
    Ok(Expression::Compare(right, mirrored, left))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_refused(code: &str, advice: &str) {
        let error = compile_condition(code).unwrap_err();
        assert!(error.contains(advice) && !error.contains('\n'), "{code}: {error}");
    }

    #[test]
    fn mistake_gets_one_line_with_what_to_write() {
        for (code, advice) in [
            (r#".status == "FAILED""#, "write `.value.status` instead of `.status`"),
            ("select(.key) | .status", "write `.value.status` instead of `.status`"),
            ("value.status", "write `.value` instead of `value`"),
            (".value.status == FAILED", r#"a string as `"FAILED"`"#),
            (".value.status == 'FAILED'", "write a string in double quotes"),
            (r#".value.status = "FAILED""#, "write `==` to compare"),
            (r#""status": "FAILED""#, "unexpected ':': write a field such as"),
            ("(.key &&\n.value)", "write `and` instead of `&&`"),
            (".key || .value", "write `or` instead of `||`"),
            (".headers.trace-id", r#"`.headers["trace-id"]`"#),
            (".value.total >", "it ends too early"),
            (r#".key == "a"#, "write the closing quote"),
            (r#".key | test("\d")"#, r"write `\\` for a backslash"),
            (r#".key | test("(")"#, "unclosed group"),
            (r#"contains("a")"#, "write contains as in `.value.note | contains("),
            (r#".value.tags | contains(["late"])"#, "find an element as in"),
            (r#".key | startswith("a") and .value.paid"#, "write parentheses"),
            (r#"select(.value.items | length > 0 or .key == "a")"#, "write parentheses"),
            (".value.items | any(.count > 1) and .value.paid", "write parentheses"),
            (".value.paid | not and .offset > 5", "write parentheses"),
            (r#".key | test("a")?"#, "write `?` only after a field"),
            (".value.status == “FAILED”", "straight double quotes"),
            (".value.items == []", "their `length`"),
            (".value.items[1:]", "write `[0]` for one element"),
            (".", "write a field such as"),
        ] {
            assert_refused(code, advice);
        }
    }

    #[test]
    fn condition_that_can_never_hold_is_refused() {
        for test in [r#"contains("Ann")"#, "length > 2", "any(.count > 1)", r#"has("a")"#, ".vip", "select(.vip)"] {
            assert_refused(&format!(r#".value.status == "FAILED" and .value.customer | {test}"#), "write parentheses");
            let code = format!(r#".value.status == "FAILED" and (.value.customer | {test})"#);
            assert_eq!(compile_condition(&code).err(), None, "{code}");
        }
        assert_refused(r#".value | .paid or .note | test("a")"#, "write parentheses");

        assert_refused(r#".timestamp > "2027-01-01""#, "--from-time");
        assert_refused(r#"select("2027-01-01" < .timestamp)"#, "--from-time");
        assert_refused(r#".partition == "orders-0""#, "`.partition` is a number");
        for code in [r#".value | .timestamp > "2027-01-01""#, r#".offset == "5""#, ".offset == 5 | not"] {
            assert_eq!(compile_condition(code).err(), None, "{code}");
        }
        assert_eq!(compile_condition(r#"(select(.offset > 5) | .key) == "a""#).err(), None);
    }

    #[test]
    fn rest_of_jq_is_not_taken_for_misspelt_field() {
        for call in ["map(.sku)", r#"IN("a", "b")"#, r#"index("a")"#, r#"type == "object""#, "tostring"] {
            assert_refused(&format!(".value.items | {call}"), "is not supported: use paths, comparisons");
        }
        assert_refused(r#"IN(.key; "a")"#, "IN is not supported");
        assert_refused(r#".value.status | ascii_downcase == "failed""#, "is not supported: ignore the case as in");
        assert_refused(".value | fromjson | .paid", "is not supported: leave it out");
        for code in [".value.id % 2 == 0", ".value.total - 1 > 0", ".value.total - .value.paid > 0"] {
            assert_refused(code, "arithmetic is not supported: use paths, comparisons");
        }

        assert_refused(r#"status == "FAILED""#, "write a field as `.value.status`");
        assert_refused(".value | .status == FAILED", r#"a string as `"FAILED"`"#);
    }

    #[test]
    fn only_column_can_pick_field_after_select() {
        for code in [".value | select(.paid) | .id", "select(.value.paid).key", "select(.key) | .value.items[]"] {
            assert_refused(code, "a filter selects whole records");
            assert_eq!(compile(code).err(), None, "{code}");
        }
        for code in [".value | select(.paid)", ".value | select(.paid) | .id > 5", "select(.key) | .value.paid | not"] {
            assert_eq!(compile_condition(code).err(), None, "{code}");
        }
    }

    #[test]
    fn program_cannot_loop_grow_or_read_its_environment() {
        for code in ["def f: f; f", "reduce .value[] as $x (0; .)", "..", "$ENV", ".value as $x | $x", r#""\(.key)""#] {
            assert_refused(code, "only jq's paths, comparisons and tests are supported");
        }
        for code in ["env", "input", "halt", "range(1e18)", "repeat(.)", "recurse", "@base64"] {
            assert_refused(&format!(".value | {code}"), "is not supported");
        }
        assert_refused(r#"include "a"; .key"#, "unexpected");
        assert_refused(r#""a" * 1e12"#, "arithmetic is not supported");
        assert_refused(".key | (., .) | (., .)", "instead of a comma");
        assert_refused(".value[] == .value[]", "on only one side");
        assert_refused(r#".key | test("[a-h][a-p]{2000}")"#, "invalid regular expression");
    }

    #[test]
    fn deep_nesting_does_not_overflow_stack() {
        for opening in ["(", "[", "{a:", "\"\\(", "- ", "try ", "if ", ".key | "] {
            for depth in [BRACKETS_MAX, TOKENS_MAX - 1, 100_000] {
                assert!(compile(&opening.repeat(depth)).is_err(), "{depth} times {opening}");
            }
        }
        assert!(compile(&format!("{}.key{}", "(".repeat(BRACKETS_MAX), ")".repeat(BRACKETS_MAX))).is_ok());
    }

    #[test]
    fn example_of_each_function_compiles() {
        for (_, example) in FUNCTIONS {
            assert_eq!(compile(example).err(), None, "{example}");
        }
    }
}
