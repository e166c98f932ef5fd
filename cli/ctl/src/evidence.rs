//! `predis evidence`: collects the documents for a security or compliance review in one directory, and lists any gaps.

use super::{AskArgs, answer::Answer, compliance, show};
use anyhow::Context;
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_deploy::compliance::{Standard, page};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};

/// Documents that are embedded at build time.
const PAGES: [(&str, &str); 6] = [
    ("LICENSE", include_str!("../../../LICENSE")),
    ("NOTICE", include_str!("../../../NOTICE")),
    ("Cargo.lock", include_str!("../../../Cargo.lock")),
    ("benchmarks.md", include_str!("../../../docs/reference/benchmarks.md")),
    ("chaos.md", include_str!("../../../docs/guides/chaos.md")),
    ("security.md", include_str!("../../../docs/guides/security.md")),
];

/// Reports that are generated from a source checkout: the file name and cargo's arguments.
const RUNS: [(&str, &str); 2] = [
    ("licences.json", "xtask licences --json"),
    ("chaos-report.txt", "run --profile sim -p predis-chaos -- --seeds 200 --all"),
];

/// Collect versions, licences, benchmark results and compliance reports in one directory.
#[derive(Debug, Args)]
#[command(after_help = crate::examples::EVIDENCE)]
pub struct EvidenceArgs {
    /// The directory to create. It must not exist yet.
    #[arg(long, value_name = "DIR", default_value = "predis-evidence")]
    out: PathBuf,
    /// A Predis source checkout in which to run the licence check and the fault simulator. This takes minutes.
    #[arg(long, value_name = "DIR")]
    source: Option<PathBuf>,
    #[command(flatten)]
    cluster: AskArgs,
}

/// Runs `predis evidence`.
///
/// # Errors
/// Fails if the directory cannot be created or written. Evidence that is unavailable is only listed as missing.
pub fn run(EvidenceArgs { out, source, cluster }: &EvidenceArgs) -> Result<(), Failure> {
    out.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::create_dir(out))
        .with_context(|| out.display().to_string())
        .map_err(Failure::usage)?;
    let (mut files, mut missing) =
        (PAGES.map(|(name, text)| (name.to_owned(), text.to_owned())).to_vec(), Vec::new());
    let mut index =
        json!({"version": env!("CARGO_PKG_VERSION"), "at": super::time::utc(super::time::now_ms())});
    let asked = cluster.ask(async |session| {
        let facts = compliance::facts(session).await?;
        index["nodes"] = facts
            .metrics
            .values()
            .flat_map(|node| node.named("predis_build_info"))
            .map(|sample| json!(sample.labels))
            .collect();
        for standard in [Standard::Gdpr, Standard::Hipaa, Standard::Soc2, Standard::PciDss] {
            let report = compliance::report(standard, &facts).0.json;
            let name = report["standard"].as_str().unwrap_or_default();
            files.extend([
                (format!("{name}.html"), page(&report).map_err(Failure::failed)?),
                (format!("{name}.json"), format!("{report:#}")),
            ]);
        }
        Ok(None)
    });
    missing.extend(asked.err().map(|why| format!("the cluster's versions and compliance reports: {why}")));
    for (name, line) in RUNS {
        let run = |source| {
            Command::new("cargo").args(line.split(' ')).current_dir(source).stderr(Stdio::inherit()).output()
        };
        match source.as_ref().inspect(|_| output::say(format_args!("cargo {line}"))).map(run) {
            Some(Ok(ran)) => {
                missing.extend(
                    (!ran.status.success()).then(|| format!("{name}: the run that produced it failed")),
                );
                files.push((name.to_owned(), String::from_utf8_lossy(&ran.stdout).into_owned()));
            }
            Some(Err(error)) => missing.push(format!("{name}: {error}")),
            None => missing.push(format!("{name}: needs --source")),
        }
    }
    let digest = |text: &str| predis_types::hex(&Sha256::digest(text));
    (index["sha256"], index["missing"]) =
        (files.iter().map(|(name, text)| (name, digest(text))).collect(), json!(missing));
    files.push(("index.json".to_owned(), format!("{index:#}")));
    files
        .iter()
        .try_for_each(|(name, text)| fs::write(out.join(name), text))
        .with_context(|| out.display().to_string())
        .map_err(Failure::failed)?;
    let missing: String = missing.iter().map(|what| format!("\nmissing: {what}")).collect();
    show(&Answer::new(format!("{} files in {}{missing}", files.len(), out.display()), index), cluster.json)
}
