//! A cluster's live configuration, held against the technical controls of a standard. Certifies nothing.

use crate::{error::Error, render::environment};
use minijinja::{AutoEscape, value::Serde};
use predis_client::Metrics;
use predis_proto::admin::{Event, Setting, StatusReply, User, UserRole};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const DAY_MS: u64 = 86_400_000;

/// Whose controls.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standard {
    /// Regulation (EU) 2016/679.
    Gdpr,
    /// 45 CFR part 164.
    Hipaa,
    /// The trust services criteria of 2017.
    #[serde(alias = "soc-2")]
    Soc2,
    /// Version 4.
    #[serde(alias = "pci", alias = "pcidss")]
    PciDss,
}

/// What the cluster has said.
#[derive(Default)]
pub struct Facts {
    /// Its status.
    pub status: StatusReply,
    /// Its settings.
    pub settings: Vec<Setting>,
    /// Its users.
    pub users: Vec<User>,
    /// Its audit of changes.
    pub audit: Vec<Event>,
    /// Its nodes' metrics.
    pub metrics: BTreeMap<u64, Metrics>,
    /// When, in milliseconds since the Unix epoch.
    pub now_ms: u64,
}

/// One control.
#[derive(Debug, Serialize)]
pub struct Finding {
    /// Where the standard asks for it.
    pub clause: &'static str,
    /// What must hold.
    pub control: &'static str,
    /// `pass`, `fail`, or `manual` where a program cannot judge.
    pub result: &'static str,
    /// What was seen.
    pub evidence: String,
    /// What mends it; empty if it passes.
    pub remedy: &'static str,
}

/// Whether it holds, if that can be known, and the evidence.
type Seen = (Option<bool>, String);

struct Control {
    name: &'static str,
    /// By standard; empty where it is not asked for.
    clauses: [&'static str; 4],
    look: fn(&Facts) -> Seen,
    remedy: &'static str,
}

const CONTROLS: [Control; 13] = [
    Control {
        name: "Traffic is encrypted",
        clauses: ["Art. 32(1)(a)", "164.312(e)(1)", "CC6.7", "4.2.1"],
        look: encrypted,
        remedy: "predis certs init, then start all nodes with --tls-ca, --tls-certificate and --tls-key",
    },
    Control {
        name: "Certificates are valid for at least 30 more days",
        clauses: ["", "", "CC6.7", "4.2.1"],
        look: certified,
        remedy: "predis deploy --rotate, or predis certs issue member",
    },
    Control {
        name: "Authentication is required",
        clauses: ["Art. 32(1)(b)", "164.312(d)", "CC6.1", "8.3.1"],
        look: closed,
        remedy: "predis ctl config set require-auth yes",
    },
    Control {
        name: "Applications have non-admin users",
        clauses: ["Art. 25(2)", "164.312(a)(1)", "CC6.3", "7.2.5"],
        look: roles,
        remedy: "predis ctl users create NAME --role read_write",
    },
    Control {
        name: "No token is older than 90 days",
        clauses: ["", "164.308(a)(5)(ii)(D)", "CC6.1", "8.6.3"],
        look: fresh,
        remedy: "predis ctl users rotate NAME --overlap 1h",
    },
    Control {
        name: "Keys expire",
        clauses: ["Art. 5(1)(e)", "", "", "3.2.1"],
        look: expiring,
        remedy: "write with SET ... EX, or call EXPIRE",
    },
    Control {
        name: "The cluster tolerates the loss of a node",
        clauses: ["Art. 32(1)(b)", "164.308(a)(7)", "A1.2", ""],
        look: redundant,
        remedy: "add nodes with predis server --join until there are three; the cluster must have been \
            bootstrapped with --replication-factor 2",
    },
    Control {
        name: "Clocks agree within 250 ms",
        clauses: ["", "", "", "10.6.1"],
        look: punctual,
        remedy: "timedatectl set-ntp true",
    },
    Control {
        name: "Logs are retained and reviewed",
        clauses: ["Art. 5(2)", "164.312(b)", "CC7.2", "10.5.1"],
        look: |facts| {
            (
                None,
                format!(
                    "the audit log holds {} changes (at most 1000 are kept); key reads are not audited",
                    facts.audit.len()
                ),
            )
        },
        remedy: "ship the output of predis ctl watch --json and the node logs to your log store",
    },
    Control {
        name: "Data is encrypted at rest",
        clauses: ["Art. 32(1)(a)", "164.312(a)(2)(iv)", "CC6.1", "3.5.1"],
        look: at_rest,
        remedy: "encrypt sensitive values in the application, and use disk encryption for swap, data \
            directories and backups",
    },
    Control {
        name: "Data stays in permitted regions",
        clauses: ["Art. 44", "", "", ""],
        look: located,
        remedy: "predis ctl cluster drain NODE, for each node outside the permitted regions",
    },
    Control {
        name: "Network access to the ports is restricted",
        clauses: ["", "", "CC6.6", "1.3.1"],
        look: |_| {
            (
                None,
                "this check cannot inspect firewalls; the metrics port does not require a token".to_owned(),
            )
        },
        remedy: "review the security groups or network policies",
    },
    Control {
        name: "Policies, contracts, training and all other clauses",
        clauses: ["others"; 4],
        look: |_| (None, "these cannot be checked automatically".to_owned()),
        remedy: "ask your auditor",
    },
];

impl Facts {
    /// A metric of each node that is up; `None` if one is silent.
    fn each(&self, name: &str) -> Option<Vec<Option<f64>>> {
        self.status.up_nodes().map(|node| Some(self.metrics.get(&node.id)?.sum(name))).collect()
    }
}

fn silent() -> Seen {
    (None, "some nodes did not respond".to_owned())
}

fn encrypted(facts: &Facts) -> Seen {
    facts.each("predis_tls_certificate_expires_timestamp_seconds").map_or_else(silent, |nodes| {
        let with = nodes.iter().flatten().count();
        (
            Some(with == nodes.len()),
            format!("{with} of {} nodes use TLS 1.2 or 1.3 on all ports", nodes.len()),
        )
    })
}

fn certified(facts: &Facts) -> Seen {
    facts.each("predis_tls_certificate_expires_timestamp_seconds").map_or_else(silent, |nodes| {
        match nodes
            .into_iter()
            .flatten()
            .map(|at| (at as u64 * 1000).saturating_sub(facts.now_ms) / DAY_MS)
            .min()
        {
            Some(days) => (Some(days >= 30), format!("the earliest certificate expires in {days} days")),
            None => (Some(false), "no node has a certificate".to_owned()),
        }
    })
}

fn closed(facts: &Facts) -> Seen {
    let value = facts
        .settings
        .iter()
        .find(|setting| setting.name == "require-auth")
        .map_or("no", |setting| &setting.value);
    (Some(value == "yes"), format!("require-auth is {value}"))
}

fn at_rest(facts: &Facts) -> Seen {
    let mut evidence = "Predis does not encrypt memory, keys saved to disk, or backups".to_owned();
    if facts.settings.iter().any(|setting| setting.name == "appendonly" && setting.value == "yes") {
        evidence += "; the append-only log is on, so every write is stored unencrypted in append_log_dir, \
            and deleted values stay there until the next compaction";
    }
    (None, evidence)
}

fn roles(facts: &Facts) -> Seen {
    let count = |roles: &[UserRole]| {
        facts.users.iter().filter(|user| user.enabled && roles.contains(&user.role())).count()
    };
    let admins = count(&[UserRole::Admin]);
    let programs = count(&[UserRole::ReadOnly, UserRole::ReadWrite]);
    (Some(programs > 0), format!("{admins} users are admins, {programs} may only read or write keys"))
}

fn fresh(facts: &Facts) -> Seen {
    let tokens = facts
        .users
        .iter()
        .filter(|user| user.enabled)
        .flat_map(|user| user.tokens.iter().map(move |token| (user, token)));
    let valid = tokens.filter(|(_, token)| token.expires_at_ms.is_none_or(|at_ms| at_ms > facts.now_ms));
    match valid
        .map(|(user, token)| (facts.now_ms.saturating_sub(token.created_at_ms) / DAY_MS, &user.name))
        .max()
    {
        Some((days, user)) => {
            (Some(days <= 90), format!("the oldest token (user {user}) is {days} days old"))
        }
        None => (Some(false), "there are no tokens".to_owned()),
    }
}

fn expiring(facts: &Facts) -> Seen {
    let sum = |name| Some(facts.each(name)?.into_iter().flatten().sum::<f64>() as u64);
    sum("predis_keys").zip(sum("predis_keys_expiring")).map_or_else(silent, |(keys, expiring)| {
        ((keys > 0).then_some(expiring >= keys), format!("{expiring} of {keys} keys have a TTL"))
    })
}

fn redundant(Facts { status, .. }: &Facts) -> Seen {
    let voters = status.up_nodes().filter(|node| node.is_voter()).count();
    let copies = status.partitions.iter().map(|partition| partition.in_sync.len()).min().unwrap_or(0);
    (
        Some(voters >= 3 && copies >= 2),
        format!(
            "{voters} voters are up; every partition has at least {copies} in-sync replicas, counting \
             the primary"
        ),
    )
}

fn punctual(facts: &Facts) -> Seen {
    let worst =
        facts.status.nodes.iter().filter_map(|node| node.clock_offset_ms).map(i64::unsigned_abs).max();
    worst.map_or_else(silent, |ms| (Some(ms <= 250), format!("the largest clock offset is {ms} ms")))
}

fn located(facts: &Facts) -> Seen {
    let holders = facts.status.nodes.iter().filter(|node| node.seats > 0);
    let regions: BTreeSet<&str> =
        holders.map(|node| if node.region.is_empty() { "an unnamed region" } else { &node.region }).collect();
    (None, format!("data is stored in {}", Vec::from_iter(regions).join(", ")))
}

/// Every control of a standard.
pub fn check(standard: Standard, facts: &Facts) -> Vec<Finding> {
    let finding = |control: &Control| {
        let (holds, evidence) = (control.look)(facts);
        let result = holds.map_or("manual", |holds| if holds { "pass" } else { "fail" });
        let remedy = if holds == Some(true) { "" } else { control.remedy };
        Finding {
            clause: control.clauses[standard as usize],
            control: control.name,
            result,
            evidence,
            remedy,
        }
    };
    CONTROLS.iter().map(finding).filter(|finding| !finding.clause.is_empty()).collect()
}

/// A page to print, of a report with `standard`, `cluster`, `at`, `summary` and `findings`.
///
/// # Errors
/// When one of these is missing.
pub fn page(report: &serde_json::Value) -> Result<String, Error> {
    Ok(environment(AutoEscape::Html)
        .render_str(include_str!("../templates/compliance.html"), Serde(report))?)
}
