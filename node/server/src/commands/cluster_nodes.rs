//! CLUSTER NODES: one line for each node, in the format of Redis's cluster configuration file.
//!
//! ```text
//! id host:port@cport flags primary ping-sent pong-received epoch link-state slot-range ...
//! ```

use predis_router::{NodeInfo, Topology};
use predis_types::{Epoch, NodeId};

/// Returns the text of CLUSTER NODES. `this_node` is the node that replies, and `config_epoch` is its config epoch.
///
/// Predis does not have Redis's gossip protocol, but clients expect its port in each line. As in Redis, the port shown
/// is the RESP port plus 10000, here wrapping around on overflow. Nothing listens on it.
///
/// Every node is listed as a master. A node is the primary of some partitions and a replica of others, and a line can
/// show only one role.
pub(super) fn format_nodes(topology: &Topology, this_node: NodeId, config_epoch: u64) -> String {
    let mut ranges = topology.primary_ranges();
    let mut lines = String::new();
    for (id, info) in &topology.nodes {
        let epoch = if *id == this_node { config_epoch } else { highest_epoch(topology, *id).0 };
        lines.push_str(&format_node(*id, info, this_node, epoch));
        for (start, end) in ranges.remove(id).unwrap_or_default() {
            let range = if start == end { format!(" {start}") } else { format!(" {start}-{end}") };
            lines.push_str(&range);
        }
        lines.push('\n');
    }
    lines
}

/// Returns the highest epoch among the partitions that `node` is the primary of, or 0 if there are none.
fn highest_epoch(topology: &Topology, node: NodeId) -> Epoch {
    let owned = topology.owners.iter().filter(|owner| owner.primary == Some(node));
    owned.map(|owner| owner.epoch).max().unwrap_or_default()
}

/// Formats a node's line up to, but not including, its slot ranges.
fn format_node(id: NodeId, info: &NodeInfo, this_node: NodeId, epoch: u64) -> String {
    let flags = match (id == this_node, info.up) {
        (true, _) => "myself,master",
        (false, true) => "master",
        (false, false) => "master,fail",
    };
    let link = if id == this_node || info.up { "connected" } else { "disconnected" };
    let bus_port = info.resp.port.wrapping_add(10_000);
    format!("{} {}@{bus_port} {flags} - 0 0 {epoch} {link}", id.to_cluster_hex(), info.resp)
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_router::{Endpoint, Owner};
    use predis_types::{ClusterId, PartitionCount};

    #[test]
    fn lines_have_the_same_fields_as_in_redis() {
        let mut topology = Topology::empty(ClusterId(1), PartitionCount::new(4).unwrap());
        for (id, up) in [(1, true), (2, true), (3, false)] {
            let resp = Endpoint::new(format!("10.0.0.{id}"), 7000);
            topology.nodes.insert(NodeId(id), NodeInfo { resp, up, ..NodeInfo::default() });
        }
        let owner =
            |node: u64, epoch| Owner { primary: Some(NodeId(node)), epoch: Epoch(epoch), ..Owner::default() };
        topology.owners = vec![owner(1, 3), owner(2, 1), owner(1, 9)];
        let id = |node| NodeId(node).to_cluster_hex();
        let expected = [
            format!("{} 10.0.0.1:7000@17000 master - 0 0 9 connected 0-4095 8192-12287", id(1)),
            format!("{} 10.0.0.2:7000@17000 myself,master - 0 0 13 connected 4096-8191", id(2)),
            format!("{} 10.0.0.3:7000@17000 master,fail - 0 0 0 disconnected", id(3)),
        ];
        assert_eq!(format_nodes(&topology, NodeId(2), 13).lines().collect::<Vec<_>>(), expected);
    }
}
