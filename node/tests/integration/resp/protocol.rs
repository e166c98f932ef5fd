//! Bytes: requests in every form and in pieces, pipelines, and what is no request at all.

use super::*;

#[tokio::test]
async fn inline_and_multibulk_requests_mix_and_may_come_in_pieces() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.raw(b"PING\r\n\r\n*0\r\nset k \"a b\"\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\n").await;
    assert_eq!(client.reply().await, Reply::simple("PONG"));
    assert_eq!(client.reply().await, Reply::ok());
    assert_eq!(client.reply().await, bulk("a b"));
    for byte in b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\n\r\n\x00\xff\r\n" {
        client.raw(&[*byte]).await;
        tokio::task::yield_now().await;
    }
    assert_eq!(client.reply().await, Reply::ok());
    assert_eq!(client.call("GET k").await, Reply::bulk(&b"\r\n\x00\xff"[..]));
}

#[tokio::test]
async fn a_pipeline_keeps_its_order_across_partitions() {
    let rig = Rig::new().await;
    let client = rig.client();
    let mut out = BytesMut::new();
    let mut expected = Vec::new();
    for n in 0..2_000 {
        let (key, value) = (format!("key{}", n % 37), n.to_string());
        encode_command(&["SET", &key, &value], &mut out);
        encode_command(&["GET", &key], &mut out);
        expected.extend([Reply::ok(), bulk(&value)]);
        if n % 10 == 0 {
            encode_command(&["ECHO", &value], &mut out);
            encode_command(&["NONSENSE"], &mut out);
            let unknown = "ERR unknown command 'NONSENSE', with args beginning with: ";
            expected.extend([bulk(&value), Reply::error(unknown)]);
        }
    }
    let (read, mut write) = tokio::io::split(client.0.stream);
    let mut reader = RespClient::new(read);
    let writing = tokio::spawn(async move { write.write_all(&out).await.map(|()| write) });
    for (at, expected) in expected.into_iter().enumerate() {
        let reply = reader.reply().await.unwrap();
        assert_eq!(reply, expected, "reply {at}");
    }
    writing.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_client_may_send_all_before_it_reads_an_answer() {
    const COUNT: usize = 50_000;
    let rig = Rig::new().await;
    let client = rig.client();
    let mut out = BytesMut::new();
    (0..COUNT).for_each(|_| encode_command(&["INCR", "counter"], &mut out));
    let (read, mut write) = tokio::io::split(client.0.stream);
    let mut reader = RespClient::new(read);
    let writing = tokio::spawn(async move { write.write_all(&out).await.map(|()| write) });
    // Nobody reads: replies fill the pipe, and then nothing more is carried out.
    writing.await.unwrap().unwrap();
    let processed = rig.server.stats().commands_processed();
    assert!(processed > 0 && processed < COUNT as u64, "{processed}");
    let session = &rig.server.sessions()[0];
    let mut line = Vec::new();
    session.write_client_info(0, &mut line);
    let line = String::from_utf8(line).unwrap();
    let memory = line.split(' ').find_map(|field| field.strip_prefix("tot-mem=")).unwrap();
    assert!(memory.parse::<usize>().unwrap() < 4 * 1024 * 1024, "{line}");
    for n in 1..=COUNT as i64 {
        let reply = reader.reply().await.unwrap();
        assert_eq!(reply, Reply::Integer(n));
    }
}

#[tokio::test]
async fn a_client_that_sends_too_much_before_it_reads_is_cut_off() {
    let rig = Rig::new().await;
    rig.serving.tunables.set_query_buffer_bytes(1024 * 1024);
    let client = rig.client();
    let mut out = BytesMut::new();
    (0..100_000).for_each(|_| encode_command(&["INCR", "counter"], &mut out));
    let (_read, mut write) = tokio::io::split(client.0.stream);
    assert!(write.write_all(&out).await.is_err());
    assert_eq!(rig.server.stats().query_buffer_disconnections(), 1);
}

#[tokio::test]
async fn what_a_client_sent_before_it_left_is_carried_out() {
    const COUNT: usize = 10_000;
    let rig = Rig::new().await;
    let client = rig.client();
    let mut out = BytesMut::new();
    (0..COUNT).for_each(|_| encode_command(&["INCR", "counter"], &mut out));
    let (read, mut write) = tokio::io::split(client.0.stream);
    write.write_all(&out).await.unwrap();
    drop((read, write));
    let mut other = rig.client();
    while other.call("GET counter").await != bulk(&COUNT.to_string()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn what_breaks_the_protocol_is_told_so_and_closed_while_others_live() {
    let rig = Rig::new().await;
    let mut bystander = rig.client();
    assert_eq!(bystander.call("SET a 1").await, Reply::ok());
    for (bytes, words) in [
        (&b"*x\r\n"[..], "invalid multibulk length"),
        (b"*2000000\r\n", "invalid multibulk length"),
        (b"*1\r\n$-1\r\n", "invalid bulk length"),
        (b"*2\r\n$3\r\nGET\r\n$629145600\r\nab", "invalid bulk length"),
        (b"*1\r\n:1\r\n", "expected '$', got ':'"),
        (b"set k \"unbalanced\r\n", "unbalanced quotes in request"),
    ] {
        let mut client = rig.client();
        client.raw(b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n").await;
        client.raw(bytes).await;
        assert_eq!(client.reply().await, bulk("1"), "what came before is answered");
        assert_eq!(client.reply().await, Reply::error(format!("ERR Protocol error: {words}")));
        assert!(client.is_closed().await, "{words}");
    }
    assert_eq!(bystander.call("GET a").await, bulk("1"));
    assert_eq!(rig.server.stats().errors(), [("ERR", 6)]);
}

#[tokio::test]
async fn hundred_thousand_nested_arrays_are_refused() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let nested = b"*1\r\n".repeat(100_000);
    // The answer comes before all of it is sent; the rest is drained so that the answer is not lost.
    client.0.stream.write_all(&nested).await.unwrap();
    assert_eq!(client.reply().await, Reply::error("ERR Protocol error: expected '$', got '*'"));
    assert!(client.is_closed().await);
    assert_eq!(rig.client().call("PING").await, Reply::simple("PONG"));
}

#[tokio::test]
async fn a_line_without_end_is_refused() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.raw(&vec![b'a'; 70 * 1024]).await;
    assert_eq!(client.reply().await, Reply::error("ERR Protocol error: too big inline request"));
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn a_truncated_request_does_nothing() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.raw(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nab").await;
    drop(client);
    while rig.server.client_count() > 0 || rig.server.stats().connections_received() == 0 {
        tokio::task::yield_now().await;
    }
    assert_eq!(rig.client().call("EXISTS k").await, Reply::Integer(0));
}

#[tokio::test]
async fn a_large_value_goes_in_and_out() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let value = "v".repeat(5 << 20);
    assert_eq!(client.call(&format!("SET big {value}")).await, Reply::ok());
    assert_eq!(client.call("STRLEN big").await, Reply::Integer(5 << 20));
    assert_eq!(client.call("GET big").await, bulk(&value));
}

#[tokio::test]
async fn an_idle_connection_has_no_read_buffer() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    assert_eq!(client.call("PING").await, Reply::simple("PONG"));
    let mut other = rig.client();
    let line = other.text("CLIENT LIST ID 1").await;
    assert!(line.contains(" qbuf=0 qbuf-free=0 "), "{line}");
}
