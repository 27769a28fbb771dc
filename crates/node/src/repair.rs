//! Repairs a store that is not open.

use napi::Result;
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Action, Copies, RepairOptions, RepairReport};

use crate::convert::{all_damage_json, losses_json};
use crate::integrity::{NativeIntegrity, integrity_of};
use crate::objects::{NativeObjects, object_store};
use crate::opening::NativeOpening;
use crate::work::{AsyncWork, Work};

/// Intact copies that a repair can use in place of damaged segments.
#[napi(object)]
pub struct SegmentCopies {
    /// The folder that contains the copies.
    pub folder: String,
    /// Their names in that folder.
    pub names: Vec<String>,
}

/// Repairs the store in a directory, or only plans the repair if `dry_run` is set. Returns the
/// report as JSON.
#[napi(catch_unwind)]
pub fn repair(
    path: String,
    dry_run: bool,
    cut: bool,
    copies: Option<SegmentCopies>,
    integrity: Option<NativeIntegrity>,
    objects: Option<&NativeObjects>,
    opening: &NativeOpening,
) -> Result<AsyncWork<String, String>> {
    let (may_fetch, objects) = (objects.is_some(), object_store(objects));
    let copies =
        copies.map(|SegmentCopies { folder, names }| Copies { folder: folder.into(), names });
    let options =
        RepairOptions { dry_run, cut, copies, objects, integrity: integrity_of(integrity)? };
    let shared_progress = opening.shared_progress();
    let repair = move || {
        let report = tetralog_core::repair(path, options, &*shared_progress)?;
        Ok(report_json(&report, dry_run))
    };
    Ok(Work::once(may_fetch, repair, |text| text))
}

/// Empties the log of a node whose journal still has all its events. Returns the directory with the old files.
#[napi(catch_unwind)]
pub fn empty_log(
    path: String,
    integrity: Option<NativeIntegrity>,
    opening: &NativeOpening,
) -> Result<AsyncWork<String, String>> {
    let (integrity, shared_progress) = (integrity_of(integrity)?, opening.shared_progress());
    let empty = move || {
        let kept =
            tetralog_core::empty_log(path, integrity, &*shared_progress)?.kept.unwrap_or_default();
        Ok(kept.to_string_lossy().into_owned())
    };
    Ok(Work::start(empty, |kept| kept))
}

fn report_json(report: &RepairReport, dry_run: bool) -> String {
    let steps = report.steps.iter().chain(&report.state.steps).map(|step| {
        let action = match step.action {
            Action::Correct => "correct",
            Action::Seal => "seal",
            Action::Manifest => "manifest",
            Action::Fetch => "fetch",
            Action::Rename => "rename",
            Action::Deletions => "deletions",
            Action::Clear => "clear",
            Action::Copy => "copy",
            Action::Salvage => "salvage",
            Action::Cut => "cut",
            Action::Remove => "remove",
        };
        json!({
            "action": action, "file": step.file, "segment": step.segment, "offset": step.offset,
            "length": step.length,
        })
    });
    let lost_values =
        report.state.lost.iter().map(|one| json!({ "kind": one.kind.name(), "name": one.name }));
    let cut = report.lost.map(|(from, to)| json!({ "from": from, "to": to }));
    json!({
        "dryRun": dry_run,
        "damage": all_damage_json(&report.damage, &report.state),
        "steps": steps.collect::<Vec<_>>(),
        "events": report.events,
        "lost": {
            "replaced": losses_json(&report.replaced), "cut": cut, "whole": report.lost_whole,
            "recordedTimes": report.estimated_times,
            "deletionsSinceUs": report.lost_deletions_since,
            "signedHeadsFrom": report.breaks_heads_from,
        },
        "lostValues": lost_values.collect::<Vec<_>>(),
        "kept": report.kept.as_ref().map(|kept| kept.to_string_lossy()),
        "foreignFile": report.foreign_file.as_ref().map(|file| file.to_string_lossy()),
    })
    .to_string()
}
