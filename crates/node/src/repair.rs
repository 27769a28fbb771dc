//! Repairs a store that is not open.

use napi::bindgen_prelude::AsyncTask;
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Action, RepairReport};

use crate::convert::all_damage_json;
use crate::opening::NativeOpening;
use crate::work::Work;

/// Repairs the store in a directory, or only plans the repair if `dry_run` is set. Returns the
/// report as JSON.
#[napi(catch_unwind)]
pub fn repair(
    path: String,
    dry_run: bool,
    opening: &NativeOpening,
) -> AsyncTask<Work<String, String>> {
    let watched = opening.watched();
    let repair = move || {
        let report = tetralog_core::repair(path, dry_run, &*watched)?;
        Ok(report_json(&report, dry_run))
    };
    Work::start(repair, |text| text)
}

fn report_json(report: &RepairReport, dry_run: bool) -> String {
    let steps = report.steps.iter().chain(&report.state.steps).map(|step| {
        let action = match step.action {
            Action::Correct => "correct",
            Action::Seal => "seal",
            Action::Manifest => "manifest",
            Action::Rename => "rename",
            Action::Deletions => "deletions",
            Action::Clear => "clear",
            Action::Copy => "copy",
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
    let positions = report.lost.map(|(from, to)| json!({ "from": from, "to": to }));
    let events = report.lost.map_or(0, |(from, to)| to - from + 1);
    json!({
        "dryRun": dry_run,
        "damage": all_damage_json(&report.damage, &report.state),
        "steps": steps.collect::<Vec<_>>(),
        "events": report.events,
        "lost": {
            "events": events, "whole": report.lost_whole, "positions": positions,
            "deletionsSinceUs": report.lost_deletions_since,
        },
        "lostValues": lost_values.collect::<Vec<_>>(),
        "kept": report.kept.as_ref().map(|kept| kept.to_string_lossy()),
        "foreignFile": report.foreign_file.as_ref().map(|file| file.to_string_lossy()),
    })
    .to_string()
}
