//! Restricts node-to-node services to callers with a member certificate, if TLS is enabled.
//!
//! The same CA signs client certificates, so a valid certificate alone does not prove membership.

use super::Caller;
use predis_access::{Access, Denial, DenialReason};
use predis_io::Peer;
use predis_tls::MEMBER_NAME;
use std::sync::Arc;
use tonic::{
    Request, Status,
    server::NamedService,
    service::interceptor::{InterceptedService, Interceptor},
};

/// Rejects callers without a member certificate.
#[derive(Clone)]
pub struct MembersOnly {
    /// Whether a certificate is required. Without TLS, every caller is accepted.
    pub is_enforced: bool,
    /// Records the denied calls.
    pub access: Arc<Access>,
}

impl MembersOnly {
    /// Wraps a service so that only members may call it.
    pub fn restrict<S: NamedService>(
        &self,
        service: S,
    ) -> InterceptedService<S, impl Interceptor + Clone + use<S>> {
        let members = self.clone();
        InterceptedService::new(service, move |request| members.check(S::NAME, request))
    }

    pub(super) fn check(&self, service: &str, request: Request<()>) -> Result<Request<()>, Status> {
        let caller = request.extensions().get::<Caller>().copied();
        if !self.is_enforced || caller.is_some_and(|caller| caller.peer == Peer::Member) {
            return Ok(request);
        }
        self.access.record_denial(Denial {
            reason: DenialReason::Certificate,
            context: "grpc",
            object: service.to_owned(),
            user: String::new(),
            client: caller.map(|caller| caller.addr.to_string()).unwrap_or_default(),
            resp: None,
        });
        Err(Status::permission_denied(format!(
            "{service} is only for cluster members: the connection has no certificate with the DNS name \
             {MEMBER_NAME}"
        )))
    }
}
