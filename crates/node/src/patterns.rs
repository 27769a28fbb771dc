//! Matches a name against filter patterns, without reading any event.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use napi::Result;
use napi_derive::napi;
use tetralog_core::{ReadSpec, Subject};

use crate::convert::to_js;

/// Whether a name matches any entity, fact or scope pattern in a packed query.
#[napi(catch_unwind)]
pub fn matches_name(query: &[u8], name: String) -> Result<bool> {
    let Subject::Query(filters) = ReadSpec::decode(query).map_err(|error| to_js(&error))?.subject
    else {
        return Ok(false);
    };
    let lists = filters.iter().flat_map(|filter| [&filter.entity, &filter.fact, &filter.scope]);
    Ok(lists.flatten().flatten().any(|pattern| pattern.matches(&name)))
}
