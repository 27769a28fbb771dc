//! Inspects stored JSON without building a value tree, because a query may have to test millions of
//! payloads.
//!
//! Validity and equality follow `JSON.parse`, so a filter agrees with what a JavaScript program
//! sees when it reads the event. `scanner` tokenises the bytes, `matching` evaluates filters,
//! `values` extracts values for declared indexes, `members` removes redacted members, `equality`
//! compares the payloads of a repeated append, and `writing` puts JSON on one line.

mod decimal;
mod equality;
mod matching;
mod members;
mod scanner;
mod text;
mod values;
mod writing;

pub(crate) use equality::is_same_value;
pub use matching::JsonMatch;
pub(crate) use members::without_members;
pub(crate) use values::{Scalar, each_value};
pub(crate) use writing::{has_line_breaks, put_hex, put_string, put_value};

/// The depth that the JSON of an append may have.
pub(crate) const MAX_DEPTH: usize = 1000;

/// Whether a content type denotes JSON. The package reads payloads of the same types as JSON.
pub(crate) fn is_json(content_type: &str) -> bool {
    if content_type == "application/json" {
        return true;
    }
    let name = content_type.split(';').next().unwrap_or_default();
    // The characters that `String.prototype.trim()` removes.
    let is_space = |char: char| char == '\u{feff}' || char != '\u{85}' && char.is_whitespace();
    let name = name.trim_matches(is_space);
    let suffix = name.len().checked_sub("+json".len()).and_then(|at| name.get(at..));
    name.eq_ignore_ascii_case("application/json")
        || suffix.is_some_and(|suffix| suffix.eq_ignore_ascii_case("+json"))
}
