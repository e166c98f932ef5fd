//! Address discovery: a member that hears from no leader announces its address directly to the others.
//!
//! ```text
//! no leader contact -> Knock to every known address: "I am node 3, at A" -> "I am node 1, at B; another member announced C"
//! ```
//! Addresses are part of the cluster metadata. But the leader cannot reach a member that restarted at a new address, so that
//! member cannot commit the change. If all members have moved, they cannot even elect a leader. An announced address, or *hint*,
//! therefore overrides the committed one until a different address is committed for that member.

use super::MetaRaft;
use futures_util::future::join_all;
use predis_io::Pending;
use predis_proto::raft::{KnockReply, KnockRequest, raft_client::RaftClient};
use predis_types::lock;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
    time::Duration,
};

/// How long a member must be without a leader before it announces its address, and the interval between announcements.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(3);

/// The maximum length of an announced address. Longer ones are ignored.
const MAX_ADDR_BYTES: usize = 512;

/// The addresses that members have announced, by node id.
#[derive(Debug, Default)]
pub(crate) struct AddressHints(Mutex<BTreeMap<u64, Hint>>);

#[derive(Debug)]
struct Hint {
    addr: String,
    /// The member's address in the cluster metadata when it announced `addr`. Once that changes, the announcement is obsolete.
    overrides: Option<String>,
}

impl AddressHints {
    /// Returns the address that `node` announced, unless its committed address has changed since. In that case the hint is
    /// dropped, so that it does not apply again if the member moves back.
    pub(crate) fn get(&self, node: u64, committed: Option<&String>) -> Option<String> {
        let mut hints = self.lock();
        if hints.get(&node)?.overrides.as_ref() != committed {
            hints.remove(&node);
        }
        hints.get(&node).map(|hint| hint.addr.clone())
    }

    fn record(&self, node: u64, addr: String, committed: Option<&String>) {
        if committed == Some(&addr) {
            self.lock().remove(&node);
        } else {
            self.lock().insert(node, Hint { addr, overrides: committed.cloned() });
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Hint>> {
        lock(&self.0)
    }
}

impl MetaRaft {
    /// Announces this member's address to the others whenever it hears from no leader. If the cluster has recovered from a lost
    /// majority without this member, their rejections reveal that. Never returns.
    pub fn announce_address(&self, timeout: Duration) -> Pending<'_, ()> {
        Box::pin(async move {
            loop {
                tokio::time::sleep(ANNOUNCE_INTERVAL).await;
                if !self.leadership().is_me && self.last_leader_contact().elapsed() >= ANNOUNCE_INTERVAL {
                    let mut addresses = self.candidate_addresses();
                    let others = join_all(addresses.iter().map(|addr| self.announce_to(addr, timeout))).await;
                    // Also contact the addresses that the replies list. They are second-hand, so they are not recorded directly.
                    addresses.insert(self.addr.to_string());
                    let others: BTreeSet<String> = others.into_iter().flatten().collect();
                    join_all(others.difference(&addresses).map(|addr| self.announce_to(addr, timeout))).await;
                }
            }
        })
    }

    /// Returns every address at which another member may be. That includes this member's former address, which another may have
    /// taken.
    fn candidate_addresses(&self) -> BTreeSet<String> {
        let published = self.published();
        let members = self.seeds.keys().chain(published.addresses.keys());
        let announced = members
            .clone()
            .filter_map(|node| self.network.address_hints.get(*node, published.addresses.get(node)));
        let committed =
            members.filter_map(|node| published.addresses.get(node).or(self.seeds.get(node)).cloned());
        let mut addresses: BTreeSet<String> =
            announced.chain(committed).chain(self.discovery_addrs.iter().cloned()).collect();
        addresses.remove(&*self.addr);
        addresses
    }

    /// Exchanges addresses with the member at `addr`. Returns the addresses that other members have announced to it.
    async fn announce_to(&self, addr: &str, timeout: Duration) -> Vec<String> {
        let cluster = self.network.cluster.to_string();
        let node = self.node().0;
        let request = KnockRequest { cluster, node, addr: self.addr.to_string() };
        let call = self
            .network
            .channels
            .call(addr, timeout, |channel| async move { RaftClient::new(channel).knock(request).await });
        // Errors can be ignored. The only useful one says that a recovery excluded this member, and `Channels` records that.
        let Ok(KnockReply { node, addr, others }) = call.await else { return Vec::new() };
        // Record the peer's own address, not the dialled name, which may resolve to several members or differ between hosts.
        self.record_address(node, addr);
        others
    }

    /// Records the address that another node announced, if the node is a known member.
    fn record_address(&self, node: u64, addr: String) {
        let published = self.published();
        let committed = published.addresses.get(&node);
        let is_member = committed.is_some() || self.seeds.contains_key(&node);
        if is_member && node != self.node().0 && addr.len() <= MAX_ADDR_BYTES {
            self.network.address_hints.record(node, addr, committed);
        }
    }

    /// Records another member's address, and replies with this member's own and with those that others have announced.
    pub(crate) fn handle_announcement(&self, KnockRequest { node, addr, .. }: KnockRequest) -> KnockReply {
        self.record_address(node, addr);
        let published = self.published();
        let announced =
            |(node, committed): (&u64, &String)| self.network.address_hints.get(*node, Some(committed));
        KnockReply {
            node: self.node().0,
            addr: self.addr.to_string(),
            others: published.addresses.iter().filter_map(announced).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newly_committed_address_replaces_the_hint() {
        let hints = AddressHints::default();
        let before = "a:1".to_owned();
        let after = "c:1".to_owned();
        hints.record(3, "b:1".into(), Some(&before));
        assert_eq!(hints.get(3, Some(&before)).as_deref(), Some("b:1"));
        assert_eq!((hints.get(4, Some(&before)), hints.get(3, Some(&after))), (None, None));
        assert_eq!(hints.get(3, Some(&before)), None, "it moved back, and that was committed");
        hints.record(3, "b:1".into(), Some(&before));
        hints.record(3, before.clone(), Some(&before));
        assert_eq!(hints.get(3, Some(&before)), None, "it is back");
    }
}
