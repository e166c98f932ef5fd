//! Moves calls from the control plane's runtime, which owns the gRPC connections, to the data plane's, so that slow calls cannot
//! delay Raft or leases. Only Raft, health, lease and membership calls stay, and none of them takes a partition's lock.

use futures_util::{
    future::{BoxFuture, Either},
    stream,
};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Body as _;
use std::task::{Context, Poll};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
};
use tonic::{Status, body::Body, codegen::Service};

/// The path prefixes of the calls that stay on the control plane.
const CONTROL_PLANE_PATHS: [&str; 6] = [
    "/predis.raft.",
    "/grpc.health.",
    "/predis.node.v1.Node/Renew",
    "/predis.node.v1.Node/Heard",
    "/predis.node.v1.Node/Identify",
    "/predis.node.v1.Node/Join",
];

/// A service wrapper that runs all calls except those in [`CONTROL_PLANE_PATHS`] on the runtime that serves clients.
#[derive(Clone)]
pub(super) struct OnDataPlane<S> {
    pub(super) service: S,
    /// The runtime that serves clients, or `None` if Raft and gRPC run on it too.
    pub(super) data_runtime: Option<Handle>,
}

impl<B, S> Service<http::Request<B>> for OnDataPlane<S>
where
    S: Service<
            http::Request<B>,
            Response = http::Response<Body>,
            Future: Send + 'static,
            Error: Send + 'static,
        >,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let is_control = CONTROL_PLANE_PATHS.iter().any(|path| request.uri().path().starts_with(path));
        let call = self.service.call(request);
        let Some(data_runtime) = self.data_runtime.as_ref().filter(|_| !is_control) else {
            return Either::Left(call);
        };
        let (reply, replied) = oneshot::channel();
        data_runtime.spawn(run(call, reply));
        let stopped = || Ok(Status::unavailable("the node is stopping").into_http());
        Either::Right(Box::pin(async move { replied.await.unwrap_or_else(|_| stopped()) }))
    }
}

/// Runs a gRPC call until it ends or its caller hangs up. It also polls the response body, because that is where a streaming call
/// does its work.
async fn run<E>(
    call: impl Future<Output = Result<http::Response<Body>, E>>,
    mut reply: oneshot::Sender<Result<http::Response<Body>, E>>,
) {
    let result = tokio::select! {
        biased;
        result = call => result,
        () = reply.closed() => return,
    };
    let (head, mut body) = match result {
        // An error response has no body. It is passed on unchanged, because its header frame must also end the stream.
        Ok(response) if !response.body().is_end_stream() => response.into_parts(),
        done => return drop(reply.send(done)),
    };
    let (frames, mut received) = mpsc::channel(1);
    let forwarded = Body::new(StreamBody::new(stream::poll_fn(move |cx| received.poll_recv(cx))));
    let _ = reply.send(Ok(http::Response::from_parts(head, forwarded)));
    let forward = async {
        while let Ok(permit) = frames.reserve().await
            && let Some(frame) = body.frame().await
        {
            permit.send(frame);
        }
    };
    tokio::select! {
        biased;
        () = forward => {}
        () = frames.closed() => {}
    }
}
