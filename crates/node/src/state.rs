//! The state log, which stores small values by kind and name.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use napi::Env;
use napi::bindgen_prelude::Uint8Array;
use napi_derive::napi;
use tetralog_core::{Argument, Error, FencingToken, StateKind, StatePage, StateValue, Store};

use crate::convert::to_js;
use crate::store::{NativeStore, Out, WOULD_WAIT, to_u64};
use crate::work::{AsyncWork, Work, WriteTask, start_write};

/// Returned by `snapshot_now` if there is no such snapshot.
const ABSENT: i32 = -2;

/// The limits for one result of `state_get_many`.
const MAX_VALUES_AT_ONCE: usize = 4096;
const MAX_BYTES_AT_ONCE: usize = 1 << 20;

/// One page of a listing of the state log.
#[napi(object)]
pub struct NativeStatePage {
    pub names: Vec<String>,
    /// Null stands for a value that was lost to damage.
    pub values: Vec<Option<Uint8Array>>,
    /// The cursor for the next page. It is absent on the last page.
    pub next: Option<String>,
}

/// A value that must still be as it was read for a write to succeed. Only nodes check it.
#[napi(object)]
pub struct NativeFencingToken {
    pub kind: String,
    pub name: String,
    #[napi(ts_type = "Uint8Array | undefined")]
    pub value: Option<Uint8Array>,
}

fn kind_of(name: &str) -> tetralog_core::Result<StateKind> {
    StateKind::from_name(name).ok_or_else(|| Error::InvalidArgument {
        argument: Argument::ValueKind,
        reason: "is not a known kind of value".to_owned(),
    })
}

pub(crate) fn fencing_tokens_of(
    fencing_tokens: Vec<NativeFencingToken>,
) -> tetralog_core::Result<Vec<FencingToken>> {
    let convert = |NativeFencingToken { kind, name, value }| {
        Ok(FencingToken { kind: kind_of(&kind)?, name, value: value.map(|value| value.to_vec()) })
    };
    fencing_tokens.into_iter().map(convert).collect()
}

fn page(page: StatePage) -> NativeStatePage {
    let (names, values) =
        page.values.into_iter().map(|(name, value)| (name, value.map(Uint8Array::from))).unzip();
    NativeStatePage { names, values, next: page.next }
}

#[napi]
impl NativeStore {
    /// Returns a value of the state log, or null if it is not set.
    #[napi(catch_unwind)]
    pub fn state_get(
        &self,
        kind: String,
        name: String,
    ) -> AsyncWork<Option<Vec<u8>>, Option<Uint8Array>> {
        let store = self.engine();
        let get = move || store?.state().get(kind_of(&kind)?, &name);
        Work::start(get, |value| value.map(Uint8Array::from))
    }

    /// Returns the values with these names. If they are many or large, it returns only the first ones, and the
    /// caller must ask again for the rest.
    #[napi(catch_unwind)]
    pub fn state_get_many(
        &self,
        kind: String,
        names: Vec<String>,
    ) -> AsyncWork<Vec<Option<Vec<u8>>>, Vec<Option<Uint8Array>>> {
        let store = self.engine();
        let get = move || {
            let (store, kind) = (store?, kind_of(&kind)?);
            let (mut values, mut bytes) = (Vec::new(), 0);
            for name in names.iter().take(MAX_VALUES_AT_ONCE) {
                let value = store.state().get(kind, name)?;
                bytes += value.as_ref().map_or(0, Vec::len);
                values.push(value);
                if bytes >= MAX_BYTES_AT_ONCE {
                    break;
                }
            }
            Ok(values)
        };
        Work::start(get, |values| values.into_iter().map(|one| one.map(Uint8Array::from)).collect())
    }

    /// Writes a snapshot to `out` and returns its length, or -2 if there is none. Returns -1 if it would block,
    /// does not fit or fails: call `state_get()` then, which also reports errors.
    #[napi(catch_unwind)]
    pub fn snapshot_now(&self, name: String, out: Out<'_>) -> i32 {
        let get = |store: &Store| store.state().get(StateKind::Snapshot, &name);
        match self.engine().and_then(|store| store.without_waiting(get)) {
            Ok(Some(None)) => ABSENT,
            Ok(Some(Some(value))) => out.get_mut(..value.len()).map_or(WOULD_WAIT, |start| {
                start.copy_from_slice(&value);
                i32::try_from(value.len()).unwrap_or(WOULD_WAIT)
            }),
            Ok(None) | Err(_) => WOULD_WAIT,
        }
    }

    /// Returns the position that a value depends on, or -1.
    #[napi(catch_unwind)]
    pub fn state_depends_on(&self, kind: String, name: String) -> AsyncWork<Option<u64>, f64> {
        let store = self.engine();
        let find = move || store?.state().newest_event_of(kind_of(&kind)?, &name);
        Work::start(find, |position| position.map_or(-1.0, |position| position as f64))
    }

    /// Sets values atomically. An undefined value removes the entry. `depends_on` holds the position that each
    /// value depends on, or -1.
    #[napi(catch_unwind)]
    pub fn state_set<'env>(
        &self,
        env: &'env Env,
        kinds: Vec<String>,
        names: Vec<String>,
        values: Vec<Option<Uint8Array>>,
        depends_on: Vec<f64>,
        #[napi(ts_arg_type = "readonly Required<NativeFencingToken>[]")] fencing_tokens: Vec<
            NativeFencingToken,
        >,
    ) -> WriteTask<'env, (), ()> {
        let fencing_tokens = fencing_tokens_of(fencing_tokens);
        let kinds =
            kinds.iter().map(|kind| kind_of(kind)).collect::<tetralog_core::Result<Vec<_>>>();
        let kinds = kinds.map_err(|error| to_js(&error))?;
        // Copied, because JavaScript may change its memory while the other thread writes them.
        let values: Vec<_> =
            values.iter().map(|value| value.as_deref().map(<[u8]>::to_vec)).collect();
        let store = self.engine();
        let set = move || {
            let rest = kinds.iter().zip(&names).zip(&values).zip(&depends_on);
            let set: Vec<_> = rest
                .map(|(((kind, name), value), position)| StateValue {
                    kind: *kind,
                    name,
                    value: value.as_deref(),
                    depends_on: (*position >= 0.0).then(|| to_u64(*position)),
                })
                .collect();
            store?.state().set_if(&set, fencing_tokens?)
        };
        start_write(env, self.is_node(), set, |()| ())
    }

    /// Anchors the current retention rules in the log of a protected store, unless they already are.
    #[napi(catch_unwind)]
    pub fn anchor_rules<'env>(&self, env: &'env Env) -> WriteTask<'env, (), ()> {
        let store = self.engine();
        start_write(env, self.is_node(), move || store?.state().anchor_rules(), |()| ())
    }

    /// Lists the values whose names start with `prefix`. Pass the previous page's `next` as `after`.
    #[napi(catch_unwind)]
    pub fn state_list(
        &self,
        kind: String,
        prefix: String,
        after: Option<String>,
    ) -> AsyncWork<StatePage, NativeStatePage> {
        let store = self.engine();
        Work::start(move || store?.state().list(kind_of(&kind)?, &prefix, after.as_deref()), page)
    }
}
