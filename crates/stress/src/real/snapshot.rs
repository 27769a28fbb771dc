//! Replaces a volume by its snapshot without a reboot. The store must open with the synced events,
//! although its `HEAD` claims that more were published during this boot.

use tetralog_core::fs::{DiskFs, Fs, OpenMode};
use tetralog_core::{AppendOptions, Durability, NewEvent, Store, StoreOptions};

use super::Findings;
use super::mounts::Mounts;
use super::power::store;

/// Size of the volume.
const MIB: u64 = 64;
/// Appends that are not synced when the snapshot is taken.
const UNSYNCED: usize = 50;

/// Takes a snapshot of a store in use, and opens it in the place of the store.
pub fn restore(mounts: &Mounts, findings: &mut Findings) -> Result<(), String> {
    let failed = |error: &dyn std::fmt::Display| error.to_string();
    let image = mounts.image(mounts.path(), "volume", MIB)?;
    let mount = image.mount()?;
    let directory = store(mount.path());
    let options = || StoreOptions { durability: Durability::None, ..StoreOptions::default() };
    let event = NewEvent {
        entity: "sensor",
        fact: "measured",
        content_type: "application/octet-stream",
        payload: &[7; 500],
        ..NewEvent::default()
    };
    let append = |opened: &Store| {
        opened
            .append(std::slice::from_ref(&event), &AppendOptions::default())
            .map_err(|error| failed(&error))
    };
    let opened = Store::open(&directory, options()).map_err(|error| failed(&error))?;
    append(&opened)?;
    opened.sync().map_err(|error| failed(&error))?;
    for _ in 0..UNSYNCED {
        append(&opened)?;
    }
    // The kernel may write files back in any order. This forces the worst one, with HEAD first.
    let head = DiskFs.open(&directory.join("HEAD"), OpenMode::Write);
    head.and_then(|head| head.sync()).map_err(|error| failed(&error))?;
    let snapshot = image.copy()?;
    opened.close().map_err(|error| failed(&error))?;
    drop(opened);
    mount.unmount()?;

    let mount = snapshot.mount()?;
    let opened = Store::open(&directory, options()).map_err(|error| failed(&error))?;
    let (damage, head) = (opened.damage(), opened.head().map_err(|error| failed(&error))?);
    if !damage.is_empty() || head.is_none() {
        return Err(format!("the snapshot has events up to {head:?}, and damage: {damage:?}"));
    }
    append(&opened)?;
    opened.close().map_err(|error| failed(&error))?;
    drop(opened);
    findings.count("snapshots put back", 1);
    mount.unmount()
}
