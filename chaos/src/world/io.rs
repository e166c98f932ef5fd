//! Implements the node's network traits on the simulated kernel.

use super::{
    kernel::{Accepted, Call},
    link_faults::FaultyLink,
};
use predis_io::{Binder, BoxedStream, Connector, Incoming, Listener, Pending, RpcInterceptor};
use std::{io, net::SocketAddr, sync::Arc};
use tokio::sync::{mpsc, oneshot};

/// Simulated TCP.
#[derive(Clone)]
pub(super) struct SimNet {
    kernel: mpsc::UnboundedSender<Call>,
    pub(super) interceptor: Arc<dyn RpcInterceptor>,
}

struct Accepting {
    local: SocketAddr,
    accepted: mpsc::UnboundedReceiver<Accepted>,
}

/// The error that a process gets when its machine loses power.
fn off() -> io::Error {
    io::Error::new(io::ErrorKind::NetworkDown, "the machine is off")
}

impl SimNet {
    /// Creates the network of one process.
    pub(super) fn new(kernel: mpsc::UnboundedSender<Call>, interceptor: Arc<dyn RpcInterceptor>) -> SimNet {
        SimNet { kernel, interceptor }
    }
}

impl Listener for Accepting {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async {
            let (stream, peer) = self.accepted.recv().await.ok_or_else(off)?;
            Ok(Incoming::plain(Box::new(stream), peer))
        })
    }
}

impl Binder for SimNet {
    fn bind<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let (reply, replied) = oneshot::channel();
            let _ = self.kernel.send(Call::Bind { addr: addr.to_owned(), reply });
            let (local, accepted) = replied.await.map_err(|_| off())??;
            Ok(Box::new(Accepting { local, accepted }) as Box<dyn Listener>)
        })
    }
}

impl SimNet {
    /// Opens a connection on which no message is duplicated or delayed.
    pub(super) fn connect_plainly(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
        let (kernel, addr) = (self.kernel.clone(), addr.to_owned());
        Box::pin(async move {
            let (reply, replied) = oneshot::channel();
            let _ = kernel.send(Call::Connect { addr, reply });
            Ok(Box::new(replied.await.map_err(|_| off())??) as BoxedStream)
        })
    }
}

impl Connector for SimNet {
    fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
        let (net, addr) = (self.clone(), addr.to_owned());
        Box::pin(async move {
            let stream = net.connect_plainly(&addr).await?;
            Ok(Box::new(FaultyLink::new(stream, net, addr)) as BoxedStream)
        })
    }

    fn interceptor(&self) -> Option<Arc<dyn RpcInterceptor>> {
        Some(self.interceptor.clone())
    }
}
