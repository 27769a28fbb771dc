//! Converts errors and reports for JavaScript.

use serde_json::{Value, json};
use tetralog_core::{
    Backup, Damage, Error, Expected, Losses, OpenProgress, Protection, StateReport, StoreStats,
    VerifyProgress, VerifyReport, Written, format_uuid,
};

use crate::argument::name_of;

/// Converts an engine error to a JavaScript error whose message is JSON. `src/core/errors/errors.ts` turns that into a
/// `TetralogError`.
pub fn to_js(error: &Error) -> napi::Error {
    napi::Error::from_reason(error_json(error).to_string())
}

/// The error for a panic that was caught.
pub fn panicked() -> napi::Error {
    let reason = "the engine stopped unexpectedly".to_owned();
    to_js(&Error::Poisoned { reason })
}

/// The receipt of a stored append, as `JSON.stringify()` writes one.
fn earlier_receipt(position: u64, events: &[(String, u64)], is_deleted: bool) -> Value {
    let versions: serde_json::Map<String, Value> =
        events.iter().map(|(entity, version)| (entity.clone(), json!(version))).collect();
    let mut receipt = json!({
        "position": position, "lastPosition": position + events.len() as u64 - 1,
        "version": events.first().map(|(_, version)| version),
        "lastVersion": events.last().map(|(_, version)| version),
        "count": events.len(), "duplicate": true, "versions": versions,
    });
    if let Some(fields) = receipt.as_object_mut().filter(|_| is_deleted) {
        fields.insert("deleted".to_owned(), json!(true));
    }
    receipt
}

fn position(position: Option<u64>) -> Value {
    position.map_or(json!(-1), |position| json!(position))
}

fn expected(expected: Expected) -> Value {
    match expected {
        Expected::Any => json!("any"),
        Expected::None | Expected::New => json!("none"),
        Expected::Exists => json!("exists"),
        Expected::Version(version) => json!(version),
    }
}

fn message(error: &Error) -> String {
    match error {
        Error::InvalidArgument { argument, reason } => format!("{} {reason}", name_of(argument)),
        Error::LimitExceeded { argument, unit, limit, actual } => {
            format!("{} has {actual} {unit}, over the limit of {limit} {unit}", name_of(argument))
        }
        _ => error.to_string(),
    }
}

pub fn error_json(error: &Error) -> Value {
    if let Error::Relayed(text) = error {
        return serde_json::from_str(text).unwrap_or_default();
    }
    let mut value = match error {
        Error::WrongExpectedVersion { entity, expected: wanted, actual, index } => json!({
            "entity": entity, "expected": expected(*wanted), "actual": position(*actual), "index": index,
        }),
        Error::ConditionFailed { position, index } => {
            json!({ "position": position, "index": index })
        }
        Error::IdConflict { entity, id, index, stored, deleted } => json!({
            "entity": entity, "id": format_uuid(id), "index": index, "stored": stored,
            "deleted": deleted,
        }),
        Error::IdReused { id, index, position, events, deleted, .. } => json!({
            "entity": events.get(*index as usize).map(|(entity, _)| entity), "id": format_uuid(id),
            "index": index, "stored": vec![true; events.len()], "deleted": deleted,
            "receipt": earlier_receipt(*position, events, deleted.contains(&true)),
        }),
        Error::InvalidArgument { argument, .. } => json!({ "argument": name_of(argument) }),
        Error::LimitExceeded { argument, limit, actual, .. } => {
            json!({ "argument": name_of(argument), "limit": limit, "actual": actual })
        }
        Error::PositionAhead { position: requested, head, condition } => {
            json!({ "position": requested, "head": position(*head), "index": condition })
        }
        Error::CheckpointDiverged { position, .. } => json!({ "position": position }),
        Error::Corrupt { damage } => json!({ "damage": damage_json(damage) }),
        Error::Locked { path, pid, .. } => json!({ "path": path.to_string_lossy(), "pid": pid }),
        Error::MayBeLocked { path } => json!({ "path": path.to_string_lossy(), "pid": null }),
        Error::Format { path, .. } | Error::DiskFull { path, .. } => {
            json!({ "path": path.to_string_lossy() })
        }
        Error::Overloaded { pending_bytes } => json!({ "pendingBytes": pending_bytes }),
        Error::Journal { fault, .. } => json!({ "reason": format!("{fault:?}").to_lowercase() }),
        Error::Bucket { fault, .. } => json!({ "reason": format!("{fault:?}").to_lowercase() }),
        Error::Key { reason, .. } => json!({ "reason": reason.name() }),
        Error::DeclarationChanged => json!({ "reason": "declaration" }),
        Error::Forbidden { .. } => json!({ "needed": "append" }),
        Error::StateLost { name } => json!({ "lost": name }),
        Error::Io { path, errno, .. } => json!({ "path": path.to_string_lossy(), "errno": errno }),
        _ => json!({}),
    };
    if let Some(fields) = value.as_object_mut() {
        fields.insert("code".into(), json!(error.code()));
        fields.insert("message".into(), json!(message(error)));
        let written = match error.written() {
            Written::No => json!(false),
            Written::Unknown => json!("unknown"),
        };
        fields.insert("written".into(), written);
        fields.insert("retryable".into(), json!(error.is_retryable()));
        if let Some(remedy) = error.remedy() {
            fields.insert("remedy".into(), json!(format!("{remedy:?}")));
        }
    }
    value
}

/// Converts damage to the form in `src/types/store.ts`.
pub fn damage_json(damage: &[Damage]) -> Value {
    damage.iter().map(one_damage_json).collect()
}

fn one_damage_json(one: &Damage) -> Value {
    let mut value = json!({
        "segment": one.segment, "offset": one.offset, "length": one.length,
        "reason": one.reason, "entities": one.entities,
    });
    if let (Some(fields), Some((from, to))) = (value.as_object_mut(), one.positions) {
        fields.insert("positions".into(), json!({ "from": from, "to": to }));
    }
    if one.is_tampered() {
        value["tampered"] = true.into();
    }
    value
}

/// Like [`damage_json`], followed by the damage of the state log.
pub fn all_damage_json(damage: &[Damage], state: &StateReport) -> Value {
    let state = state.damage.iter().map(|one| {
        let mut value = one_damage_json(&one.damage);
        value["file"] = json!(one.file);
        value
    });
    damage.iter().map(one_damage_json).chain(state).collect()
}

pub fn losses_json(losses: &Losses) -> Value {
    let Losses { events, ranges, entities, unattributed } = losses;
    let ranges: Value = ranges.iter().map(|(from, to)| json!({ "from": from, "to": to })).collect();
    json!({ "events": events, "ranges": ranges, "entities": entities, "unattributed": unattributed })
}

pub fn stats_json(stats: &StoreStats, protection: Option<Protection>) -> String {
    let mut json = json!({
        "events": stats.events, "entities": stats.entities, "head": position(stats.head),
        "syncedPosition": position(stats.synced_position), "bytes": stats.bytes,
        "diskBytes": stats.disk_bytes, "coldBytes": stats.cold_bytes, "segments": stats.segments,
        "pendingAppends": stats.pending_appends, "pendingBytes": stats.pending_bytes,
    });
    if let Some(progress) = stats.rebuilding {
        json["rebuilding"] = open_progress_json(progress);
    }
    if let Some(Protection { from, key_ids }) = protection {
        let ids = key_ids.into_iter().map(|id| format!("{:016x}", u64::from_be_bytes(id)));
        json["integrity"] = json!({ "from": from, "keyIds": ids.collect::<Value>() });
    }
    json.to_string()
}

pub fn open_progress_json(progress: OpenProgress) -> Value {
    let OpenProgress { events, bytes, share } = progress;
    json!({ "events": events, "bytes": bytes, "share": share })
}

pub fn backup_json(backup: &Backup) -> String {
    let Backup { position: newest, bytes, copied } = backup;
    json!({ "position": position(*newest), "bytes": bytes, "copied": copied }).to_string()
}

pub fn progress_json(progress: &VerifyProgress) -> String {
    let VerifyProgress { events, bytes, share } = progress;
    json!({ "done": false, "events": events, "bytes": bytes, "share": share }).to_string()
}

pub fn report_json(
    report: &VerifyReport,
    state: &StateReport,
    progress: &VerifyProgress,
    is_protected: bool,
) -> String {
    let VerifyProgress { events, bytes, .. } = progress;
    let mut json = json!({ "done": true, "events": events, "bytes": bytes, "share": 1, "report": {
        "ok": report.ok && state.damage.is_empty(),
        "events": report.events, "entities": report.entities,
        "damage": all_damage_json(&report.damage, state), "lost": losses_json(&report.lost),
    } });
    if is_protected {
        json["report"]["authenticated"] = report.authenticated.into();
    }
    json.to_string()
}
