//! Tests that keep-alive pings detect a caller that disappears without closing its connection.

use super::Rig;
use crate::serve;
use predis_io::{Incoming, Listener, Pending};
use predis_transport::KEEP_ALIVE;
use std::{io, net::SocketAddr};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
    time::Instant,
};

const ADDR: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

/// Accepts one connection.
struct OneShotListener(Option<DuplexStream>);

impl Listener for OneShotListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(ADDR)
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        match self.0.take() {
            Some(stream) => Box::pin(std::future::ready(Ok(Incoming::plain(Box::new(stream), ADDR)))),
            None => Box::pin(std::future::pending()),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_connection_is_closed() {
    let rig = Rig::new().await;
    let (mut caller, node) = duplex(1 << 16);
    let serving = tokio::spawn(serve(
        rig.shared.clone(),
        Box::new(OneShotListener(Some(node))),
        None,
        rig.stop.subscribe(),
    ));
    let started = Instant::now();
    // Send the HTTP/2 preface and an empty SETTINGS frame, and then ignore the server's pings.
    caller.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    caller.read_to_end(&mut Vec::new()).await.unwrap();
    let elapsed = started.elapsed();
    assert!((2 * KEEP_ALIVE..3 * KEEP_ALIVE).contains(&elapsed), "{elapsed:?}");
    rig.stop.send_replace(true);
    serving.await.unwrap().unwrap();
}
