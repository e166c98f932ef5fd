//! Records a span for each admin call with a sampled `traceparent`, unless authentication fails or the method is unknown.

use futures_util::future::{BoxFuture, Either};
use predis_status::Status;
use predis_types::TraceParent;
use std::{
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{Code, codegen::Service};

#[derive(Clone)]
pub(super) struct Traced<S>(pub(super) S, pub(super) Arc<Status>);

impl<B, R, S: Service<http::Request<B>, Response = http::Response<R>, Future: Send + 'static>>
    Service<http::Request<B>> for Traced<S>
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let parent = request
            .headers()
            .get("traceparent")
            .and_then(|text| text.to_str().ok()?.parse::<TraceParent>().ok());
        let parent =
            parent.filter(|parent| parent.is_sampled && request.uri().path().starts_with("/predis.admin."));
        let Some((parent, running)) = parent.and_then(|parent| Some((parent, self.1.running()?))) else {
            return Either::Left(self.0.call(request));
        };
        let name = request.uri().path()[1..].to_owned();
        let started_us = running.serving.clock.mono_us();
        let call = self.0.call(request);
        Either::Right(Box::pin(async move {
            let response = call.await?;
            let code =
                tonic::Status::from_header_map(response.headers()).map_or(Code::Ok, |status| status.code());
            if !matches!(code, Code::Unauthenticated | Code::Unimplemented) {
                running.server.span(
                    parent,
                    &name,
                    running.serving.clock.mono_us() - started_us,
                    code != Code::Ok,
                );
            }
            Ok(response)
        }))
    }
}
