//! The RESP connections of one smart client, with faults that hit no other client.

use crate::address::RESP_PORT;
use predis_client::{BoxedStream, Connecting, Connector};
use predis_types::lock;
use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::{Notify, futures::Notified},
    time::{Instant, sleep_until},
};
use turmoil::net::TcpStream;

const BUFFER_BYTES: usize = 16 << 10;

/// Opens connections, and can stall or break them. Clones control the same connections.
#[derive(Clone, Default)]
pub(super) struct Link(Arc<State>);

#[derive(Default)]
struct State {
    /// Until then, no reply reaches the client.
    stalled_until: Mutex<Option<Instant>>,
    broken: Notify,
    xread_sent: Notify,
}

impl Link {
    /// Holds back everything that nodes send for a while.
    pub(super) fn stall(&self, duration: Duration) {
        *lock(&self.0.stalled_until) = Some(Instant::now() + duration);
    }

    /// Closes the open connections, and stalls the new ones for a while.
    pub(super) fn interrupt(&self, duration: Duration) {
        self.stall(duration);
        self.0.broken.notify_waiters();
    }

    /// Resolves when the client next sends an XREAD.
    pub(super) fn xread_sent(&self) -> Notified<'_> {
        self.0.xread_sent.notified()
    }

    async fn relay(self, mut client: DuplexStream, mut node: TcpStream) -> io::Result<()> {
        let mut request = vec![0; BUFFER_BYTES];
        let mut reply = vec![0; BUFFER_BYTES];
        let mut broken = std::pin::pin!(self.0.broken.notified());
        loop {
            tokio::select! {
                biased;
                () = &mut broken => return Ok(()),
                read = client.read(&mut request) => {
                    let len @ 1.. = read? else { return Ok(()) };
                    if request[..len].windows(5).any(|word| word == b"XREAD") {
                        self.0.xread_sent.notify_waiters();
                    }
                    node.write_all(&request[..len]).await?;
                }
                read = node.read(&mut reply) => {
                    let len @ 1.. = read? else { return Ok(()) };
                    let stalled_until = lock(&self.0.stalled_until).filter(|until| *until > Instant::now());
                    if let Some(until) = stalled_until {
                        sleep_until(until).await;
                    }
                    client.write_all(&reply[..len]).await?;
                }
            }
        }
    }
}

impl Connector for Link {
    fn connect(&self, addr: &str) -> Connecting {
        let link = self.clone();
        let addr = addr.to_owned();
        Box::pin(async move {
            let node = TcpStream::connect(addr.as_str()).await?;
            if !addr.ends_with(&format!(":{RESP_PORT}")) {
                return Ok(Box::new(node) as BoxedStream);
            }
            let (near, far) = tokio::io::duplex(BUFFER_BYTES);
            tokio::spawn(link.relay(far, node));
            Ok(Box::new(near) as BoxedStream)
        })
    }
}
