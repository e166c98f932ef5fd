//! Restricts node-to-node services to callers with a member certificate, if TLS is enabled.
//!
//! The same CA signs client certificates, so a valid certificate alone does not prove membership.

use super::{Caller, Shared};
use predis_access::{Access, Denial, DenialReason};
use predis_io::Peer;
use predis_tls::MEMBER_NAME;
use std::sync::Arc;
use tonic::{
    Request, Status,
    service::interceptor::{InterceptedService, Interceptor},
};

/// An interceptor that rejects callers without a member certificate.
#[derive(Clone)]
pub(super) struct MembersOnly {
    enforced: bool,
    access: Arc<Access>,
    service: &'static str,
}

impl Shared {
    /// Wraps a service so that only members may call it. `name` appears in errors and in the denial log.
    pub(super) fn for_members<S>(
        &self,
        name: &'static str,
        service: S,
    ) -> InterceptedService<S, MembersOnly> {
        let enforced = self.members_only;
        let access = self.access.clone();
        InterceptedService::new(service, MembersOnly { enforced, access, service: name })
    }
}

impl Interceptor for MembersOnly {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let caller = request.extensions().get::<Caller>().copied();
        if !self.enforced || caller.is_some_and(|caller| caller.peer == Peer::Member) {
            return Ok(request);
        }
        self.access.record_denial(Denial {
            reason: DenialReason::Certificate,
            context: "grpc",
            object: self.service.to_owned(),
            user: String::new(),
            client: caller.map(|caller| caller.addr.to_string()).unwrap_or_default(),
            resp: None,
        });
        let service = self.service;
        Err(Status::permission_denied(format!(
            "{service} is only for cluster members: the connection has no certificate with the DNS name \
             {MEMBER_NAME}"
        )))
    }
}
