//! Intercepts outgoing calls, to add the cluster generation and to inject faults: delays, duplicates, lost replies and
//! unimplemented methods.
//!
//! TCP neither duplicates nor reorders, so a simulated network of streams cannot test how receivers handle that. The simulator
//! injects those faults here instead, for each call. Production has no interceptor, and pays one branch per call.

use crate::generation::Fence;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use predis_io::RpcInterceptor;
use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    Status,
    body::Body,
    transport::{Channel, Error, channel::ResponseFuture},
};
use tower::{Service, ServiceExt};

/// A gRPC channel to one member. It adds the [`Generation`](crate::Generation) header to calls, and lets tests inject faults.
#[derive(Clone)]
pub struct PeerChannel {
    channel: Channel,
    interceptor: Option<(Arc<dyn RpcInterceptor>, Arc<str>)>,
    fence: Option<Arc<Fence>>,
}

impl PeerChannel {
    pub(super) fn new(
        channel: Channel,
        interceptor: Option<Arc<dyn RpcInterceptor>>,
        fence: Option<Arc<Fence>>,
        addr: &str,
    ) -> PeerChannel {
        PeerChannel { channel, interceptor: interceptor.map(|interceptor| (interceptor, addr.into())), fence }
    }
}

/// The pending reply to a call.
pub enum ReplyFuture {
    /// The call went directly to the gRPC channel, without fault injection.
    Direct(ResponseFuture),
    /// The call goes through the interceptor, which injects faults in tests and simulations.
    Intercepted(Pin<Box<dyn Future<Output = Result<Response<Body>, Error>> + Send>>),
}

impl Future for ReplyFuture {
    type Output = Result<Response<Body>, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            ReplyFuture::Direct(reply) => Pin::new(reply).poll(cx),
            ReplyFuture::Intercepted(reply) => reply.as_mut().poll(cx),
        }
    }
}

impl Service<Request<Body>> for PeerChannel {
    type Response = Response<Body>;
    type Error = Error;
    type Future = ReplyFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> ReplyFuture {
        if let Some(fence) = &self.fence {
            fence.add_header(request.headers_mut());
        }
        match &self.interceptor {
            None => ReplyFuture::Direct(self.channel.call(request)),
            Some((interceptor, addr)) => {
                let reply =
                    call_with_faults(self.channel.clone(), request, interceptor.clone(), addr.clone());
                ReplyFuture::Intercepted(Box::pin(reply))
            }
        }
    }
}

async fn call_with_faults(
    channel: Channel,
    request: Request<Body>,
    interceptor: Arc<dyn RpcInterceptor>,
    addr: Arc<str>,
) -> Result<Response<Body>, Error> {
    let faults = interceptor.faults(&addr, request.uri().path());
    if faults.unimplemented {
        return Ok(Status::unimplemented("this release does not implement the method").into_http());
    }
    if !faults.delay.is_zero() {
        tokio::time::sleep(faults.delay).await;
    }
    let request = match faults.duplicate_after {
        None => request,
        Some(after) => {
            let (request, copy) = duplicate(request).await;
            let channel = channel.clone();
            tokio::spawn(async move {
                tokio::time::sleep(after).await;
                let _ = channel.oneshot(copy).await;
            });
            request
        }
    };
    let reply = channel.oneshot(request).await;
    if faults.drop_reply {
        return std::future::pending().await;
    }
    reply
}

/// Buffers a request and returns two copies of it. If reading the body fails, both have an empty body.
async fn duplicate(request: Request<Body>) -> (Request<Body>, Request<Body>) {
    let (parts, body) = request.into_parts();
    let bytes = body.collect().await.map_or_else(|_| Bytes::new(), |body| body.to_bytes());
    let copy = |bytes: Bytes| Request::from_parts(parts.clone(), Body::new(Full::new(bytes)));
    (copy(bytes.clone()), copy(bytes))
}
