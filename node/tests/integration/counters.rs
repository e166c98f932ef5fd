//! The counters in the metrics of a cluster of two nodes: they never fall, and their sums count everything once.

use crate::proxy::{Client, Member, TIMEOUT, two_nodes, until};
use predis_meta::{Action, MetaCommand, TenantPlacement};
use predis_node::system::SystemClock;
use predis_resp::Reply;
use predis_types::{Clock, Incarnation, NodeId};
use std::{collections::BTreeMap, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// Each of these keys is in another of the four partitions.
const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// Scrapes the nodes, and fails the test if a counter or a histogram falls.
struct Scraper<'m> {
    members: &'m [Member; 2],
    /// The latest value of each series, by node. A series stays here while a node does not export it.
    latest: [BTreeMap<String, f64>; 2],
}

impl Scraper<'_> {
    async fn scrape(&mut self) {
        for (member, latest) in self.members.iter().zip(&mut self.latest) {
            let mut stream = TcpStream::connect(&member.node.addresses().metrics).await.unwrap();
            stream
                .write_all(b"GET /metrics HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n")
                .await
                .unwrap();
            let mut page = String::new();
            stream.read_to_string(&mut page).await.unwrap();
            let mut is_cumulative = false;
            for line in page.lines() {
                if line.starts_with("# TYPE ") {
                    is_cumulative = !line.ends_with(" gauge");
                } else if is_cumulative && line.starts_with("predis_") {
                    let (series, value) = line.rsplit_once(' ').unwrap();
                    let value = value.parse().unwrap();
                    let before = latest.insert(series.to_owned(), value).unwrap_or(0.0);
                    assert!(value >= before, "{series} fell from {before} to {value}");
                }
            }
        }
    }

    /// Scrapes until `is_done` returns true, and once more.
    async fn scrape_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let scraping = async {
            while !is_done(self) {
                self.scrape().await;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            self.scrape().await;
        };
        tokio::time::timeout(TIMEOUT, scraping).await.unwrap();
    }

    fn sum(&self, series: &str) -> f64 {
        self.latest.iter().filter_map(|latest| latest.get(series)).sum()
    }

    /// Returns the hits, misses and expired keys of the whole cluster.
    fn keyspace(&self) -> [f64; 3] {
        ["keyspace_hits", "keyspace_misses", "expired_keys"]
            .map(|name| self.sum(&format!("predis_{name}_total{{tenant=\"default\"}}")))
    }

    /// Returns how often clients have called a command.
    fn calls(&self, command: &str) -> f64 {
        self.sum(&format!("predis_command_duration_seconds_count{{command=\"{command}\"}}"))
            - self.sum(&format!("predis_internal_command_duration_seconds_count{{command=\"{command}\"}}"))
    }
}

pub(crate) async fn propose(member: &Member, action: Action) {
    let command = MetaCommand { at_ms: SystemClock.wall_ms(), actor: "test".to_owned(), action };
    member.node.meta().propose(&command, TIMEOUT).await.unwrap();
}

fn primaries(member: &Member) -> usize {
    member.node.status().running().map_or(0, |running| running.serving.engine.partitions.served().len())
}

/// Causes one hit, one miss and one expiry in each partition.
async fn use_every_partition(client: &mut Client) {
    for key in KEYS {
        for line in [
            format!("SET {key} 1"),
            format!("GET {key}"),
            format!("GET {{{key}}}missing"),
            format!("SET {{{key}}}brief 1 PX 1"),
        ] {
            assert!(!client.call(&line).await.is_error(), "{line}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counters_survive_moves_resets_flushes_and_incarnations() {
    let directory = tempfile::tempdir().unwrap();
    let members = two_nodes(directory.path(), TenantPlacement::Spread).await;
    let [first, second] = &members;
    let mut scraper = Scraper { members: &members, latest: Default::default() };
    let mut client = Client::connect(&first.proxy).await;
    use_every_partition(&mut client).await;
    scraper.scrape_until(|scraper| scraper.keyspace()[2] >= 4.0).await;
    assert_eq!(scraper.keyspace(), [4.0; 3]);

    // The second node's primaries move to the first, whose replicas have applied the same expiries.
    propose(first, Action::SetWeight { node: NodeId(2), weight: 1 }).await;
    scraper.scrape_until(|_| primaries(first) > 2).await;
    propose(first, Action::SetWeight { node: NodeId(2), weight: 100 }).await;
    scraper.scrape_until(|_| first.is_settled() && primaries(first) == 2 && primaries(second) == 2).await;
    assert_eq!(scraper.keyspace(), [4.0; 3]);

    for line in ["FLUSHALL", "CONFIG SET maxmemory-policy allkeys-lfu", "CONFIG RESETSTAT"] {
        assert_eq!(client.call(line).await, Reply::ok(), "{line}");
        scraper.scrape().await;
    }
    assert_eq!(client.info(["keyspace_hits"]).await, ["0"]);
    use_every_partition(&mut client).await;
    assert_eq!(client.info(["keyspace_hits"]).await, ["2"]);
    scraper.scrape_until(|scraper| scraper.keyspace()[2] >= 8.0).await;

    // Nobody scrapes these hits before the incarnation that counted them ends.
    client.call("MGET a b c d").await;
    propose(first, Action::NodeDown { node: NodeId(2), incarnation: Incarnation(1) }).await;
    let incarnation = || second.node.status().running().map(|running| running.serving.identity.incarnation);
    until(|| incarnation() > Some(Incarnation(1))).await;
    scraper.scrape().await;
    assert_eq!(scraper.keyspace(), [12.0, 8.0, 8.0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_of_a_client_counts_once_and_waiting_is_not_latency() {
    let directory = tempfile::tempdir().unwrap();
    let members = two_nodes(directory.path(), TenantPlacement::Spread).await;
    let mut client = Client::connect(&members[0].proxy).await;
    for key in KEYS {
        client.pipeline(&[&*format!("GET {key}"); 5]).await;
        client.call(&format!("EVAL return(redis.call('get',KEYS[1])) 1 {key}")).await;
        client.call(&format!("BLPOP {{{key}}}list 0.1")).await;
        client.pipeline(&["MULTI", &format!("INCR {key}"), "EXEC"]).await;
    }
    client
        .pipeline(&["MGET a b c d", "MULTI", "DECR a", "DECR b", "DECR c", "DECR d", "EXEC", "WAIT 2 400"])
        .await;
    client.call("CLIENT PAUSE 400").await;
    client.call("ECHO late").await;

    let mut scraper = Scraper { members: &members, latest: Default::default() };
    scraper.scrape().await;
    let commands = ["get", "eval", "blpop", "incr", "decr", "exec", "mget", "wait", "partition|exec"];
    assert_eq!(
        commands.map(|command| scraper.calls(command)),
        [20.0, 4.0, 4.0, 4.0, 4.0, 5.0, 1.0, 1.0, 0.0]
    );
    for command in ["blpop", "wait", "echo"] {
        let seconds = scraper.sum(&format!("predis_command_duration_seconds_sum{{command=\"{command}\"}}"));
        assert!(seconds < 0.3, "{command} took {seconds} s, which includes its wait of 0.4 s");
    }
}
