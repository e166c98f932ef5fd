//! Parses a roster file. `predis_federation` validates its contents.

use anyhow::Context;
use predis_cli_common::key_file::from_hex;
use predis_federation::{Privacy, Roster};
use serde::Deserialize;
use std::{collections::BTreeMap, fs::File, io::Read, path::Path};

/// The maximum size of a roster file.
const MAX_BYTES: u64 = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    threshold: usize,
    participants: BTreeMap<String, String>,
    privacy: Option<WrittenPrivacy>,
    cost_exponent: Option<f64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenPrivacy {
    noise: f64,
    epsilon: f64,
    delta: f64,
}

fn percent(exponent: f64) -> Option<u8> {
    (0.0..=2.0).contains(&exponent).then(|| (100.0 * exponent).round() as u8)
}

pub(super) fn read(path: &Path) -> anyhow::Result<Roster> {
    let Written { threshold, participants, privacy, cost_exponent } =
        toml::from_str(&std::io::read_to_string(File::open(path)?.take(MAX_BYTES))?)?;
    let participants = participants.into_iter().map(|(name, key)| {
        let rule = || {
            format!(
                "participants.{name}: must be 64 hexadecimal digits, as `predis federate key` prints them"
            )
        };
        from_hex(&key).with_context(rule).map(|key| (name, key))
    });
    let privacy = privacy.map(|WrittenPrivacy { noise, epsilon, delta }| Privacy { noise, epsilon, delta });
    let cost_exponent_percent = cost_exponent.map(|exponent| {
        percent(exponent).with_context(|| format!("cost_exponent: must be 0 to 2, got {exponent}"))
    });
    Ok(Roster {
        participants: participants.collect::<anyhow::Result<_>>()?,
        threshold,
        privacy,
        cost_exponent_percent: cost_exponent_percent.transpose()?,
    })
}
