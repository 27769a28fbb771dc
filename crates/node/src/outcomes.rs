//! Packs the outcomes of appends for JavaScript, and unpacks those that another node returns for forwarded
//! appends.

use tetralog_core::layouts::{outcome, outcome_status, packed};
use tetralog_core::{Error, Outcome, Receipt};

use crate::convert::error_json;
use crate::store::to_u64;

/// Packs outcomes one after another, for `src/core/append/append-queue.ts`.
pub fn pack_outcomes(outcomes: &[(u32, Outcome)]) -> Vec<u8> {
    let mut out = Vec::with_capacity(outcomes.len() * outcome::EACH_VERSION);
    for (sequence, outcome) in outcomes {
        pack_outcome(&mut out, *sequence, outcome);
    }
    out
}

fn pack_outcome(out: &mut Vec<u8>, sequence: u32, result: &Outcome) {
    match result {
        Ok(receipt) => pack_receipt(out, sequence, receipt),
        Err(error) => {
            let text = error_json(error).to_string();
            out.extend_from_slice(&packed::<{ outcome::ERROR }>(&[
                (outcome::LENGTH, &((outcome::ERROR + text.len()) as u32).to_le_bytes()),
                (outcome::SEQUENCE, &sequence.to_le_bytes()),
                (outcome::STATUS, &[outcome_status::ERROR]),
                (outcome::ERROR_LENGTH, &(text.len() as u32).to_le_bytes()),
            ]));
            out.extend_from_slice(text.as_bytes());
        }
    }
}

fn pack_receipt(out: &mut Vec<u8>, sequence: u32, receipt: &Receipt) {
    let status = match (receipt.deleted, receipt.duplicate) {
        (true, _) => outcome_status::DELETED,
        (false, true) => outcome_status::DUPLICATE,
        (false, false) => outcome_status::NEW,
    };
    let numbers = |both: Option<(u64, u64)>| {
        both.map_or([-1.0; 2], |(first, last)| [first as f64, last as f64]).map(f64::to_le_bytes)
    };
    let [position, last_position] = numbers(receipt.positions);
    let [version, last_version] = numbers(receipt.versions);
    let versions = receipt.each_version.len();
    let length = outcome::EACH_VERSION + versions * size_of::<f64>();
    out.extend_from_slice(&packed::<{ outcome::EACH_VERSION }>(&[
        (outcome::LENGTH, &(length as u32).to_le_bytes()),
        (outcome::SEQUENCE, &sequence.to_le_bytes()),
        (outcome::STATUS, &[status]),
        (outcome::EVENT_COUNT, &receipt.count.to_le_bytes()),
        (outcome::POSITION, &position),
        (outcome::LAST_POSITION, &last_position),
        (outcome::VERSION, &version),
        (outcome::LAST_VERSION, &last_version),
        (outcome::VERSION_COUNT, &(versions as u32).to_le_bytes()),
        (outcome::SECONDS_AHEAD, &receipt.recorded_ahead_s.to_le_bytes()),
    ]));
    for version in &receipt.each_version {
        out.extend_from_slice(&(*version as f64).to_le_bytes());
    }
}

/// Unpacks outcomes, and stops at the first incomplete one.
pub fn unpack_outcomes(mut bytes: &[u8]) -> Vec<(u32, Outcome)> {
    std::iter::from_fn(|| {
        let own = bytes.split_off(..u32_at(bytes, outcome::LENGTH)? as usize)?;
        Some((u32_at(own, outcome::SEQUENCE)?, unpack_outcome(own)?))
    })
    .collect()
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().copied().map(u32::from_le_bytes)
}

fn unpack_outcome(bytes: &[u8]) -> Option<Outcome> {
    let status = *bytes.get(outcome::STATUS)?;
    if status == outcome_status::ERROR {
        let text = String::from_utf8_lossy(bytes.get(outcome::ERROR..)?);
        return Some(Err(Error::Relayed(text.into_owned())));
    }
    let number = |at| Some(to_u64(f64::from_le_bytes(*bytes.get(at..)?.first_chunk()?)));
    let count = u32_at(bytes, outcome::EVENT_COUNT)?;
    let both = |first, last| number(first).zip(number(last)).filter(|_| count > 0);
    let each = (outcome::EACH_VERSION..bytes.len()).step_by(size_of::<f64>());
    Some(Ok(Receipt {
        positions: both(outcome::POSITION, outcome::LAST_POSITION),
        versions: both(outcome::VERSION, outcome::LAST_VERSION),
        count,
        duplicate: status != outcome_status::NEW,
        deleted: status == outcome_status::DELETED,
        each_version: each.map(number).collect::<Option<_>>()?,
        recorded_ahead_s: u32_at(bytes, outcome::SECONDS_AHEAD)?,
    }))
}
