//! Globs: `*` is any text, `?` one code point, and `\` escapes. Matching never backtracks over a star, so it takes
//! time linear in the name.

use super::Pattern;
use crate::limits::{GLOB_MAX_BYTES, GLOB_PIECE_MAX_CHARS};

/// A glob with wildcards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glob {
    source: String,
    /// What precedes the first star.
    first: Piece,
    /// What follows each star.
    rest: Vec<Piece>,
}

/// A section of a glob without stars, stored as the literal texts between its question marks.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Piece(Vec<String>);

impl Pattern {
    /// Parses a glob. The error describes what is wrong with it.
    pub fn glob(source: &str) -> Result<Self, String> {
        if source.len() > GLOB_MAX_BYTES {
            return Err(format!("has a glob of more than {GLOB_MAX_BYTES} bytes"));
        }
        let mut rest = pieces_of(source)
            .ok_or("has a glob that ends in a backslash: write two of them to match one")?;
        let first = rest.remove(0);
        let is_costly = |piece: &Piece| piece.0.len() > 1 && piece.chars() > GLOB_PIECE_MAX_CHARS;
        if rest.iter().rev().skip(1).any(is_costly) {
            return Err(format!(
                "has a glob with a '?' among more than {GLOB_PIECE_MAX_CHARS} characters between two stars"
            ));
        }
        Ok(match (first.0.as_slice(), rest.as_slice()) {
            ([text], []) => Self::Exact(text.clone()),
            ([text], [last]) if last.chars() == 0 => Self::Prefix(text.clone()),
            _ => Self::Glob(Box::new(Glob { source: source.to_owned(), first, rest })),
        })
    }
}

/// Splits a glob at its stars, treating consecutive stars as one. Returns `None` if the glob ends in an incomplete
/// escape.
fn pieces_of(source: &str) -> Option<Vec<Piece>> {
    let (mut pieces, mut texts, mut text) = (Vec::new(), Vec::new(), String::new());
    let mut chars = source.chars().peekable();
    loop {
        match chars.next() {
            Some('\\') => text.push(chars.next()?),
            Some('?') => texts.push(std::mem::take(&mut text)),
            Some('*') if chars.peek() == Some(&'*') => {}
            end @ (Some('*') | None) => {
                texts.push(std::mem::take(&mut text));
                pieces.push(Piece(std::mem::take(&mut texts)));
                if end.is_none() {
                    return Some(pieces);
                }
            }
            Some(other) => text.push(other),
        }
    }
}

impl Glob {
    pub(crate) fn source(&self) -> &str {
        &self.source
    }

    /// The text before the first wildcard.
    pub(super) fn prefix(&self) -> &str {
        self.first.0.first().map_or("", String::as_str)
    }

    /// Whether it matches every name that is not empty.
    pub(super) fn matches_all(&self) -> bool {
        let pieces = || std::iter::once(&self.first).chain(&self.rest);
        let has_text = pieces().flat_map(|piece| &piece.0).any(|text| !text.is_empty());
        !self.rest.is_empty() && !has_text && pieces().map(Piece::chars).sum::<usize>() <= 1
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        let Some(after) = self.first.strip(name) else { return false };
        let Some((last, middle)) = self.rest.split_last() else { return after.is_empty() };
        // The leftmost match of a piece leaves the most room for the next ones.
        middle
            .iter()
            .try_fold(after, |left, piece| piece.skip_past(left))
            .is_some_and(|left| last.ends(left))
    }
}

impl Piece {
    /// Number of code points that it matches.
    fn chars(&self) -> usize {
        self.0.iter().map(|text| text.chars().count() + 1).sum::<usize>() - 1
    }

    /// If the name begins with a match, returns the text after that match.
    fn strip<'a>(&self, name: &'a str) -> Option<&'a str> {
        let (first, others) = self.0.split_first()?;
        others.iter().try_fold(name.strip_prefix(first.as_str())?, |left, text| {
            left.strip_prefix(|_| true)?.strip_prefix(text.as_str())
        })
    }

    /// Finds the leftmost match in the name, and returns the text after it.
    fn skip_past<'a>(&self, name: &'a str) -> Option<&'a str> {
        match self.0.as_slice() {
            [text] => name.split_once(text.as_str()).map(|(_, after)| after),
            _ => name.char_indices().find_map(|(at, _)| self.strip(name.get(at..)?)),
        }
    }

    /// Whether a name ends with a match.
    fn ends(&self, name: &str) -> bool {
        let before = self.0.split_last().and_then(|(last, others)| {
            others.iter().try_rfold(name.strip_suffix(last.as_str())?, |left, text| {
                left.strip_suffix(|_| true)?.strip_suffix(text.as_str())
            })
        });
        before.is_some()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn by_backtracking(glob: &[char], name: &[char]) -> bool {
        match (glob, name) {
            (['*', rest @ ..], _) => (0..=name.len()).any(|at| by_backtracking(rest, &name[at..])),
            (['?', rest @ ..], [_, others @ ..]) => by_backtracking(rest, others),
            (['\\', one, rest @ ..] | [one, rest @ ..], [first, others @ ..]) => {
                one == first && by_backtracking(rest, others)
            }
            _ => glob.is_empty() && name.is_empty(),
        }
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(2000))]

        #[test]
        fn a_glob_matches_what_backtracking_does(
            glob in r"(a|🙂|\*|\*|\?|\\\*|\\a){0,6}",
            name in r"(a|a|🙂|\*){0,6}",
        ) {
            let pattern = Pattern::glob(&glob).unwrap();
            let chars = |text: &str| text.chars().collect::<Vec<_>>();
            let matches = by_backtracking(&chars(&glob), &chars(&name));
            prop_assert_eq!(pattern.matches(&name), matches);
            prop_assert!(!matches || name.starts_with(pattern.prefix()));
        }
    }

    #[test]
    fn many_stars_do_not_backtrack() {
        let pattern = Pattern::glob(&format!("{}b", "*a".repeat(500))).unwrap();
        assert!(!pattern.matches(&"a".repeat(1024)));
    }
}
