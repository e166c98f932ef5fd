//! The privacy ledger: one JSON line for each round that a participant took part in. A round is synced to disk before
//! anything is sent, so no round is contributed to twice and all spent privacy budget is recorded.

use anyhow::Context;
use predis_federation::Privacy;
use serde::{Deserialize, Serialize};
use std::{fs::File, io::Write, os::unix::fs::OpenOptionsExt, path::Path};

#[derive(Serialize, Deserialize)]
struct Line {
    round: u64,
    noise: f64,
}

/// Records a round if the privacy budget allows it. Returns whether the round is new, and the total epsilon spent.
pub(super) fn enter(
    identity: &Path,
    round: u64,
    privacy: Option<Privacy>,
) -> anyhow::Result<(bool, Option<f64>)> {
    let mut path = identity.as_os_str().to_owned();
    path.push(".ledger");
    let named = || format!("the ledger {}", path.display());
    let mut file =
        File::options().read(true).append(true).create(true).mode(0o600).open(&path).with_context(named)?;
    file.lock().with_context(named)?;
    let text = std::io::read_to_string(&file).with_context(named)?;
    let lines: Vec<Line> = serde_json::Deserializer::from_str(&text)
        .into_iter()
        .collect::<Result<_, _>>()
        .with_context(named)?;
    let others = lines.iter().filter(|line| line.round != round).map(|line| line.noise);
    let epsilon = privacy.map(|privacy| privacy.spend(others)).transpose()?;
    let noise = privacy.map_or(0.0, |privacy| privacy.noise);
    if let Some(known) = lines.iter().find(|line| line.round == round) {
        anyhow::ensure!(
            known.noise == noise,
            "{} already has round {round} with different privacy settings: use another round number",
            named()
        );
        tracing::warn!(
            "round {round} is already in the ledger: reading its result without contributing again"
        );
        return Ok((false, epsilon));
    }
    let line = serde_json::to_string(&Line { round, noise })? + "\n";
    file.write_all(line.as_bytes()).and_then(|()| file.sync_all()).with_context(named)?;
    Ok((true, epsilon))
}
