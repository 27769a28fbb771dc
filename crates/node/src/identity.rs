//! Looks up the events of an import, to find those that are already stored.

use napi::bindgen_prelude::Uint8Array;
use napi_derive::napi;
use tetralog_core::{Identity, IdentityMatch};

use crate::store::NativeStore;
use crate::work::{AsyncWork, Work};

/// Identifies an event in an import file.
#[napi(object)]
pub struct NativeIdentity {
    pub entity: String,
    /// 16 bytes.
    pub id: Uint8Array,
    /// If set, a stored event with the same id but another scope counts as a different event.
    pub scope: Option<String>,
    /// If set, a stored event with the same id but another fact counts as a different event.
    pub fact: Option<String>,
}

impl From<NativeIdentity> for Identity {
    fn from(event: NativeIdentity) -> Self {
        let NativeIdentity { entity, id, scope, fact } = event;
        Self { entity, id: id.first_chunk().copied().unwrap_or_default(), scope, fact }
    }
}

#[napi]
impl NativeStore {
    /// Looks up events by entity and id. Returns one byte for each: 0 if it is not stored, 1 if it is stored, 2
    /// if it is stored but hidden, and 3 if a different event has its id.
    #[napi(catch_unwind)]
    pub fn identify(&self, events: Vec<NativeIdentity>) -> AsyncWork<Vec<u8>, Uint8Array> {
        let store = self.engine();
        let events: Vec<Identity> = events.into_iter().map(Identity::from).collect();
        let number = |known| match known {
            IdentityMatch::No => 0,
            IdentityMatch::Seen => 1,
            IdentityMatch::Hidden => 2,
            IdentityMatch::Other => 3,
        };
        let look = move || Ok(store?.identify(&events)?.into_iter().map(number).collect());
        Work::repeatable(look, Uint8Array::from)
    }
}
