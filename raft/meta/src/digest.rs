//! A digest of the cluster metadata, for detecting divergence between nodes.
//!
//! It is 64-bit FNV-1a over the canonical encoding: struct fields in declaration order, maps sorted by key, and no whitespace.
//! It does not resist deliberate collisions.

use crate::ClusterState;
use predis_types::mix64;
use std::io;

struct Fnv(u64);

impl Fnv {
    fn new() -> Fnv {
        Fnv(0xcbf2_9ce4_8422_2325)
    }
}

impl io::Write for Fnv {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for &byte in bytes {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl ClusterState {
    /// Returns a hash of the replicated state. The applied index is excluded, so a rejected command does not change it.
    pub fn digest(&self) -> u64 {
        // The pattern is exhaustive so that a new field cannot be forgotten here.
        let ClusterState {
            cluster,
            nodes,
            next_node_id,
            partitions,
            tenants,
            next_tenant_id,
            users,
            acl_history,
            config,
            roles,
            next_fencing_token,
            models,
            libraries,
            indexes,
            audit,
            applied_index: _,
            local_node: _,
        } = self;
        let replicated = (
            (cluster, nodes, next_node_id, partitions),
            (tenants, next_tenant_id, users, config, roles, next_fencing_token, audit),
        );
        let mut hash = Fnv::new();
        serde_json::to_writer(&mut hash, &replicated)
            .expect("maps have plain keys and the writer never fails");
        // Empty maps are skipped, so the digest matches that of older releases, which lack these fields.
        if !models.is_empty() {
            serde_json::to_writer(&mut hash, models).expect("as above");
        }
        if !libraries.is_empty() {
            serde_json::to_writer(&mut hash, libraries).expect("as above");
        }
        if !indexes.is_empty() {
            serde_json::to_writer(&mut hash, indexes).expect("as above");
        }
        if !acl_history.is_empty() {
            serde_json::to_writer(&mut hash, acl_history).expect("as above");
        }
        mix64(hash.0)
    }

    /// Returns a hash of the users and the ACL history, with which [`crate::Action::ChangeUsers`] detects a concurrent change.
    pub fn users_digest(&self) -> u64 {
        let mut hash = Fnv::new();
        serde_json::to_writer(&mut hash, &(&self.users, &self.acl_history))
            .expect("maps have plain keys and the writer never fails");
        mix64(hash.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::NodeId;

    #[test]
    fn digest_ignores_the_applied_index_and_the_local_node() {
        let empty = ClusterState::new();
        let mut other = empty.clone();
        other.applied_index = 7;
        other.local_node = Some(NodeId(2));
        assert_eq!(empty.digest(), other.digest());
        other.config.insert("a".into(), "b".into());
        assert_ne!(empty.digest(), other.digest());
    }

    #[test]
    fn digest_of_the_empty_state_is_the_same_everywhere() {
        assert_eq!(ClusterState::new().digest(), 7111789362606208250);
    }
}
