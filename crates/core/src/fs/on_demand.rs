//! Opens resources on first access and closes those that were not used recently, so that all stores of a process
//! together keep a bounded number of files mapped.
//!
//! Readers borrow bytes of these mapped files. That is sound under the rules of [`super::map`] and a third one:
//! bytes are borrowed only inside [`borrowing`], and never escape it. A resource that is closed in the meantime
//! stays mapped until every thread that may have accessed it has left [`borrowing`]. A resource that is accessed
//! outside [`borrowing`] is never closed, only dropped.
#![expect(unsafe_code, reason = "a closed resource is freed only after its last borrower has left")]

use std::cell::Cell;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::mem;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering, fence};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use super::wait_policy;
use crate::error::{Error, Result};

/// The maximum number of idle mapped files. Reopening one costs a few system calls, and a page fault for each
/// page that is accessed.
const MAX_OPEN: usize = if cfg!(test) { 4 } else { 512 };
/// Files that stay open with a descriptor. The limit is low because the rest of the process needs
/// descriptors too.
const MAX_DESCRIPTORS: usize = if cfg!(test) { 2 } else { 16 };

/// The time between two checks whether a closed resource is still borrowed.
const SWEEP_INTERVAL: Duration = Duration::from_millis(20);

/// All resources of all stores that can be closed.
static FILES: Mutex<Files> = Mutex::new(Files {
    mapped: VecDeque::new(),
    with_descriptors: VecDeque::new(),
    closed: VecDeque::new(),
    threads: Vec::new(),
    is_sweeping: false,
});

/// The sequence number of the next close.
static NEXT_CLOSING: AtomicU64 = AtomicU64::new(1);

/// The open and the closed resources.
struct Files {
    /// Open resources without a descriptor, the one checked longest ago first.
    mapped: VecDeque<Weak<dyn Close>>,
    /// Open resources with a descriptor, in the same order.
    with_descriptors: VecDeque<Weak<dyn Close>>,
    /// Closed resources that may still be borrowed, each with the sequence number of its close.
    closed: VecDeque<(u64, Box<dyn Send>)>,
    /// [`BEGAN`] of every thread that has borrowed.
    threads: Vec<Weak<AtomicU64>>,
    /// Whether a thread runs [`sweep`].
    is_sweeping: bool,
}

thread_local! {
    static IS_BORROWING: Cell<bool> = const { Cell::new(false) };
    /// The value of `NEXT_CLOSING` when this thread began to borrow, or 0 while it is not borrowing.
    static BEGAN: Arc<AtomicU64> = {
        let began = Arc::new(AtomicU64::new(0));
        FILES.lock().threads.push(Arc::downgrade(&began));
        began
    };
}

/// Runs work that borrows bytes of mapped files. The borrowed bytes must not outlive the work.
#[inline]
pub(crate) fn borrowing<T: 'static>(work: impl FnOnce() -> T) -> T {
    struct Leave<'a>(&'a AtomicU64);
    impl Drop for Leave<'_> {
        fn drop(&mut self) {
            IS_BORROWING.set(false);
            self.0.store(0, Ordering::Release);
        }
    }
    if IS_BORROWING.get() {
        return work();
    }
    BEGAN.with(|began| {
        began.store(NEXT_CLOSING.load(Ordering::Acquire), Ordering::Release);
        // With the fence in `unused`: either the closing thread sees that this one borrows, or this
        // one sees that the file is closed.
        fence(Ordering::SeqCst);
        IS_BORROWING.set(true);
        let _leave = Leave(began);
        work()
    })
}

/// A value that [`OnDemand`] can hold.
pub(crate) trait Resource: Send + Sync + 'static {
    /// Whether it keeps a descriptor. A mapping alone needs none.
    fn has_descriptor(&self) -> bool {
        false
    }
}

/// A resource that is open while it is in use, and for some time after.
#[derive(Debug)]
pub(crate) struct OnDemand<T: Resource>(Arc<Slot<T>>);

/// The shared state of an [`OnDemand`].
#[derive(Debug)]
struct Slot<T: Resource> {
    /// Null while the resource is closed.
    open: AtomicPtr<T>,
    /// Whether it was touched since the last check.
    is_used: AtomicBool,
    /// Whether it must stay open, because it was touched outside of [`borrowing`].
    is_kept: AtomicBool,
    /// Whether its file was removed, so that dropping the resource frees the disk space.
    is_removed: AtomicBool,
}

impl<T: Resource> OnDemand<T> {
    /// Creates a resource that is opened on first access.
    pub(crate) fn lazy() -> Self {
        Self(Arc::new(Slot {
            open: AtomicPtr::new(ptr::null_mut()),
            is_used: AtomicBool::new(false),
            is_kept: AtomicBool::new(false),
            is_removed: AtomicBool::new(false),
        }))
    }

    /// Wraps an open resource. It stays open until the owner calls [`OnDemand::may_close`].
    pub(crate) fn opened(resource: T) -> Self {
        let own = Self::lazy();
        own.0.open.store(Box::into_raw(Box::new(resource)), Ordering::Release);
        own
    }

    /// Declares that the resource can be opened again, so that it may be closed at any time.
    pub(crate) fn may_close(&self) {
        let has_descriptor = borrowing(|| self.if_open().is_some_and(Resource::has_descriptor));
        let slot: Arc<dyn Close> = Arc::<Slot<T>>::clone(&self.0);
        add(Arc::downgrade(&slot), has_descriptor);
    }

    /// Closes the resource. The next access opens it again.
    pub(crate) fn close(&self) {
        let mut files = FILES.lock();
        files.close(&*self.0);
        let unused = files.unused();
        if !files.closed.is_empty() && !files.is_sweeping {
            files.is_sweeping =
                thread::Builder::new().name("tetralog-free".into()).spawn(sweep).is_ok();
        }
        drop(files);
        drop(unused);
    }

    /// Returns the resource, opened by `open` if it is closed, and keeps it open until it is dropped,
    /// because its file is about to be removed.
    pub(crate) fn keep(&self, open: impl FnOnce() -> Result<T>) -> Result<&T> {
        self.0.keep();
        let resource = self.get(open)?;
        self.0.is_removed.store(true, Ordering::Release);
        Ok(resource)
    }

    /// Whether the resource is open. Asking does not count as using it.
    pub(crate) fn is_open(&self) -> bool {
        !self.0.open.load(Ordering::Acquire).is_null()
    }

    /// Returns the resource if it is open.
    #[inline]
    pub(crate) fn if_open(&self) -> Option<&T> {
        if !IS_BORROWING.get() {
            self.0.keep();
        }
        let open = self.0.open.load(Ordering::Acquire);
        if !open.is_null() && !self.0.is_used.load(Ordering::Relaxed) {
            self.0.is_used.store(true, Ordering::Relaxed);
        }
        // SAFETY: the pointer is null or comes from a box. That box is freed after the last thread
        // that could have seen it has stopped borrowing, this one included, or when the slot is
        // dropped, which `self` keeps alive.
        unsafe { open.as_ref() }
    }

    /// Returns the resource, opened by `open` if it is closed. A thread that must not wait opens
    /// nothing.
    #[inline]
    pub(crate) fn get(&self, open: impl FnOnce() -> Result<T>) -> Result<&T> {
        match self.if_open() {
            Some(resource) => Ok(resource),
            None => self.open_now(open),
        }
    }

    #[cold]
    fn open_now(&self, open: impl FnOnce() -> Result<T>) -> Result<&T> {
        if wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        let new = Box::into_raw(Box::new(open()?));
        let slot = &self.0;
        let found =
            slot.open.compare_exchange(ptr::null_mut(), new, Ordering::AcqRel, Ordering::Acquire);
        let open = match found {
            Ok(_) => {
                slot.is_used.store(true, Ordering::Relaxed);
                self.may_close();
                new
            }
            Err(other) => {
                // SAFETY: no other thread has seen this pointer.
                drop(unsafe { Box::from_raw(new) });
                other
            }
        };
        // SAFETY: as in `if_open`.
        Ok(unsafe { &*open })
    }
}

impl<T: Resource> Slot<T> {
    #[inline]
    fn keep(&self) {
        if !self.is_kept.load(Ordering::Acquire) {
            // Closing takes this lock, so nothing is being closed at the moment.
            let _files = FILES.lock();
            self.is_kept.store(true, Ordering::Release);
        }
    }
}

impl<T: Resource> Drop for Slot<T> {
    fn drop(&mut self) {
        let open = mem::replace(self.open.get_mut(), ptr::null_mut());
        if open.is_null() {
            return;
        }
        // SAFETY: the pointer came from a box, and borrowers of the resource borrow the slot's
        // owner too.
        let resource = unsafe { Box::from_raw(open) };
        // On Windows the space is freed later, and the file must be closed by the time it is removed.
        if *self.is_removed.get_mut() && !super::KEEPS_USED_FILES {
            // Freeing a large file is slow, and the last owner may be the JavaScript thread. If no thread can be
            // spawned, the resource is dropped here.
            let _ =
                thread::Builder::new().name("tetralog-free".into()).spawn(move || drop(resource));
        }
    }
}

/// A slot with any kind of resource. Callers hold the lock of [`FILES`].
trait Close: Send + Sync {
    /// Whether the resource was touched since the last call.
    fn take_used(&self) -> bool;
    fn is_kept(&self) -> bool;
    /// Takes the open resource out of the slot. Other threads may still borrow it.
    fn take_out(&self) -> Option<Box<dyn Send>>;
}

impl<T: Resource> Close for Slot<T> {
    fn take_used(&self) -> bool {
        self.is_used.swap(false, Ordering::Relaxed)
    }

    fn is_kept(&self) -> bool {
        self.is_kept.load(Ordering::Acquire)
    }

    fn take_out(&self) -> Option<Box<dyn Send>> {
        let open = self.open.swap(ptr::null_mut(), Ordering::AcqRel);
        // SAFETY: the pointer came from a box. No thread reaches it through the slot any more, and
        // the box is freed only after those that did have left.
        (!open.is_null()).then(|| unsafe { Box::from_raw(open) } as Box<dyn Send>)
    }
}

/// Frees closed resources once their borrowers have left. An idle process opens and closes no other file, so it
/// would keep the disk space of a removed one.
fn sweep() {
    let mut is_needed = true;
    while is_needed {
        thread::sleep(SWEEP_INTERVAL);
        let mut files = FILES.lock();
        let unused = files.unused();
        is_needed = !files.closed.is_empty();
        files.is_sweeping = is_needed;
        drop(files);
        drop(unused);
    }
}

/// Adds a resource that was just opened, and closes others if there are too many.
fn add(new: Weak<dyn Close>, has_descriptor: bool) {
    let mut files = FILES.lock();
    let most = if has_descriptor { MAX_DESCRIPTORS } else { MAX_OPEN };
    let mut open = mem::take(files.open_ones(has_descriptor));
    open.push_back(new);
    if open.len() > most {
        open.retain(|file| file.strong_count() > 0);
    }
    while open.len() > most {
        let Some(file) = open.pop_front() else { break };
        match file.upgrade() {
            Some(slot) if slot.is_kept() => {}
            Some(slot) if slot.take_used() => open.push_back(file),
            Some(slot) => files.close(&*slot),
            None => {}
        }
    }
    *files.open_ones(has_descriptor) = open;
    let unused = files.unused();
    drop(files);
    // Unmapping takes long if many pages were touched, so it happens without the lock.
    drop(unused);
}

impl Files {
    /// The open resources with a descriptor, or those without one.
    fn open_ones(&mut self, with_descriptor: bool) -> &mut VecDeque<Weak<dyn Close>> {
        if with_descriptor { &mut self.with_descriptors } else { &mut self.mapped }
    }

    fn close(&mut self, slot: &dyn Close) {
        if !slot.is_kept()
            && let Some(resource) = slot.take_out()
        {
            // Threads that begin to borrow after this number was taken do not find the resource.
            self.closed.push_back((NEXT_CLOSING.fetch_add(1, Ordering::Release), resource));
        }
    }

    /// Takes out the closed resources that no thread borrows any more.
    fn unused(&mut self) -> Vec<Box<dyn Send>> {
        if self.closed.is_empty() {
            return Vec::new();
        }
        // Pairs with the fence in `borrowing`.
        fence(Ordering::SeqCst);
        let mut oldest = u64::MAX;
        self.threads.retain(|thread| {
            let began = thread.upgrade().map(|began| began.load(Ordering::Relaxed));
            oldest = oldest.min(began.filter(|began| *began > 0).unwrap_or(u64::MAX));
            began.is_some()
        });
        // All accesses of earlier borrowers come before the memory is freed.
        fence(Ordering::Acquire);
        let unused = self.closed.partition_point(|(closing, _)| *closing < oldest);
        self.closed.drain(..unused).map(|(_, resource)| resource).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::atomic::AtomicUsize;
    use std::sync::mpsc;

    use super::*;

    /// Counts the values that exist.
    #[derive(Debug)]
    struct Counted(&'static AtomicUsize);

    impl Resource for Counted {}
    impl Resource for () {}

    impl Counted {
        fn new(count: &'static AtomicUsize) -> Self {
            count.fetch_add(1, Ordering::Relaxed);
            Self(count)
        }
    }

    impl Drop for Counted {
        fn drop(&mut self) {
            self.0.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Waits until all are dropped. Another test may have begun to borrow before the last one was
    /// closed.
    fn wait_for_none(count: &AtomicUsize) {
        while count.load(Ordering::Relaxed) > 0 {
            thread::yield_now();
            OnDemand::opened(()).close();
        }
    }

    #[test]
    fn a_resource_that_was_not_touched_lately_is_closed_and_opened_again() {
        static OPEN: AtomicUsize = AtomicUsize::new(0);
        let files: Vec<OnDemand<Counted>> = (0..100).map(|_| OnDemand::lazy()).collect();
        for _ in 0..3 {
            for file in &files {
                borrowing(|| file.get(|| Ok(Counted::new(&OPEN))).map(|_| ())).unwrap();
            }
        }
        // Other tests open files too, so the bound can be lower, not higher.
        assert!(OPEN.load(Ordering::Relaxed) <= MAX_OPEN + 1);
        drop(files);
        wait_for_none(&OPEN);
    }

    #[test]
    fn a_borrowed_resource_stays_until_the_borrower_has_left() {
        static OPEN: AtomicUsize = AtomicUsize::new(0);
        let file = OnDemand::lazy();
        borrowing(|| {
            let borrowed = file.get(|| Ok(Counted::new(&OPEN))).unwrap();
            file.close();
            assert!(file.if_open().is_none());
            assert_eq!(borrowed.0.load(Ordering::Relaxed), 1);
        });
        file.close();
        wait_for_none(&OPEN);
    }

    #[test]
    fn a_resource_touched_outside_of_borrowing_is_not_closed() {
        static OPEN: AtomicUsize = AtomicUsize::new(0);
        let file = OnDemand::lazy();
        let touched = file.get(|| Ok(Counted::new(&OPEN))).unwrap();
        file.close();
        assert_eq!(touched.0.load(Ordering::Relaxed), 1);
        assert!(file.if_open().is_some());
    }

    #[test]
    #[cfg_attr(windows, ignore = "there the last owner closes the file, so that it can be removed")]
    fn a_resource_whose_file_is_removed_is_not_freed_by_its_last_owner() {
        struct Telling(mpsc::Sender<thread::ThreadId>);
        impl Resource for Telling {}
        impl Drop for Telling {
            fn drop(&mut self) {
                self.0.send(thread::current().id()).unwrap();
            }
        }
        let (sender, freed) = mpsc::channel();
        let file = OnDemand::lazy();
        file.keep(|| Ok(Telling(sender))).map(|_| ()).unwrap();
        file.close();
        assert!(file.if_open().is_some(), "it cannot be opened again");
        drop(file);
        assert_ne!(freed.recv().unwrap(), thread::current().id());
    }

    #[test]
    fn a_thread_that_must_not_wait_opens_nothing() {
        let file = OnDemand::lazy();
        let touched = wait_policy::without_waiting(|| file.get(|| Ok(())).copied());
        assert_matches!(touched, Err(Error::WouldWait));
        assert!(file.if_open().is_none());
    }

    impl Resource for mpsc::Sender<()> {}

    #[test]
    fn a_resource_that_is_closed_while_borrowed_is_freed_without_further_use() {
        let (sender, receiver) = mpsc::channel::<()>();
        let resource = OnDemand::opened(sender);
        borrowing(|| resource.close());
        let freed = receiver.recv_timeout(Duration::from_secs(100));
        assert_eq!(freed, Err(mpsc::RecvTimeoutError::Disconnected));
    }
}
