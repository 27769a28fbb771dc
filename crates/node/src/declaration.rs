//! Shares a store's declaration of personal data between the threads that append to its engine. A message
//! would not do, because a busy thread appends before it reads its messages. For the same reason, an engine
//! that follows another process's writer loads the declaration by itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use napi::Result;
use napi_derive::napi;
use parking_lot::RwLock;
use tetralog_core::{StateKind, Store};

use crate::store::NativeStore;

/// A declaration, whose text only the TypeScript code understands.
#[napi(object)]
#[derive(Clone)]
pub struct NativeDeclaration {
    /// Increases whenever it is set. It is 0 as long as the store certainly has none.
    pub changes: u32,
    pub text: String,
}

pub struct DeclarationState {
    current: RwLock<NativeDeclaration>,
    /// The revision that `current` was set or loaded for.
    revision: AtomicU32,
    has_unverified: AtomicBool,
}

const NAME: &str = "personal";

impl DeclarationState {
    /// Loads the declaration if the writer has announced another revision. That may block, but is rare.
    fn follow(&self, store: &Store) {
        let Some(revision) = store.followed_declaration_revision() else { return };
        if revision == self.revision.load(Ordering::SeqCst) {
            return;
        }
        let mut declaration = self.current.write();
        // A damaged declaration counts as none.
        let bytes = store.state().get(StateKind::Node, NAME).ok().flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes).into_owned();
        *declaration = NativeDeclaration { changes: declaration.changes.wrapping_add(1), text };
        self.revision.store(revision, Ordering::SeqCst);
    }
}

pub type SharedDeclaration = Arc<DeclarationState>;

/// Looks for a declaration while a store opens, so that one without any needs no further call. The TypeScript code
/// then reads it, and handles any error.
pub fn first_declaration(store: &Store) -> SharedDeclaration {
    let get = |kind| store.state().get(kind, NAME);
    // A lost value of the kind `Node` reads as absent, whereas one of the kind `Model` fails.
    let may_exist = !matches!(get(StateKind::Node), Ok(None)) || get(StateKind::Model).is_err();
    let current = RwLock::new(NativeDeclaration { changes: may_exist.into(), text: String::new() });
    Arc::new(DeclarationState {
        current,
        revision: AtomicU32::new(0),
        has_unverified: AtomicBool::new(false),
    })
}

#[napi]
impl NativeStore {
    /// Replaces the declaration. When this returns, the writer has every submission that `submit_unless_changed()`
    /// has accepted under the earlier one, and refuses the appends that `revision` outdates.
    #[napi(catch_unwind)]
    pub fn set_declaration(&self, text: String, revision: u32) {
        // With the lock held, a thread whose append is refused finds the new declaration.
        let mut declaration = self.declaration.current.write();
        if let Ok(store) = self.engine() {
            store.set_declaration_revision(revision);
        }
        *declaration = NativeDeclaration { changes: declaration.changes.wrapping_add(1), text };
        self.declaration.revision.store(revision, Ordering::SeqCst);
    }

    /// Records that an event was appended which is not known to follow the declaration.
    #[napi(catch_unwind)]
    pub fn note_unverified(&self) {
        self.declaration.has_unverified.store(true, Ordering::SeqCst);
    }

    /// Whether any thread has called `note_unverified()` since the store was opened.
    #[napi(catch_unwind)]
    pub fn has_unverified(&self) -> bool {
        self.declaration.has_unverified.load(Ordering::SeqCst)
    }

    /// Returns the declaration, or null if it still has this number of changes.
    #[napi(catch_unwind)]
    pub fn changed_declaration(&self, changes: u32) -> Option<NativeDeclaration> {
        if let Ok(store) = self.engine() {
            self.declaration.follow(&store);
        }
        let declaration = self.declaration.current.read();
        (declaration.changes != changes).then(|| declaration.clone())
    }

    /// Like `changed_declaration()`, and submits the appends if it returns null.
    #[napi(catch_unwind)]
    pub fn submit_unless_changed(
        &self,
        submission: &[u8],
        changes: u32,
    ) -> Result<Option<NativeDeclaration>> {
        let declaration = self.declaration.current.read();
        if declaration.changes != changes {
            return Ok(Some(declaration.clone()));
        }
        self.submit(submission, false).map(|()| None)
    }
}
