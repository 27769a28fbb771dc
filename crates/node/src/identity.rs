//! Searches for the events of an import.

use napi::bindgen_prelude::{AsyncTask, Uint8Array};
use napi_derive::napi;
use tetralog_core::{Identity, Known};

use crate::store::NativeStore;
use crate::work::Work;

/// An event as the file of an import names it.
#[napi(object)]
pub struct NativeIdentity {
    pub entity: String,
    /// 16 bytes.
    pub id: Uint8Array,
    /// Its scope, if events of other scopes with the same id are other events.
    pub scope: Option<String>,
    /// Its fact, if events of other facts with the same id are other events.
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
    /// Searches for events by their ids. Returns a byte for each: 0 if its entity has none with that id, 1
    /// if it is stored, 2 if it is stored but readers do not see it, 3 if another event has the id.
    #[napi(catch_unwind)]
    pub fn identify(&self, events: Vec<NativeIdentity>) -> AsyncTask<Work<Vec<u8>, Uint8Array>> {
        let store = self.engine();
        let events: Vec<Identity> = events.into_iter().map(Identity::from).collect();
        let number = |known| match known {
            Known::No => 0,
            Known::Seen => 1,
            Known::Hidden => 2,
            Known::Other => 3,
        };
        let look = move || Ok(store?.identify(&events)?.into_iter().map(number).collect());
        Work::repeatable(look, Uint8Array::from)
    }
}
