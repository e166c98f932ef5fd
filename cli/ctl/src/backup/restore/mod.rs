//! `predis ctl backup restore`: writes a backup's keys to the primaries of their partitions, and checks that they are there.
//!
//! ```text
//! verify the files -> preflight.rs: can it work? -> tenants.rs -> writer.rs, again after a failover -> lookup.rs: is it all there?
//! ```
//! Nothing is written until the first two stages have passed. Setting a key is idempotent, so an interrupted restore can be run
//! again.

mod lookup;
mod preflight;
mod source;
mod tenants;
mod writer;

use super::{create::identity, incomplete, members::Members, open, right::Right, verify, workers::blocking};
use crate::{answer::Answer, session::Session, table};
use anyhow::anyhow;
use clap::Args;
use predis_cli_common::{failure::Failure, stop::Signals};
use predis_types::{ClusterId, PartitionCount};
use preflight::Preflight;
use serde_json::json;
use source::Source;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    path::PathBuf,
    sync::Arc,
};
use tenants::Layout;
use writer::{Writer, Written};

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The backup's directory or URL, or a schedule's for its newest complete backup.
    #[arg(long, value_name = "DIR|URL")]
    from: PathBuf,
    /// Allow restoring a backup that was taken from a different cluster.
    #[arg(long)]
    other_cluster: bool,
    /// Restore into tenants that already have keys, replacing keys, functions and indexes of the same name. Others are kept.
    #[arg(long)]
    overwrite: bool,
    /// Accept that keys are missing afterwards, because they were evicted or deleted, or because the backup is incomplete.
    #[arg(long)]
    allow_partial: bool,
}

/// A restore that holds the lease.
struct Restore<'a> {
    session: &'a Session,
    args: &'a RestoreArgs,
    members: &'a Members<'a>,
    source: &'a Source,
    partitions: PartitionCount,
    token: u64,
    /// The number of keys that were, or may have been, sent to a node.
    sent: Cell<u64>,
    /// The names of the tenants that were created.
    created: RefCell<Vec<String>>,
}

/// What a restore has done.
struct Restored {
    layout: Layout,
    written: Written,
    /// The number of restored keys that the cluster no longer has, by tenant.
    missing: BTreeMap<u32, u64>,
    /// Limitations of the result, which the summary prints.
    notes: Vec<String>,
}

/// Restores a backup.
pub(super) async fn run(session: &Session, args: &RestoreArgs) -> Result<Answer, Failure> {
    let argument = args.from.clone();
    let backup = Arc::new(blocking(move || open(&argument)).await?);
    if let Some(lack) = incomplete(backup.index()).filter(|_| !args.allow_partial) {
        return Err(Failure::failed(anyhow!("{lack}: pass --allow-partial to restore the keys that it has")));
    }
    let members = Members::find(session).await?;
    let (cluster, partitions) = identity(&members.status())?;
    let from = backup.index().cluster;
    if from != cluster && !args.other_cluster {
        return Err(Failure::failed(anyhow!(
            "the backup is from cluster {from}, but this is cluster {cluster}: pass --other-cluster to restore it anyway"
        )));
    }
    // This is checked before the slow verification, and again once the lease excludes other restores.
    preflight::check_target(&members, backup.index(), args.overwrite).await?;
    // Verification can take minutes, and this task must keep replying to the node's keepalive pings.
    let verifying = blocking(move || {
        let files = verify::check(&backup)?;
        Source::measure(backup, files, partitions)
    });
    let source = verifying.await?;
    let mut signals = Signals::install().map_err(Failure::failed)?;
    let right = Right::take(session, true).await?;
    let restore = Restore {
        session,
        args,
        members: &members,
        source: &source,
        partitions,
        token: right.token,
        sent: Cell::new(0),
        created: RefCell::default(),
    };
    let restored = tokio::select! {
        restored = restore.execute() => restored,
        lost = right.keep() => Err(lost),
        signal = signals.next() => Err(Failure::failed(anyhow!("{signal}"))),
    };
    right.give_back().await;
    let restored =
        restored.map_err(|failure| unfinished(failure, restore.sent.get(), &restore.created.borrow()))?;
    let answer = restore.answer(cluster, &restored);
    let missing: u64 = restored.missing.values().sum();
    if missing == 0 || args.allow_partial {
        return Ok(answer);
    }
    crate::show(&answer, session.json)?;
    Err(Failure::failed(anyhow!(
        "the restore is incomplete: {missing} keys were evicted for lack of memory, or deleted, after they were written; \
         add memory and run it again with --overwrite, or accept this with --allow-partial"
    )))
}

impl Restore<'_> {
    async fn execute(&self) -> Result<Restored, Failure> {
        let index = self.source.index();
        let status = preflight::check_target(self.members, index, self.args.overwrite).await?;
        let preflight =
            Preflight { members: self.members, source: self.source, token: self.token, args: self.args };
        let mut layout = Layout::existing(index, &status, self.partitions);
        let mut notes = preflight.check(&layout).await?;
        // A new tenant changes the budgets, and only its id decides where a colocated one's keys go.
        if layout.tenants().count() < index.tenants.len() {
            let mut checked =
                tenants::create_missing(self.session, index, &status, &mut layout, &self.created).await;
            if checked.is_ok() {
                checked = preflight.check(&layout).await.map(|later| notes = later);
            }
            if let Err(failure) = checked {
                tenants::remove_created(self.session, &self.created).await;
                return Err(failure);
            }
        }
        tenants::load_definitions(self.session, index, &layout, self.token, self.args.overwrite).await?;
        let written =
            Writer::new(self.members, self.source, &layout, self.token, &self.sent).write_all().await?;
        // In tenants that were empty, equal counts prove that nothing is missing.
        let missing = if !self.args.overwrite && written.has_expected_counts() {
            BTreeMap::new()
        } else {
            match lookup::find_keys(self.members, self.source, &layout, self.token).await? {
                Some(found) => found.missing,
                None => {
                    notes.push(
                        "some nodes run an older release, so the result was checked only by counting keys"
                            .to_owned(),
                    );
                    written.shortfall(self.source, &layout)
                }
            }
        };
        notes.extend(incomplete(index));
        Ok(Restored { layout, written, missing, notes })
    }

    fn answer(&self, cluster: ClusterId, Restored { layout, written, missing, notes }: &Restored) -> Answer {
        let mut rows = Vec::new();
        let mut tenants = Vec::new();
        for tenant in layout.tenants() {
            let (set, keys_now) = (written.set_in(tenant.id), written.keys_now_in(tenant.id));
            let missing = missing.get(&tenant.id).copied().unwrap_or(0);
            rows.push(vec![tenant.name.clone(), set.to_string(), keys_now.to_string()]);
            tenants.push(json!({ "id": tenant.id, "name": tenant.name, "set": set, "keys_now": keys_now, "missing": missing }));
        }
        let (total, expired) = (written.set(), written.expired());
        let missing: u64 = missing.values().sum();
        let directory = self.source.directory().to_string();
        let mut paragraphs = vec![
            format!(
                "{} keys restored from {directory}, {expired} had expired",
                total.saturating_sub(missing)
            ),
            table::render(&["TENANT", "RESTORED", "KEYS NOW"], &rows),
        ];
        if !written.resent.is_empty() {
            paragraphs.push(format!(
                "wrote the keys again for {} whose primary had changed",
                crate::blocked::partitions(written.resent.len())
            ));
        }
        if missing > 0 {
            paragraphs
                .push(format!("{missing} more keys were written, but have been evicted or deleted since"));
        }
        paragraphs.extend(notes.iter().cloned());
        let index = self.source.index();
        let json = json!({
            "directory": directory, "cluster": cluster, "from_cluster": index.cluster, "set": total, "expired": expired,
            "missing": missing, "tenants_created": *self.created.borrow(), "tenants": tenants, "not_counted": null,
            "resent_partitions": written.resent, "lost_partitions": index.lost_partitions, "notes": notes,
        });
        Answer::new(paragraphs.join("\n\n"), json)
    }
}

/// Adds to `failure` what the interrupted restore has already changed, if anything.
fn unfinished(failure: Failure, sent: u64, created: &[String]) -> Failure {
    let tenants = match created {
        [] => String::new(),
        created => format!("; tenants created: {}", created.join(", ")),
    };
    let keys = match sent {
        0 => String::new(),
        _ => format!("; the restore is incomplete ({sent} keys were sent): run it again with --overwrite"),
    };
    failure.map_message(|message| format!("{message}{tenants}{keys}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_restore_reports_what_it_has_changed() {
        let report = |sent, created: &[&str]| {
            let created: Vec<String> = created.iter().map(|name| (*name).to_owned()).collect();
            unfinished(Failure::usage(anyhow!("no")), sent, &created)
        };
        let unchanged = report(0, &[]);
        assert!(matches!(unchanged, Failure::Usage(_)) && unchanged.to_string() == "no", "{unchanged}");
        assert_eq!(report(0, &["a", "b"]).to_string(), "no; tenants created: a, b");
        let keys = "the restore is incomplete (3 keys were sent): run it again with --overwrite";
        assert_eq!(report(3, &[]).to_string(), format!("no; {keys}"));
        assert_eq!(report(3, &["a"]).to_string(), format!("no; tenants created: a; {keys}"));
    }
}
