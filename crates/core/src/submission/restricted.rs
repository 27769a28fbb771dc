//! Enforces a token's restriction on an append. The server embeds the restriction in the append, so
//! that every node reaches the same verdict.

use super::{Append, KeySpace};
use crate::derived_id::is_derived;
use crate::error::{Error, Result};
use crate::filter::Restriction;

/// Rejects an append that names anything outside a packed restriction, and narrows its conditions
/// to it.
pub(super) fn enforce(packed: &[u8], append: &mut Append<'_>) -> Result<()> {
    let within = &Restriction::unpack(packed)?;
    let refuse = |what: String| Err(Error::Forbidden { what });
    for (index, event) in append.events.iter().enumerate() {
        if !within.has_entity(event.entity) {
            return refuse(format!("the entity of events[{index}]"));
        }
        if !within.has_scope(event.scope) {
            return refuse(format!("the scope of events[{index}]"));
        }
        // Such an id could collide with another caller's idempotency key.
        if !append.once && event.id.is_some_and(|id| is_derived(&id)) {
            return refuse(format!("the id of events[{index}], a UUID of version 8,"));
        }
    }
    if !append.expected_by_entity.iter().all(|(entity, _)| within.has_entity(entity)) {
        return refuse("an entity with an expected version".to_owned());
    }
    // The verdict on such a guard would reveal how often other tenants delete.
    if let Some(guard) = &append.guard {
        append.is_refused |= guard.deletion_epoch.or(guard.expiries).is_some();
    }
    for condition in &mut append.unless {
        within.narrow(&mut condition.filters);
    }
    // Callers with different restrictions may use the same idempotency key, so derive separate
    // ids.
    if let Some(first) = append.events.first().and_then(|event| event.id).filter(|_| append.once) {
        let keys = KeySpace::new(within, packed);
        for (event, id) in append.events.iter_mut().zip(keys.new_ids(&first)) {
            event.id = Some(id);
        }
        append.other_first_ids = keys.other_first_ids(&first);
    }
    Ok(())
}
