//! How connections end: by the node, by limits, by their clients.

use super::*;
use predis_types::Clock;

#[tokio::test]
async fn stopping_closes_every_connection_and_says_what_was_asked_before() {
    let rig = Rig::new().await;
    let mut busy = rig.client();
    let mut idle = rig.client();
    assert_eq!(idle.call("PING").await, Reply::simple("PONG"));
    busy.send("SET a 1").await;
    assert_eq!(busy.reply().await, Reply::ok());
    rig.stop.send(true).unwrap();
    assert!(idle.is_closed().await && busy.is_closed().await);
    rig.served.await.unwrap();
    assert_eq!(rig.server.client_count(), 0);
}

#[tokio::test]
async fn connections_beyond_the_limit_are_refused_in_redis_s_words() {
    let rig = Rig::with_clients(2).await;
    let (mut a, mut b) = (rig.client(), rig.client());
    assert_eq!((a.call("PING").await, b.call("PING").await), (Reply::simple("PONG"), Reply::simple("PONG")));
    let mut c = rig.client();
    assert_eq!(c.reply().await, Reply::error("ERR max number of clients reached"));
    assert!(c.is_closed().await);
    drop(a);
    while rig.server.client_count() == 2 {
        tokio::task::yield_now().await;
    }
    assert_eq!(rig.client().call("PING").await, Reply::simple("PONG"));
    assert_eq!(
        (rig.server.stats().connections_rejected(), rig.server.stats().connections_received()),
        (1, 3)
    );
}

#[tokio::test]
async fn idle_connections_are_closed_once_there_is_a_timeout() {
    let rig = Rig::new().await;
    let (mut idle, mut busy) = (rig.client(), rig.client());
    assert_eq!(idle.call("CONFIG SET timeout 10").await, Reply::ok());
    rig.clock.advance_ms(9_000);
    assert_eq!(busy.call("PING").await, Reply::simple("PONG"));
    rig.clock.advance_ms(2_000);
    assert!(idle.is_closed().await);
    assert_eq!(busy.call("PING").await, Reply::simple("PONG"));
}

#[tokio::test]
async fn who_stops_in_the_middle_of_something_is_cut_off() {
    let rig = Rig::new().await;
    let (mut sending, mut taking, mut idle) = (rig.client(), rig.client(), rig.client());
    assert_eq!(idle.call(&format!("SET k {}", "v".repeat(PIPE_BYTES))).await, Reply::ok());
    sending.raw(b"*2\r\n$3\r\nGET\r\n$1").await;
    taking.send("GET k").await;
    taking.send("GET k").await;
    // Both are waited for once the pipe is full.
    let is_waited_for = || rig.server.sessions().iter().filter(|client| client.is_stalled()).count();
    while is_waited_for() < 2 {
        tokio::task::yield_now().await;
    }
    rig.clock.advance_ms(59_000);
    sending.raw(b"\r\n").await;
    let sender = rig.server.sessions()[0].clone();
    while sender.stalled_for_us(rig.clock.mono_us()) > 0 {
        tokio::task::yield_now().await;
    }
    rig.clock.advance_ms(2_000);
    while is_waited_for() == 2 {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    sending.raw(b"k\r\n").await;
    assert!(matches!(sending.reply().await, Reply::Bulk(value) if value.len() == PIPE_BYTES));
    assert_eq!(
        idle.call("PING").await,
        Reply::simple("PONG"),
        "who is in the middle of nothing may take its time"
    );
    assert_eq!(rig.server.client_count(), 2);
}

#[tokio::test]
async fn long_strings_come_and_go_whole() {
    const LEN: usize = 3_000_001;
    let rig = Rig::new().await;
    let (mut client, mut slow) = (rig.client(), rig.client());
    let string = |seed: u8| (0..LEN).map(|index| (index % 251) as u8 ^ seed).collect::<Vec<u8>>();
    let mut request = BytesMut::new();
    encode_command(
        &[&b"MSET"[..], b"{k}1", &string(1), b"{k}2", b"short", b"{k}3", &string(3)],
        &mut request,
    );
    encode_command(&["GET", "{k}2"], &mut request);
    client.raw(&request).await;
    assert_eq!(client.reply().await, Reply::ok());
    assert_eq!(client.reply().await, Reply::Bulk("short".into()));
    // Who does not read what it asked for holds up nobody, and gets what there was.
    slow.send("MGET {k}1 {k}2 {k}3").await;
    while rig.server.sessions().iter().all(|session| session.stalled_for_us(rig.clock.mono_us() + 1) == 0) {
        tokio::task::yield_now().await;
    }
    assert_eq!(client.call("SETRANGE {k}1 0 new").await, Reply::Integer(LEN as i64));
    assert_eq!(client.call("DEL {k}3").await, Reply::Integer(1));
    let Reply::Bulk(changed) = client.call("GET {k}1").await else { panic!("a string") };
    assert!(changed.starts_with(b"new") && changed[3..] == string(1)[3..]);
    let all = [string(1), b"short".to_vec(), string(3)].map(|bytes| Reply::Bulk(bytes.into()));
    assert!(slow.reply().await == Reply::Array(all.into()), "not what was there");
    assert_eq!(slow.call("PING").await, Reply::simple("PONG"));
}
