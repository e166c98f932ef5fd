//! Where members are that say so themselves, since nobody who leads speaks to them.
//!
//! ```text
//! no leader is heard of -> knock wherever a member may be: "I am node 3, at ..." -> "I am node 1, and node 2 said it is at ..."
//! ```
//! Addresses are agreed on. But who came back with another one hears of no leader, and so can have nothing agreed on; and
//! when all of them have, nobody is elected. What a member said holds until something else is agreed on about it.

use super::MetaRaft;
use futures_util::future::join_all;
use predis_proto::raft::{KnockReply, KnockRequest, raft_client::RaftClient};
use predis_types::lock;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
    time::Duration,
};

/// How long a member hears of no leader before it knocks, and how often it does then.
const KNOCK: Duration = Duration::from_secs(3);

/// The longest address that is taken note of.
const ADDR_BYTES: usize = 512;

/// What members said, by node id.
#[derive(Debug, Default)]
pub(crate) struct Whereabouts(Mutex<BTreeMap<u64, Said>>);

#[derive(Debug)]
struct Said {
    addr: String,
    /// What was agreed on then.
    instead_of: Option<String>,
}

impl Whereabouts {
    /// Where a member is by its own word, if nothing was agreed on about it since. Then its word is forgotten: it may
    /// move back.
    pub(crate) fn of(&self, node: u64, agreed: Option<&String>) -> Option<String> {
        let mut said = self.lock();
        if said.get(&node)?.instead_of.as_ref() != agreed {
            said.remove(&node);
        }
        said.get(&node).map(|said| said.addr.clone())
    }

    fn note(&self, node: u64, addr: String, agreed: Option<&String>) {
        if agreed == Some(&addr) {
            self.lock().remove(&node);
        } else {
            self.lock().insert(node, Said { addr, instead_of: agreed.cloned() });
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Said>> {
        lock(&self.0)
    }
}

impl MetaRaft {
    /// Knocks for as long as no leader is heard of. One that was given up learns of it so, too. Never ends.
    pub async fn knock(&self, limit: Duration) {
        loop {
            tokio::time::sleep(KNOCK).await;
            if !self.leadership().is_me && self.heard().elapsed() >= KNOCK {
                let mut doors = self.doors();
                let others = join_all(doors.iter().map(|addr| self.knock_at(addr, limit))).await;
                // Hearsay: only who answers there is there.
                doors.insert(self.addr.to_string());
                let others: BTreeSet<String> = others.into_iter().flatten().collect();
                join_all(others.difference(&doors).map(|addr| self.knock_at(addr, limit))).await;
            }
        }
    }

    /// Wherever another member is or was, by anybody's word, or where this one was: another may have its place now.
    fn doors(&self) -> BTreeSet<String> {
        let published = self.published();
        let members = self.seeds.keys().chain(published.addresses.keys());
        let said =
            members.clone().filter_map(|node| self.whereabouts.of(*node, published.addresses.get(node)));
        let agreed =
            members.filter_map(|node| published.addresses.get(node).or(self.seeds.get(node)).cloned());
        let mut doors: BTreeSet<String> = said.chain(agreed).chain(self.places.iter().cloned()).collect();
        doors.remove(&*self.addr);
        doors
    }

    /// Takes note of who is there; answers with places where others may be.
    async fn knock_at(&self, addr: &str, limit: Duration) -> Vec<String> {
        let (cluster, node) = (self.cluster.to_string(), self.node.0);
        let request = KnockRequest { cluster, node, addr: self.addr.to_string() };
        let knocked = self
            .channels
            .call(addr, limit, |channel| async move { RaftClient::new(channel).knock(request).await });
        // What a refusal says is noted by the channels; silence says nothing.
        let Ok(KnockReply { node, addr, others }) = knocked.await else { return Vec::new() };
        // Not where it was knocked: that may be a name for several, or mean somebody else elsewhere.
        self.note(node, addr);
        others
    }

    /// Takes note of where another member is, if it is known to be one.
    fn note(&self, node: u64, addr: String) {
        let published = self.published();
        let agreed = published.addresses.get(&node);
        let is_member = agreed.is_some() || self.seeds.contains_key(&node);
        if is_member && node != self.node.0 && addr.len() <= ADDR_BYTES {
            self.whereabouts.note(node, addr, agreed);
        }
    }

    /// Answers one who knocks.
    pub(crate) fn open_to(&self, KnockRequest { node, addr, .. }: KnockRequest) -> KnockReply {
        self.note(node, addr);
        let published = self.published();
        let said = |(node, agreed): (&u64, &String)| self.whereabouts.of(*node, Some(agreed));
        KnockReply {
            node: self.node.0,
            addr: self.addr.to_string(),
            others: published.addresses.iter().filter_map(said).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_agreed_on_later_holds_instead() {
        let (said, before, after) = (Whereabouts::default(), "a:1".to_owned(), "c:1".to_owned());
        said.note(3, "b:1".into(), Some(&before));
        assert_eq!(said.of(3, Some(&before)).as_deref(), Some("b:1"));
        assert_eq!((said.of(4, Some(&before)), said.of(3, Some(&after))), (None, None));
        assert_eq!(said.of(3, Some(&before)), None, "it moved back, and that was agreed on");
        said.note(3, "b:1".into(), Some(&before));
        said.note(3, before.clone(), Some(&before));
        assert_eq!(said.of(3, Some(&before)), None, "it is back");
    }
}
