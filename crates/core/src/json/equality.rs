//! Decides whether two JSON texts are the same value. White space, the order of members, escapes and
//! the spelling of numbers do not count, because they change when a value passes through another program.

use std::collections::BTreeMap;

use super::decimal::Decimal;
use super::scanner::{Scanner, Token};

/// The depth that an append may have. Deeper values are equal only if their bytes are.
const MAX_DEPTH: usize = 1000;
/// A longer object or array is replaced by its hash, so that it is not copied once for each level.
const INLINE_BYTES: usize = 256;

/// Whether two texts are the same JSON value. Invalid JSON equals only the same bytes.
pub(crate) fn is_same_value(one: &[u8], other: &[u8]) -> bool {
    one == other || canonical(one).is_some_and(|one| Some(one) == canonical(other))
}

fn canonical(json: &[u8]) -> Option<Vec<u8>> {
    std::str::from_utf8(json).ok()?;
    let (mut scanner, mut out) = (Scanner::new(json), Vec::new());
    write_value(&mut scanner, 0, &mut out)?;
    scanner.is_at_end().then_some(out)
}

/// Writes the next value in a form that no other value has, and that is no prefix of another's.
fn write_value(scanner: &mut Scanner<'_>, depth: usize, out: &mut Vec<u8>) -> Option<()> {
    let start = out.len();
    match scanner.begin()? {
        Token::Object | Token::Array if depth == MAX_DEPTH => return None,
        Token::Object => {
            // The last of several members with a name counts, as in `JSON.parse`.
            let mut members = BTreeMap::new();
            while scanner.has_next(b'}', members.is_empty())? {
                let (name, mut value) = (scanner.key()?.decoded(), Vec::new());
                write_value(scanner, depth + 1, &mut value)?;
                members.insert(name, value);
            }
            out.push(b'{');
            for (name, value) in members {
                write_bytes(b'"', &name, out);
                out.extend(value);
            }
            out.push(b'}');
        }
        Token::Array => {
            out.push(b'[');
            while scanner.has_next(b']', out.len() == start + 1)? {
                write_value(scanner, depth + 1, out)?;
            }
            out.push(b']');
        }
        Token::Text(text) => write_bytes(b'"', &text.decoded(), out),
        Token::Number(digits) => {
            let (is_negative, exponent, digits) = Decimal::of(digits).into_parts();
            write_bytes(if is_negative { b'-' } else { b'+' }, &digits, out);
            out.extend(exponent.to_le_bytes());
        }
        Token::True => out.push(b't'),
        Token::False => out.push(b'f'),
        Token::Null => out.push(b'n'),
    }
    if out.len() - start > INLINE_BYTES {
        replace_by_hash(out, start);
    }
    Some(())
}

fn write_bytes(mark: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(mark);
    out.extend((bytes.len() as u32).to_le_bytes());
    out.extend(bytes);
}

/// Not inlined, because the hasher would enlarge each frame of the recursion.
#[inline(never)]
fn replace_by_hash(out: &mut Vec<u8>, start: usize) {
    let hash = blake3::hash(out.get(start..).unwrap_or_default());
    out.truncate(start);
    write_bytes(b'#', hash.as_bytes(), out);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn same(one: &str, other: &str) -> bool {
        is_same_value(one.as_bytes(), other.as_bytes())
    }

    #[test]
    fn spelling_does_not_count() {
        assert!(same(r#"{"a":[1,"é"],"b":{}}"#, r#" { "b": {}, "\u0061": [ 1.0e0, "\u00e9" ] } "#));
        assert!(same(r#"{"a":1,"a":2}"#, r#"{"a":2}"#));
        let nested = |inner| format!("{}{inner}{}", "[".repeat(MAX_DEPTH), "]".repeat(MAX_DEPTH));
        assert!(same(&nested("1"), &nested("1.0")) && !same(&nested("1"), &nested("2")));
    }

    #[test]
    fn every_value_counts() {
        let values = [
            "[1,2]",
            "[2,1]",
            "[12]",
            "[[1],2]",
            "[[1,2]]",
            "[]",
            "{}",
            r#"{"a":null}"#,
            "null",
            "1",
            "-1",
            "10",
            r#""1""#,
            "1420000000000000001",
            "1420000000000000002",
            "{",
            "{ ",
            "1 1",
        ];
        for one in values {
            for other in values {
                assert_eq!(same(one, other), one == other, "{one} and {other}");
            }
        }
    }
}
