//! Decides whether two JSON texts are the same value. White space, the order of members, escapes and
//! the spelling of numbers do not count, because they change when a value passes through another program.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::MAX_DEPTH;
use super::decimal::Decimal;
use super::scanner::{Scanner, Token};

/// A longer object or array is replaced by its hash, so that it is not copied once for each level.
const INLINE_BYTES: usize = 256;

/// Whether two texts are the same JSON value. JSON that is invalid or too deep equals only the same bytes.
pub(crate) fn is_same_value(one: &[u8], other: &[u8]) -> bool {
    one == other || canonical(one).is_some_and(|one| Some(one) == canonical(other))
}

/// An array or object whose end has not been read yet.
enum Open<'a> {
    Array(Vec<u8>),
    /// The members so far, and the name of the one that is being read.
    Object(BTreeMap<Cow<'a, [u8]>, Vec<u8>>, Cow<'a, [u8]>),
}

impl<'a> Open<'a> {
    fn add(&mut self, value: Vec<u8>) {
        match self {
            Self::Array(out) => out.extend(value),
            // The last of several members with a name counts, as in `JSON.parse`.
            Self::Object(members, name) => drop(members.insert(std::mem::take(name), value)),
        }
    }

    /// Reads up to the next value inside, and returns whether there is one.
    fn advance(&mut self, scanner: &mut Scanner<'a>) -> Option<bool> {
        match self {
            Self::Array(out) => scanner.has_next(b']', out.len() == 1),
            Self::Object(members, name) => {
                let has_next = scanner.has_next(b'}', members.is_empty())?;
                if has_next {
                    *name = scanner.key()?.decoded();
                }
                Some(has_next)
            }
        }
    }

    fn end(self) -> Vec<u8> {
        match self {
            Self::Array(mut out) => {
                out.push(b']');
                out
            }
            Self::Object(members, _) => {
                let mut out = vec![b'{'];
                for (name, value) in members {
                    out.extend(marked(b'"', &name));
                    out.extend(value);
                }
                out.push(b'}');
                out
            }
        }
    }
}

/// Returns a form that no other value has, and that is no prefix of another's. It keeps a stack of its own, because
/// recursion would exhaust the thread's.
fn canonical(json: &[u8]) -> Option<Vec<u8>> {
    std::str::from_utf8(json).ok()?;
    let (mut scanner, mut open) = (Scanner::new(json), Vec::new());
    loop {
        let mut finished = match scanner.begin()? {
            Token::Object | Token::Array if open.len() == MAX_DEPTH => return None,
            Token::Object => {
                open.push(Open::Object(BTreeMap::new(), Cow::default()));
                None
            }
            Token::Array => {
                open.push(Open::Array(vec![b'[']));
                None
            }
            Token::Text(text) => Some(marked(b'"', &text.decoded())),
            Token::Number(digits) => {
                let (is_negative, exponent, digits) = Decimal::of(digits).into_parts();
                let mut out = marked(if is_negative { b'-' } else { b'+' }, &digits);
                out.extend(exponent.to_le_bytes());
                Some(out)
            }
            Token::True => Some(vec![b't']),
            Token::False => Some(vec![b'f']),
            Token::Null => Some(vec![b'n']),
        };
        loop {
            let Some(parent) = open.last_mut() else {
                return finished.filter(|_| scanner.is_at_end());
            };
            if let Some(value) = finished {
                let is_long = value.len() > INLINE_BYTES;
                parent.add(if is_long {
                    marked(b'#', blake3::hash(&value).as_bytes())
                } else {
                    value
                });
            }
            if parent.advance(&mut scanner)? {
                break;
            }
            finished = open.pop().map(Open::end);
        }
    }
}

fn marked(mark: u8, bytes: &[u8]) -> Vec<u8> {
    [&[mark], (bytes.len() as u32).to_le_bytes().as_slice(), bytes].concat()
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
