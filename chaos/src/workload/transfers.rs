//! Clients that transfer amounts between accounts in different slots, and audit them, in transactions at the proxy endpoint.
//!
//! The accounts of a *book* start absent, so their balances always add up to zero. A new book begins regularly, so that a
//! transaction which a failure has torn spoils only one book.

use super::session::{Response, Session};
use crate::oracle::{Observed, Oracle};
use predis_resp::{Reply, parse_integer};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// How long clients use one book.
pub(crate) const BOOK_PERIOD: Duration = Duration::from_millis(500);

const ACCOUNTS: u64 = 6;

/// Transfers between two declared keys by overwriting them, which loses other clients' transfers unless the script is isolated.
const TRANSFER: &str = "local from, to = redis.call('GET', KEYS[1]) or 0, redis.call('GET', KEYS[2]) or 0
    redis.call('SET', KEYS[1], from - ARGV[1]) return redis.call('SET', KEYS[2], to + ARGV[1])";

/// Transfers to a key that it has not declared. It reads that key before it writes.
const TRANSFER_UNDECLARED: &str = "local to = redis.call('GET', ARGV[2]) or 0
    redis.call('DECRBY', KEYS[1], ARGV[1]) return redis.call('SET', ARGV[2], to + ARGV[1])";

/// Takes the amount first, so that it leaves its slot after it has written.
const TRANSFER_AFTER_WRITE: &str =
    "redis.call('DECRBY', KEYS[1], ARGV[1]) return redis.call('INCRBY', ARGV[2], ARGV[1])";

struct Client {
    who: u64,
    session: Session,
    rng: SplitMix64,
    oracle: Arc<Mutex<Oracle>>,
}

/// Transfers and audits until the simulation stops its workload.
pub(super) async fn transfers(who: u64, session: Session, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let mut client = Client { who, session, rng: SplitMix64::new(seed), oracle };
    while !lock(&client.oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(1 + client.rng.below(12))).await;
        let book = (lock(&client.oracle).now().as_millis() / BOOK_PERIOD.as_millis()) as u64;
        match client.rng.below(10) {
            0..5 => client.transfer(book).await,
            5..7 => client.transfer_with_watch(book).await,
            _ => client.audit(book).await,
        }
    }
}

/// Transfers by script until the simulation stops its workload.
pub(super) async fn by_script(who: u64, session: Session, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let mut client = Client { who, session, rng: SplitMix64::new(seed), oracle };
    while !lock(&client.oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(1 + client.rng.below(20))).await;
        let book = (lock(&client.oracle).now().as_millis() / BOOK_PERIOD.as_millis()) as u64;
        let [from, to] = client.two_accounts(book);
        let amount = (1 + client.rng.below(1_000)).to_string();
        let args: [&str; 6] = match client.rng.below(10) {
            0..3 => ["EVAL", TRANSFER, "2", &from, &to, &amount],
            3..5 => ["EVAL", TRANSFER_UNDECLARED, "1", &from, &amount, &to],
            _ => ["EVAL", TRANSFER_AFTER_WRITE, "1", &from, &amount, &to],
        };
        let response = client.session.request(&from, &args).await;
        client.record(book, &response);
    }
}

fn account(book: u64, number: u64) -> String {
    format!("book-{book}:account-{number}")
}

/// Returns the balances in the reply to an MGET.
fn balances(reply: &Reply) -> Option<Vec<i64>> {
    let Reply::Array(values) = reply else { return None };
    let balance = |value: &Reply| if let Reply::Bulk(text) = value { parse_integer(text) } else { Some(0) };
    values.iter().map(balance).collect()
}

impl Client {
    fn two_accounts(&mut self, book: u64) -> [String; 2] {
        let from = self.rng.below(ACCOUNTS);
        let to = (from + 1 + self.rng.below(ACCOUNTS - 1)) % ACCOUNTS;
        [account(book, from), account(book, to)]
    }

    async fn transfer(&mut self, book: u64) {
        let [from, to] = self.two_accounts(book);
        let amount = (1 + self.rng.below(1_000)).to_string();
        let commands: [&[&str]; 4] =
            [&["MULTI"], &["DECRBY", &from, &amount], &["INCRBY", &to, &amount], &["EXEC"]];
        let response = self.session.pipeline(&from, &commands, true).await;
        self.record(book, &response);
    }

    /// Transfers by overwriting both balances, which loses other clients' transfers unless WATCH works.
    async fn transfer_with_watch(&mut self, book: u64) {
        let [from, to] = self.two_accounts(book);
        let read = self.session.pipeline(&from, &[&["WATCH", &from, &to], &["MGET", &from, &to]], true).await;
        let Response::Reply(reply) = read else { return };
        let Some(&[from_balance, to_balance]) = balances(&reply).as_deref() else { return };
        let amount = 1 + self.rng.below(1_000) as i64;
        let (from_balance, to_balance) =
            ((from_balance - amount).to_string(), (to_balance + amount).to_string());
        let commands: [&[&str]; 3] =
            [&["MULTI"], &["MSET", &from, &from_balance, &to, &to_balance], &["EXEC"]];
        // The session sends this on the connection that has just replied, which is the one that watches the keys.
        let response = self.session.pipeline(&from, &commands, false).await;
        self.record(book, &response);
    }

    fn record(&self, book: u64, response: &Response) {
        if matches!(response, Response::Unknown) {
            lock(&self.oracle).observe(self.who, Observed::TransferInDoubt { book });
        }
    }

    async fn audit(&mut self, book: u64) {
        let accounts: Vec<String> = (0..ACCOUNTS).map(|number| account(book, number)).collect();
        let mget: Vec<&str> = std::iter::once("MGET").chain(accounts.iter().map(String::as_str)).collect();
        let response = self.session.pipeline(&accounts[0], &[&["MULTI"], &mget, &["EXEC"]], true).await;
        if let Response::Reply(Reply::Array(replies)) = response
            && let Some(balances) = replies.first().and_then(balances)
        {
            lock(&self.oracle).observe(self.who, Observed::Audited { book, balances });
        }
    }
}
