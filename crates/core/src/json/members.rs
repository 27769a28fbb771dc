//! Removes members from stored JSON.

use super::scanner::{Scanner, Token};

/// Bounds the recursion. A value below this level that a path leads into is replaced by `null` as a whole.
const MAX_DEPTH: usize = 256;

/// Returns JSON without some members, leaving the text of the others unchanged. Returns `None` if the JSON has none of
/// those members.
///
/// `names` are members of the top-level object, or of the items of a top-level array. A path selects every member whose name and those of its parents give the path when
/// they are joined by dots. It reaches all items of an array, or one by its index. A selected item becomes `null`, so
/// that a second removal changes nothing.
pub(crate) fn without_members(json: &[u8], names: &[&[u8]], paths: &[&[u8]]) -> Option<Vec<u8>> {
    let mut copy = Pruning { json, scanner: Scanner::new(json), out: Vec::new(), is_found: false };
    copy.value(names, paths, 0)?;
    (copy.is_found && copy.scanner.is_at_end()).then_some(copy.out)
}

/// What remains of the paths that lead through this name.
fn below<'p>(paths: &[&'p [u8]], name: &[u8]) -> Vec<&'p [u8]> {
    paths.iter().filter_map(|path| path.strip_prefix(name)?.strip_prefix(b".")).collect()
}

/// Copies JSON without the selected members.
struct Pruning<'a> {
    json: &'a [u8],
    scanner: Scanner<'a>,
    out: Vec<u8>,
    is_found: bool,
}

impl<'a> Pruning<'a> {
    fn offset(&self) -> usize {
        self.json.len() - self.scanner.left()
    }

    fn text_from(&self, start: usize) -> Option<&'a [u8]> {
        self.json.get(start..self.offset())
    }

    /// Copies the rest of an object that has begun.
    fn object(&mut self, names: &[&[u8]], paths: &[&[u8]], depth: usize) -> Option<()> {
        self.out.push(b'{');
        let (opened, mut is_first) = (self.out.len(), true);
        while self.scanner.has_next(b'}', std::mem::take(&mut is_first))? {
            let start = self.offset();
            let key = self.scanner.key()?.decoded();
            if names.contains(&&*key) || paths.contains(&&*key) {
                self.is_found = true;
                self.scanner.skip()?;
                continue;
            }
            if self.out.len() > opened {
                self.out.push(b',');
            }
            self.out.extend_from_slice(self.text_from(start)?.trim_ascii_start());
            self.value(&[], &below(paths, &key), depth + 1)?;
        }
        self.out.push(b'}');
        Some(())
    }

    /// Copies the rest of an array that has begun.
    fn array(&mut self, names: &[&[u8]], paths: &[&[u8]], depth: usize) -> Option<()> {
        self.out.push(b'[');
        let mut count = 0_usize;
        while self.scanner.has_next(b']', count == 0)? {
            self.out.extend((count > 0).then_some(b','));
            let index = count.to_string();
            if paths.contains(&index.as_bytes()) {
                let token = self.scanner.begin()?;
                self.blank(token)?;
            } else {
                let mut inner = [paths, &below(paths, index.as_bytes())].concat();
                inner.sort_unstable();
                inner.dedup();
                self.value(names, &inner, depth + 1)?;
            }
            count += 1;
        }
        self.out.push(b']');
        Some(())
    }

    fn value(&mut self, names: &[&[u8]], paths: &[&[u8]], depth: usize) -> Option<()> {
        let is_searched = !(names.is_empty() && paths.is_empty());
        let start = self.offset();
        match self.scanner.begin()? {
            open @ (Token::Object | Token::Array) if is_searched => match open {
                _ if depth > MAX_DEPTH => self.blank(open),
                Token::Object => self.object(names, paths, depth),
                _ => self.array(names, paths, depth),
            },
            other => {
                self.scanner.finish(other)?;
                self.out.extend_from_slice(self.text_from(start)?);
                Some(())
            }
        }
    }

    /// Writes `null` in place of a value that has begun.
    fn blank(&mut self, token: Token<'a>) -> Option<()> {
        self.is_found |= !matches!(token, Token::Null);
        self.out.extend_from_slice(b"null");
        self.scanner.finish(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(json: &str, names: &[&'static str], paths: &[&'static str]) -> Option<String> {
        let bytes =
            |texts: &[&'static str]| texts.iter().map(|one| one.as_bytes()).collect::<Vec<_>>();
        let left = without_members(json.as_bytes(), &bytes(names), &bytes(paths))?;
        assert_eq!(without_members(&left, &bytes(names), &bytes(paths)), None);
        String::from_utf8(left).ok()
    }

    #[test]
    fn members_go_and_the_rest_stays_as_it_stands() {
        let json = r#" { "a" : [1, {"b": 2}], "b": 1.50, "\u0062" : "x" , "c":{"b":0} } "#;
        assert_eq!(without(json, &["b"], &[]).unwrap(), r#"{"a" : [1, {"b": 2}],"c":{"b":0}}"#);
        assert_eq!(without(json, &["a", "b", "c"], &[]).unwrap(), "{}");
        for other in
            ["{}", r#"{"b":{"a":1}}"#, r#"[{"b":{"a":1}}]"#, "1", "{", r#"{"a"}"#, r#"{"a":1} 1"#]
        {
            assert_eq!(without(other, &["a"], &[]), None, "{other}");
        }
    }

    #[test]
    fn a_path_reaches_nested_members_and_a_name_does_not() {
        let json = r#"{"a":[{"b":1,"c":1.50},[{"b":2}],3],"a.b":4,"d":{"a":{"b":5}}}"#;
        let left = |names, paths| without(json, names, paths).unwrap();
        assert_eq!(left(&[], &["a.b"]), r#"{"a":[{"c":1.50},[{}],3],"d":{"a":{"b":5}}}"#);
        assert_eq!(left(&["a.b"], &["d.a"]), r#"{"a":[{"b":1,"c":1.50},[{"b":2}],3],"d":{}}"#);
        assert_eq!(left(&["d", "a.b"], &["a.0.c", "a.2"]), r#"{"a":[{"b":1},[{"b":2}],null]}"#);
    }

    #[test]
    fn a_name_reaches_the_items_of_a_top_level_array() {
        let json = r#"[{"a":1,"b":{"a":2}},[{"a":3}],"a"]"#;
        assert_eq!(without(json, &["a"], &[]).unwrap(), r#"[{"b":{"a":2}},[{}],"a"]"#);
    }

    #[test]
    fn deep_nesting_does_not_exhaust_the_stack() {
        let json = format!(r#"{{"a":{}{{"b":7}}{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
        assert!(!without(&json, &[], &["a.b"]).unwrap().contains('7'));
    }
}
