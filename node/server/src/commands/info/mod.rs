//! INFO: selects the requested sections and assembles the reply.
//!
//! Every field reports a real count, measurement or fact. A feature that Predis does not have gets a field, with a
//! value of zero or none, only if clients look for that field.

mod device;
mod learning;
mod memory;
mod node;
mod other_nodes;
mod persistence;
mod sentinel;
mod shadows;
mod statistics;

pub(super) use other_nodes::reset_on_primary;

use super::{Request, is_keyword, verbatim};
use bytes::Bytes;
use other_nodes::OtherNodes;
pub(super) use other_nodes::primary_info;
use predis_resp::Reply;
use std::fmt::Write;

/// A function that writes the fields of one section.
enum Writer {
    /// The section describes this node.
    Local(fn(&Request<'_>, &mut Fields)),
    /// At the proxy endpoint, the section may include figures of other nodes.
    Combined(fn(&Request<'_>, &OtherNodes, &mut Fields)),
}

/// A section of INFO.
struct Section {
    /// The name by which a client requests the section.
    name: &'static str,
    /// The heading in the reply.
    heading: &'static str,
    /// Whether INFO without arguments includes the section.
    is_default: bool,
    /// Whether the section covers all tenants, and is therefore shown only to users with cluster scope.
    needs_cluster_scope: bool,
    write: Writer,
}

/// All sections, in the order of the reply.
static SECTIONS: [Section; 16] = [
    Section {
        needs_cluster_scope: false,
        name: "server",
        heading: "Server",
        is_default: true,
        write: Writer::Local(node::server),
    },
    Section {
        needs_cluster_scope: false,
        name: "clients",
        heading: "Clients",
        is_default: true,
        write: Writer::Local(node::clients),
    },
    Section {
        needs_cluster_scope: false,
        name: "memory",
        heading: "Memory",
        is_default: true,
        write: Writer::Combined(memory::write),
    },
    Section {
        needs_cluster_scope: false,
        name: "persistence",
        heading: "Persistence",
        is_default: true,
        write: Writer::Local(persistence::write),
    },
    Section {
        needs_cluster_scope: false,
        name: "stats",
        heading: "Stats",
        is_default: true,
        write: Writer::Combined(statistics::stats),
    },
    Section {
        needs_cluster_scope: false,
        name: "replication",
        heading: "Replication",
        is_default: true,
        write: Writer::Combined(node::replication),
    },
    Section {
        needs_cluster_scope: true,
        name: "cpu",
        heading: "CPU",
        is_default: true,
        write: Writer::Local(node::cpu),
    },
    Section {
        needs_cluster_scope: true,
        name: "commandstats",
        heading: "Commandstats",
        is_default: false,
        write: Writer::Local(statistics::commands),
    },
    Section {
        needs_cluster_scope: false,
        name: "modules",
        heading: "Modules",
        is_default: true,
        write: Writer::Local(node::modules),
    },
    Section {
        needs_cluster_scope: true,
        name: "errorstats",
        heading: "Errorstats",
        is_default: true,
        write: Writer::Local(statistics::errors),
    },
    Section {
        needs_cluster_scope: true,
        name: "latencystats",
        heading: "Latencystats",
        is_default: false,
        write: Writer::Local(statistics::latency),
    },
    Section {
        needs_cluster_scope: false,
        name: "cluster",
        heading: "Cluster",
        is_default: true,
        write: Writer::Local(node::cluster),
    },
    Section {
        needs_cluster_scope: false,
        name: "learning",
        heading: "Learning",
        is_default: true,
        write: Writer::Combined(learning::write),
    },
    Section {
        needs_cluster_scope: false,
        name: "keyspace",
        heading: "Keyspace",
        is_default: true,
        write: Writer::Combined(statistics::keyspace),
    },
    Section {
        needs_cluster_scope: false,
        name: "shadows",
        heading: "Shadows",
        is_default: false,
        write: Writer::Local(shadows::write),
    },
    Section {
        needs_cluster_scope: true,
        name: "device",
        heading: "Device",
        is_default: false,
        write: Writer::Local(device::write),
    },
];

/// The section that follows `server` at `sentinel-port`, in place of all others.
static SENTINEL: Section = Section {
    needs_cluster_scope: false,
    name: "sentinel",
    heading: "Sentinel",
    is_default: true,
    write: Writer::Local(sentinel::write),
};

/// The `name:value` lines of one section.
#[derive(Default)]
struct Fields(String);

impl Fields {
    /// Appends a field.
    fn put(&mut self, name: &str, value: impl std::fmt::Display) {
        let written = write!(self.0, "{name}:{value}\r\n");
        debug_assert!(written.is_ok(), "writing to a String cannot fail");
    }
}

/// Executes `INFO [section ...]`. Unknown sections are skipped, as in Redis.
pub(super) async fn run(request: &Request<'_>) -> Reply {
    let sections = requested_sections(request);
    let others = OtherNodes::query(request, |name| sections.iter().any(|section| section.name == name)).await;
    write_sections(request, &sections, &others)
}

/// Executes INFO without asking other nodes, for a script, which occupies its partition meanwhile.
pub(crate) fn run_on_this_node(request: &Request<'_>) -> Reply {
    write_sections(request, &requested_sections(request), &OtherNodes::default())
}

/// Returns the sections that the client has asked for and may see.
fn requested_sections(request: &Request<'_>) -> Vec<&'static Section> {
    let names = &request.args[1..];
    if request.session.is_on_sentinel_port {
        return [&SECTIONS[0], &SENTINEL]
            .into_iter()
            .filter(|section| is_requested(section, names))
            .collect();
    }
    let has_cluster_scope = request.has_cluster_scope();
    SECTIONS
        .iter()
        .filter(|section| is_requested(section, names) && (has_cluster_scope || !section.needs_cluster_scope))
        .collect()
}

fn write_sections(request: &Request<'_>, sections: &[&Section], others: &OtherNodes) -> Reply {
    let mut out = String::new();
    for section in sections {
        let mut fields = Fields::default();
        match section.write {
            Writer::Local(write) => write(request, &mut fields),
            Writer::Combined(write) => write(request, others, &mut fields),
        }
        if !out.is_empty() {
            out.push_str("\r\n");
        }
        out.extend(["# ", section.heading, "\r\n", &fields.0]);
    }
    verbatim(out)
}

/// Returns true if the arguments of INFO, `names`, select `section`.
fn is_requested(section: &Section, names: &[Bytes]) -> bool {
    let selects = |arg: &Bytes| {
        is_keyword(arg, section.name)
            || is_keyword(arg, "all")
            || is_keyword(arg, "everything")
            || (section.is_default && is_keyword(arg, "default"))
    };
    if names.is_empty() { section.is_default } else { names.iter().any(selects) }
}

/// Formats a size as Redis does in its `_human` fields, with two decimals and a binary unit.
fn human_size(bytes: u64) -> String {
    const UNITS: [char; 4] = ['K', 'M', 'G', 'T'];
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    let mut amount = bytes as f64 / 1024.0;
    let mut unit = 0;
    while amount >= 1024.0 && unit + 1 < UNITS.len() {
        amount /= 1024.0;
        unit += 1;
    }
    format!("{amount:.2}{}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_formatted_as_in_redis() {
        let texts = [0, 1023, 1024, 1536, 5 << 20, 3 << 30, 2 << 50].map(human_size);
        assert_eq!(texts, ["0B", "1023B", "1.00K", "1.50K", "5.00M", "3.00G", "2048.00T"]);
    }
}
