//! Conditions on the members of stored JSON.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::{Arc, OnceLock};

use smallvec::SmallVec;

use super::decimal::Decimal;
use super::scanner::{Scanner, Token};
use super::values::{Scalar, number};
use crate::error::{Argument, Error, FilterField, Result, too_many};
use crate::limits::{FILTER_MAX_DEPTH, FILTER_MAX_ITEMS};

/// A condition on the members of stored JSON. The condition is itself written as JSON, for example
/// `{"total":3,"by":{"name":["ada","bob"]}}`.
///
/// Every member of the condition must be present. Its stored value must equal the given scalar, equal one item
/// of the given list, or match the given object recursively. A stored array matches an object if a single item
/// matches all its members. Equality is that of JavaScript's `===` after `JSON.parse`.
///
/// A member whose condition is `{}` must be absent instead. A renamed member is matched by its former name only
/// where the newer one is absent.
///
/// An *exact* number is compared in all its digits instead of as a double. It is written inside a list, as
/// `{"rawJSON":"123"}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JsonMatch(Arc<ParsedCondition>);

/// The contents of a condition. They are shared, because every read clones its filters.
#[derive(Debug, Eq)]
struct ParsedCondition {
    json: Box<str>,
    members: Members,
    /// A quoted string that must occur in any matching JSON without escapes, used to reject records quickly. It
    /// is set at the first mismatch, because the search is wasted when all candidates match, as those from an
    /// index do.
    needle: OnceLock<Option<String>>,
}

impl PartialEq for ParsedCondition {
    fn eq(&self, other: &Self) -> bool {
        self.json == other.json
    }
}

impl JsonMatch {
    /// Parses a condition. `field` is named in error messages.
    pub fn parse(json: &str, field: FilterField) -> Result<Self> {
        let mut scanner = Scanner::new(json.as_bytes());
        let parsed = match scanner.begin() {
            Some(Token::Object) => Members::parse(&mut scanner, field, 1)?,
            _ => None,
        };
        let is_whole = |members: &Members| !members.0.is_empty() && scanner.is_at_end();
        let members = parsed.filter(is_whole).ok_or_else(|| {
            Error::invalid(
                Argument::FilterField(field),
                "is not an object of members with values to match",
            )
        })?;
        Ok(Self(Arc::new(ParsedCondition { json: json.into(), members, needle: OnceLock::new() })))
    }

    /// The condition's original JSON text.
    pub(crate) fn json(&self) -> &str {
        &self.0.json
    }

    /// The values that the condition accepts at a path. `None` if it does not test that path.
    pub(crate) fn values_at(&self, path: &[String]) -> Option<impl Iterator<Item = Scalar<'_>>> {
        let (last, parents) = path.split_last()?;
        let parent = parents.iter().try_fold(&self.0.members, |members, name| {
            match members.get(name)? {
                MemberCondition::Members(below) => Some(below),
                MemberCondition::OneOf(_) | MemberCondition::Absent => None,
            }
        })?;
        let MemberCondition::OneOf(scalars) = parent.get(last)? else { return None };
        Some(scalars.iter())
    }

    /// Number of paths at which the condition tests a value.
    pub(crate) fn paths(&self) -> usize {
        self.0.members.paths()
    }

    /// The path of its first member, with a dot before each name.
    pub(crate) fn first_path(&self) -> String {
        let (mut path, mut next) = (String::new(), self.0.members.first());
        while let Some((name, wanted)) = next.take() {
            path.extend([".", &String::from_utf8_lossy(name)]);
            if let MemberCondition::Members(below) = wanted {
                next = below.first();
            }
        }
        path
    }

    /// Whether stored bytes are JSON that matches.
    pub(crate) fn matches(&self, stored: &[u8]) -> bool {
        let ParsedCondition { members, needle, .. } = &*self.0;
        let may_match = match needle.get() {
            // Searching for a string takes a tenth of the time of reading all values.
            Some(Some(needle)) => str::from_utf8(stored)
                .is_ok_and(|text| text.contains(needle) || text.contains('\\')),
            _ => stored.is_ascii() || str::from_utf8(stored).is_ok(),
        };
        let mut scanner = Scanner::new(stored);
        if may_match && members.matches_next(&mut scanner) == Some(true) && scanner.is_at_end() {
            return true;
        }
        needle.get_or_init(|| members.only_text().map(|text| ["\"", text, "\""].concat()));
        false
    }
}

/// Orders keys so that most comparisons need none of their bytes.
#[inline]
fn by_length(a: &[u8], b: &[u8]) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}

/// The conditions on the members of an object, sorted with [`by_length`].
#[derive(Debug, Clone, PartialEq, Eq)]
struct Members(Vec<(Box<[u8]>, MemberCondition)>);

/// The condition on a member.
#[derive(Debug, Clone, PartialEq, Eq)]
enum MemberCondition {
    OneOf(Scalars),
    Members(Members),
    Absent,
}

impl Members {
    fn paths(&self) -> usize {
        let paths_of = |(_, wanted): &(_, MemberCondition)| match wanted {
            MemberCondition::OneOf(_) | MemberCondition::Absent => 1,
            MemberCondition::Members(below) => below.paths(),
        };
        self.0.iter().map(paths_of).sum()
    }

    /// Reads the members of an object that has begun.
    fn parse(scanner: &mut Scanner<'_>, field: FilterField, depth: usize) -> Result<Option<Self>> {
        if depth > FILTER_MAX_DEPTH {
            let reason = format!("is nested more than {FILTER_MAX_DEPTH} levels deep");
            return Err(Error::invalid(Argument::FilterField(field), reason));
        }
        let mut members: Vec<(Box<[u8]>, MemberCondition)> = Vec::new();
        loop {
            match scanner.has_next(b'}', members.is_empty()) {
                Some(true) => {}
                Some(false) => break,
                None => return Ok(None),
            }
            let Some(key) = scanner.key() else { return Ok(None) };
            let wanted = match scanner.begin() {
                Some(Token::Object) => {
                    Self::parse(scanner, field, depth + 1)?.map(MemberCondition::of_members)
                }
                Some(Token::Array) => Scalars::parse_list(scanner).map(MemberCondition::OneOf),
                Some(scalar) => Scalars::new([(scalar, false)]).map(MemberCondition::OneOf),
                None => None,
            };
            let Some(wanted) = wanted else { return Ok(None) };
            members.push((key.decoded().into(), wanted));
        }
        let counts = members.iter().map(|(_, wanted)| wanted.len()).chain([members.len()]);
        if let Some(count) = counts.max().filter(|count| *count > FILTER_MAX_ITEMS) {
            return Err(too_many(Argument::FilterField(field), count as u32));
        }
        members.sort_by(|(a, _), (b, _)| by_length(a, b));
        let has_each_once = members.is_sorted_by(|(a, _), (b, _)| a != b);
        Ok(has_each_once.then_some(Self(members)))
    }

    /// The member with the bytewise lowest key, among those that must be present.
    fn first(&self) -> Option<&(Box<[u8]>, MemberCondition)> {
        self.0.iter().filter(|(_, wanted)| !wanted.is_absent()).min_by_key(|(key, _)| key)
    }

    fn get(&self, name: &str) -> Option<&MemberCondition> {
        self.0.iter().find(|(key, _)| **key == *name.as_bytes()).map(|(_, wanted)| wanted)
    }

    /// Finds a member that accepts only one string, which needs no escaping, and returns that string.
    fn only_text(&self) -> Option<&str> {
        self.0.iter().find_map(|(_, wanted)| match wanted {
            MemberCondition::Members(members) => members.only_text(),
            MemberCondition::OneOf(scalars) => scalars.only_text(),
            MemberCondition::Absent => None,
        })
    }

    /// Reads the next value, and says whether it matches.
    fn matches_next(&self, scanner: &mut Scanner<'_>) -> Option<bool> {
        let (value, mut found) = (scanner.begin()?, false);
        scanner.each_object(value, |scanner| {
            self.matches_object(scanner).map(|matches| found |= matches)
        })?;
        Some(found)
    }

    /// Reads the rest of an object, and says whether it matches.
    fn matches_object(&self, scanner: &mut Scanner<'_>) -> Option<bool> {
        let Self(members) = self;
        let mut matching: SmallVec<bool, 8> =
            members.iter().map(|(_, wanted)| wanted.is_absent()).collect();
        let mut is_first = true;
        while scanner.has_next(b'}', is_first)? {
            is_first = false;
            let key = scanner.key()?.decoded();
            let nth = members.binary_search_by(|(wanted, _)| by_length(wanted, &key));
            let wanted = nth.ok().and_then(|nth| members.get(nth).zip(matching.get_mut(nth)));
            if let Some(((_, wanted), matches)) = wanted {
                // If a key is repeated, its last value wins, as in `JSON.parse`.
                *matches = wanted.matches_next(scanner)?;
            } else {
                scanner.skip()?;
            }
        }
        Some(matching.iter().all(|matches| *matches))
    }
}

impl MemberCondition {
    fn of_members(members: Members) -> Self {
        if members.0.is_empty() { Self::Absent } else { Self::Members(members) }
    }

    fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }

    fn len(&self) -> usize {
        match self {
            Self::OneOf(scalars) => scalars.len(),
            Self::Members(Members(members)) => members.len(),
            Self::Absent => 0,
        }
    }

    fn matches_next(&self, scanner: &mut Scanner<'_>) -> Option<bool> {
        match self {
            Self::Members(members) => members.matches_next(scanner),
            Self::Absent => scanner.skip().map(|()| false),
            Self::OneOf(scalars) => match scanner.begin()? {
                open @ (Token::Object | Token::Array) => scanner.finish(open).map(|()| false),
                scalar => Some(scalars.contain(scalar)),
            },
        }
    }
}

/// A set of values that are neither objects nor arrays.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Scalars {
    texts: Vec<Box<[u8]>>,
    /// Each number as the bits of a double. Exact numbers also carry the digits that a stored number must have.
    numbers: Vec<(u64, Option<Decimal>)>,
    has_true: bool,
    has_false: bool,
    has_null: bool,
}

impl Scalars {
    /// Reads the items of an array that has begun.
    fn parse_list(scanner: &mut Scanner<'_>) -> Option<Self> {
        let mut items = Vec::new();
        while scanner.has_next(b']', items.is_empty())? {
            items.push(match scanner.begin()? {
                Token::Object => (Self::parse_exact_number(scanner)?, true),
                item => (item, false),
            });
        }
        Self::new(items)
    }

    /// Reads the rest of `{"rawJSON":"123"}`.
    fn parse_exact_number<'a>(scanner: &mut Scanner<'a>) -> Option<Token<'a>> {
        let is_named = scanner.has_next(b'}', true)? && *scanner.key()?.decoded() == *b"rawJSON";
        let Token::Text(text) = scanner.begin()? else { return None };
        let Cow::Borrowed(digits) = text.decoded() else { return None };
        let mut inner = Scanner::new(digits);
        let number = inner.begin().filter(|value| matches!(value, Token::Number(_)));
        number.filter(|_| {
            is_named && inner.is_at_end() && scanner.has_next(b'}', false) == Some(false)
        })
    }

    /// Builds the set. The flag on each item is true if it is an exact number.
    fn new<'a>(items: impl IntoIterator<Item = (Token<'a>, bool)>) -> Option<Self> {
        let mut scalars = Self::default();
        for (item, is_exact) in items {
            match item {
                Token::Text(text) => scalars.texts.push(text.decoded().into()),
                Token::Number(digits) => {
                    let exact = is_exact.then(|| Decimal::of(digits));
                    scalars.numbers.push((number(digits)?, exact));
                }
                Token::True => scalars.has_true = true,
                Token::False => scalars.has_false = true,
                Token::Null => scalars.has_null = true,
                Token::Object | Token::Array => return None,
            }
        }
        scalars.texts.sort_unstable();
        scalars.numbers.sort_unstable();
        Some(scalars)
    }

    fn iter(&self) -> impl Iterator<Item = Scalar<'_>> {
        let texts = self.texts.iter().map(|text| Scalar::Text(Cow::Borrowed(text)));
        texts
            .chain(self.numbers.iter().map(|(bits, _)| Scalar::Number(*bits)))
            .chain(self.has_true.then_some(Scalar::True))
            .chain(self.has_false.then_some(Scalar::False))
            .chain(self.has_null.then_some(Scalar::Null))
    }

    fn len(&self) -> usize {
        self.texts.len() + self.numbers.len()
    }

    fn only_text(&self) -> Option<&str> {
        let has_others =
            !self.numbers.is_empty() || self.has_true || self.has_false || self.has_null;
        let [text] = self.texts.as_slice() else { return None };
        let text = std::str::from_utf8(text).ok()?;
        let needs_escape = text.contains(|char| char < ' ' || char == '"' || char == '\\');
        (!has_others && !needs_escape).then_some(text)
    }

    fn has_number(&self, bits: u64, digits: &[u8]) -> bool {
        let first = self.numbers.partition_point(|(wanted, _)| *wanted < bits);
        match self.numbers.get(first) {
            Some((wanted, None)) => *wanted == bits,
            Some((wanted, Some(_))) if *wanted == bits => {
                self.numbers.binary_search(&(bits, Some(Decimal::of(digits)))).is_ok()
            }
            _ => false,
        }
    }

    fn contain(&self, value: Token<'_>) -> bool {
        match value {
            Token::Text(text) if !self.texts.is_empty() => {
                let text: Cow<'_, [u8]> = text.decoded();
                self.texts.binary_search_by(|wanted| wanted.as_ref().cmp(&text)).is_ok()
            }
            Token::Number(digits) if !self.numbers.is_empty() => {
                number(digits).is_some_and(|bits| self.has_number(bits, digits))
            }
            Token::True => self.has_true,
            Token::False => self.has_false,
            Token::Null => self.has_null,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn matches(wanted: &str, stored: &str) -> bool {
        JsonMatch::parse(wanted, FilterField::Payload).unwrap().matches(stored.as_bytes())
    }

    #[test]
    fn every_member_must_be_there_and_equal() {
        assert!(matches(r#"{"a":1,"b":["x",null]}"#, r#" {"c":[{}],"b":null,"a":1.0} "#));
        assert!(!matches(r#"{"a":1,"b":"x"}"#, r#"{"a":1}"#));
        assert!(!matches(r#"{"a":null}"#, r#"{"b":null}"#));
        assert!(!matches(r#"{"a":1}"#, r#"{"a":"1"}"#));
        assert!(!matches(r#"{"a":[]}"#, r#"{"a":[]}"#));
        assert!(!matches(r#"{"a":1}"#, r#"{"a":[1]}"#));
        assert!(matches(r#"{"a":{"b":true}}"#, r#"{"a":{"b":true,"c":0}}"#));
        assert!(!matches(r#"{"a":{"b":true}}"#, r#"{"a":true,"b":true}"#));
    }

    #[test]
    fn every_digit_of_an_exact_number_counts() {
        let wanted = r#"{"a":[{"rawJSON":"1420000000000000001"}]}"#;
        assert!(matches(wanted, r#"{"a":1420000000000000001}"#));
        assert!(matches(wanted, r#"{"a":1.4200000000000000010e18}"#));
        assert!(!matches(wanted, r#"{"a":1420000000000000002}"#));
        assert!(!matches(wanted, r#"{"a":{"rawJSON":"1420000000000000001"}}"#));
        assert!(!matches(r#"{"a":[{"rawJSON":"1"}]}"#, r#"{"a":1.000000000000000001}"#));
        assert!(matches(r#"{"a":1E0}"#, r#"{"a":1.000000000000000001}"#));
        assert!(matches(r#"{"a":[1,{"rawJSON":"1"}]}"#, r#"{"a":1.000000000000000001}"#));
        for item in [r#"{"rawJSON":"x"}"#, r#"{"rawJSON":"1 1"}"#, r#"{"raw":"1"}"#, "{}"] {
            let wanted = format!(r#"{{"a":[{item}]}}"#);
            assert!(JsonMatch::parse(&wanted, FilterField::Payload).is_err(), "{wanted}");
        }
    }

    #[test]
    fn a_mismatch_changes_no_later_result() {
        let parse = || JsonMatch::parse(r#"{"a":"x"}"#, FilterField::Payload).unwrap();
        let used = parse();
        assert!(!used.matches(b"{}"));
        assert_eq!(used, parse());
        for (stored, expected) in [
            (&br#"{"a":"x"}"#[..], true),
            (br#"{"a":"\u0078"}"#, true),
            (br#"{"b":"x"}"#, false),
            (b"{\"a\":\"x\",\"b\":\"\xc3\"}", false),
        ] {
            assert_eq!([parse().matches(stored), used.matches(stored)], [expected; 2]);
        }
    }

    #[test]
    fn one_item_of_an_array_must_match_all_members() {
        let wanted = r#"{"lines":{"sku":1,"count":2}}"#;
        assert!(matches(wanted, r#"{"lines":[{"sku":2},[[],[{"count":2,"sku":1}]],3]}"#));
        assert!(!matches(wanted, r#"{"lines":[{"sku":1,"count":1},{"sku":2,"count":2}]}"#));
        assert!(matches(r#"{"a":1}"#, r#"[0,{"a":1}]"#));
    }

    #[test]
    fn the_last_of_several_members_with_a_key_counts() {
        assert!(matches(r#"{"a":1}"#, r#"{"a":2,"a":1}"#));
        assert!(!matches(r#"{"a":1}"#, r#"{"a":1,"\u0061":2}"#));
    }

    #[test]
    fn what_is_not_json_as_a_whole_matches_nothing() {
        for stored in ["", r#"{"a":1"#, r#"{"a":1}}"#, r#"{"a":1,}"#, r#"{"a":1} //"#] {
            assert!(!matches(r#"{"a":1}"#, stored), "{stored}");
        }
        let wanted = JsonMatch::parse(r#"{"a":1}"#, FilterField::Payload).unwrap();
        assert!(wanted.matches(b"{\"a\":1,\"b\":\"\xc3\xbc\"}"));
        assert!(!wanted.matches(b"{\"a\":1,\"b\":\"\xc3\"}"));
    }

    #[test]
    fn an_empty_object_wants_the_member_absent() {
        let wanted = JsonMatch::parse(r#"{"new":{},"old":1}"#, FilterField::Payload).unwrap();
        assert!(wanted.matches(br#"{"old":1}"#));
        for stored in [r#"{"old":1,"new":null}"#, r#"{"new":{},"old":1}"#, r#"{"old":2}"#] {
            assert!(!wanted.matches(stored.as_bytes()), "{stored}");
        }
        assert!(wanted.values_at(&["new".to_owned()]).is_none());
    }

    #[test]
    fn a_condition_without_members_or_nested_too_deep_is_refused() {
        let deep = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
        assert!(JsonMatch::parse(&deep(FILTER_MAX_DEPTH), FilterField::Payload).is_ok());
        for wanted in ["{}", "[]", "3", "", r#"{"a":1,"a":1}"#, r#"{"a":[[]]}"#] {
            assert!(JsonMatch::parse(wanted, FilterField::Payload).is_err(), "{wanted}");
        }
        assert!(JsonMatch::parse(&deep(FILTER_MAX_DEPTH + 1), FilterField::Payload).is_err());
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(256))]

        #[test]
        fn no_bytes_make_it_panic(stored in "[{}\\[\\]\",:a1\\\\u -]{0,40}") {
            matches(r#"{"a":{"a":1}}"#, &stored);
            let _ = JsonMatch::parse(&stored, FilterField::Payload);
        }
    }
}
