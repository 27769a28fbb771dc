//! Extracts the values at a path in stored JSON, for declared indexes.

use std::borrow::Cow;

use super::scanner::{Scanner, Token};

/// A value that is neither an object nor an array. Equal values have the same form, and so have
/// numbers that round to the same double: an index only narrows, and the filter then compares all digits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Scalar<'a> {
    Text(Cow<'a, [u8]>),
    /// The bits of a double.
    Number(u64),
    True,
    False,
    Null,
}

impl<'a> Scalar<'a> {
    fn of(value: Token<'a>) -> Option<Self> {
        Some(match value {
            Token::Text(text) => Self::Text(text.decoded()),
            Token::Number(digits) => Self::Number(number(digits)?),
            Token::True => Self::True,
            Token::False => Self::False,
            Token::Null => Self::Null,
            Token::Object | Token::Array => return None,
        })
    }
}

/// Parses a number to the bits of a double. Negative zero becomes zero, because the two are equal.
pub(super) fn number(digits: &[u8]) -> Option<u64> {
    let number: f64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some((number + 0.0).to_bits())
}

/// Calls `each` with every value that a filter on this path could match. It may also report values that cannot
/// match: those of duplicate members, and those before a syntax error.
pub(crate) fn each_value(json: &[u8], path: &[String], each: &mut impl FnMut(Scalar<'_>)) {
    let mut is_first = true;
    let _ = visit(&mut Scanner::new(json), path, &mut |value, left| {
        each(value);
        // There is usually one value, so stop early if the name does not occur again. Only check after the
        // first value, because checking after each would take quadratic time.
        let rest = json.get(json.len() - left..)?;
        (!std::mem::take(&mut is_first) || may_have(rest, path.last()?)).then_some(())
    });
}

/// Whether JSON may have a member. Searching for its name is much faster than reading all values.
fn may_have(json: &[u8], name: &str) -> bool {
    std::str::from_utf8(json).map_or(true, |text| text.contains(name) || text.contains('\\'))
}

/// Reads the next value, recursing no deeper than the path. `each` also receives the number of unread bytes,
/// and returns `None` to stop.
fn visit(
    scanner: &mut Scanner<'_>,
    path: &[String],
    each: &mut impl FnMut(Scalar<'_>, usize) -> Option<()>,
) -> Option<()> {
    let value = scanner.begin()?;
    let Some((name, rest)) = path.split_first() else {
        if let Some(scalar) = Scalar::of(value) {
            each(scalar, scanner.left())?;
        }
        return scanner.finish(value);
    };
    scanner.each_object(value, |scanner| {
        let mut is_first = true;
        while scanner.has_next(b'}', std::mem::take(&mut is_first))? {
            if *scanner.key()?.decoded() == *name.as_bytes() {
                visit(scanner, rest, each)?;
            } else {
                scanner.skip()?;
            }
        }
        Some(())
    })
}
