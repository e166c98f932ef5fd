//! Follows a failover of Redis by asking its Sentinels.
//!
//! The Sentinels reconfigure only the node that had the link, and that node may be lost together with Redis's primary. They publish
//! their addresses through that primary, so the replication stream has them, and the cluster metadata keeps them for the next node.

use super::follower::ACTOR;
use bytes::Bytes;
use futures_util::future::join_all;
use predis_cluster::NodeState;
use predis_meta::Action;
use predis_persistence::following::{self, Sentinels};
use predis_psync::{Endpoint, Link, strings};
use predis_server::standalone::{
    Password, RedisPrimary, Standalone,
    redis_primary::{self, LinkPhase},
};
use predis_types::lock;
use std::{collections::BTreeMap, time::Duration};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};

/// The channel on which Sentinels announce themselves.
pub(super) const HELLO_CHANNEL: &[u8] = b"__sentinel__:hello";

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// The polls in a row without any reply after which a warning is logged.
const POLLS_BEFORE_WARNING: u32 = 20;

/// Watches the Sentinels of `followed`, whose announcements arrive on `hellos`, until it is cancelled.
pub(super) async fn watch(
    node: &NodeState,
    standalone: &Standalone,
    followed: &RedisPrimary,
    mut hellos: mpsc::Receiver<Bytes>,
) -> ! {
    let mut watch = Watch { node, standalone, followed, silent_polls: 0 };
    let mut links = Links::new();
    loop {
        while let Ok(hello) = hellos.try_recv() {
            watch.propose(watch.action_for_hello(&hello)).await;
        }
        let action = watch.poll(&mut links).await;
        watch.propose(action).await;
        sleep(POLL_INTERVAL).await;
    }
}

/// The open connections to Sentinels, by address.
type Links = BTreeMap<String, Link>;

struct Watch<'a> {
    node: &'a NodeState,
    standalone: &'a Standalone,
    followed: &'a RedisPrimary,
    silent_polls: u32,
}

impl Watch<'_> {
    /// After a failure, the next poll or announcement leads to the same action again.
    async fn propose(&self, action: Option<Action>) {
        if let Some(action) = action {
            let _ = self.node.propose(ACTOR, action).await;
        }
    }

    /// Returns the change that remembers the sender of an announcement.
    fn action_for_hello(&self, hello: &[u8]) -> Option<Action> {
        let words: Vec<&str> = str::from_utf8(hello).ok()?.split(',').collect();
        let [host, port, _id, _epoch, name, primary_host, primary_port, _primary_epoch] = words[..] else {
            return None;
        };
        if name.contains(' ') {
            return None;
        }
        let sender = RedisPrimary::parse(host, port).ok()??;
        let state = self.node.meta.published().state;
        let mut sentinels = match Sentinels::recorded(&state) {
            Some(known) if known.name == name && known.followed == *self.followed => known,
            known => Sentinels {
                name: name.to_owned(),
                followed: self.followed.clone(),
                primary: RedisPrimary::parse(primary_host, primary_port).ok()??,
                // If the sender is among them, they are the same Sentinels after a failover.
                addresses: known
                    .map(|known| known.addresses)
                    .filter(|all| all.contains(&sender))
                    .unwrap_or_default(),
            },
        };
        if !sentinels.addresses.contains(&sender) {
            sentinels.addresses.push(sender);
        }
        Sentinels::action_to_record(&state, Some(&sentinels))
    }

    /// Asks the Sentinels for the primary, and returns the change that follows from their answer.
    async fn poll(&mut self, links: &mut Links) -> Option<Action> {
        let state = self.node.meta.published().state;
        let known = Sentinels::recorded(&state)?;
        let named = self.ask_all(&known, links).await;
        if named.as_ref() == Some(self.followed) {
            let current =
                Sentinels { followed: self.followed.clone(), primary: self.followed.clone(), ..known };
            return Sentinels::action_to_record(&state, Some(&current));
        }
        if known.followed != *self.followed {
            // An operator has named another Redis. If that has Sentinels, the link brings their announcements.
            let is_linked = lock(&self.standalone.link).phase == LinkPhase::Up;
            return Sentinels::action_to_record(&state, None).filter(|_| is_linked);
        }
        let named = named.filter(|named| *named != known.primary)?;
        tracing::info!(primary = named.addr(), "the Sentinels have failed the Redis over");
        // The action is rejected if the cutover has come first.
        let is_unchanged = following::followed(&state).as_ref() == Some(self.followed);
        following::action_to_follow(&state, Some(&named)).filter(|_| is_unchanged)
    }

    /// Returns the primary that most of the replying Sentinels name.
    async fn ask_all(&mut self, sentinels: &Sentinels, links: &mut Links) -> Option<RedisPrimary> {
        let mut open = std::mem::take(links);
        let queries = sentinels.addresses.iter().map(|sentinel| {
            timeout(QUERY_TIMEOUT, self.ask(sentinel, open.remove(&sentinel.addr()), &sentinels.name))
        });
        let results = join_all(queries.collect::<Vec<_>>()).await;
        let mut answers = Vec::new();
        for (sentinel, result) in sentinels.addresses.iter().zip(results) {
            if let Ok(Some((link, answer))) = result {
                links.insert(sentinel.addr(), link);
                answers.push(answer);
            }
        }
        self.silent_polls = if answers.is_empty() { self.silent_polls.saturating_add(1) } else { 0 };
        if self.silent_polls == POLLS_BEFORE_WARNING {
            tracing::warn!(
                "no Sentinel of the Redis answers, so a failover may be missed: if they have a password, set sentinel-requirepass"
            );
        }
        let has_majority = |answer: &&RedisPrimary| {
            2 * answers.iter().filter(|other| other == answer).count() > answers.len()
        };
        answers.iter().find(has_majority).cloned()
    }

    /// Asks one Sentinel, over `link` if that is given. The password is sent only if the Sentinel has not answered without it.
    async fn ask(
        &self,
        sentinel: &RedisPrimary,
        link: Option<Link>,
        name: &str,
    ) -> Option<(Link, RedisPrimary)> {
        if let Some(link) = link {
            return query(link, name).await;
        }
        let settings = self.standalone.settings().clone();
        let endpoint = redis_primary::endpoint(&settings, sentinel, &self.standalone.link_tls).ok()?;
        let passwords = settings.sentinel_password.iter().map(Password::expose).map(Some);
        for password in [None].into_iter().chain(passwords) {
            let endpoint = Endpoint { user: None, password, ..endpoint.clone() };
            let link = Link::connect(&*self.node.external_connector, &endpoint).await.ok()?;
            if let Some(answer) = query(link, name).await {
                return Some(answer);
            }
        }
        None
    }
}

async fn query(mut link: Link, name: &str) -> Option<(Link, RedisPrimary)> {
    let reply = link.ask(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name]).await.ok()?;
    let [host, port] = &strings(reply)?[..] else { return None };
    Some((link, RedisPrimary::parse(str::from_utf8(host).ok()?, str::from_utf8(port).ok()?).ok()??))
}
