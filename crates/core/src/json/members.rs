//! Removes members from stored JSON.

use super::scanner::{Scanner, Token};

/// Returns a JSON object without the named top-level members, leaving the text of the others
/// unchanged. Returns `None` if the JSON has none of those members, or is not an object.
pub(crate) fn without_members(json: &[u8], names: &[String]) -> Option<Vec<u8>> {
    let mut scanner = Scanner::new(json);
    let Token::Object = scanner.begin()? else { return None };
    let mut out = vec![b'{'];
    let (mut is_first, mut is_found) = (true, false);
    while scanner.has_next(b'}', is_first)? {
        is_first = false;
        let start = json.len() - scanner.left();
        let key = scanner.key()?.decoded();
        let value = scanner.begin()?;
        scanner.finish(value)?;
        let member = json.get(start..json.len() - scanner.left())?;
        if names.iter().any(|name| name.as_bytes() == &*key) {
            is_found = true;
            continue;
        }
        if out.len() > 1 {
            out.push(b',');
        }
        out.extend_from_slice(member.trim_ascii());
    }
    out.push(b'}');
    (is_found && scanner.is_at_end()).then_some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_go_and_the_rest_stays_as_it_stands() {
        let without = |json: &str, names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            without_members(json.as_bytes(), &names).map(|json| String::from_utf8(json).unwrap())
        };
        let json = r#" { "a" : [1, {"b": 2}], "b": 1.50, "\u0062" : "x" , "c":{"b":0} } "#;
        assert_eq!(without(json, &["b"]).unwrap(), r#"{"a" : [1, {"b": 2}],"c":{"b":0}}"#);
        assert_eq!(without(json, &["a", "b", "c"]).unwrap(), "{}");
        for other in
            ["{}", r#"{"b":{"a":1}}"#, r#"[{"a":1}]"#, "1", "{", r#"{"a"}"#, r#"{"a":1} 1"#]
        {
            assert_eq!(without(other, &["a"]), None, "{other}");
        }
    }
}
