//! Outgoing connections to other members. They use mutual TLS, so both sides prove that they belong to this cluster.

use super::{Tls, member_stream::MemberStream, peer, reasons};
use predis_io::{BoxedStream, Connector, Pending};
use predis_types::lock;
use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};
use tokio_rustls::TlsConnector;

/// Opens mutual TLS connections to other members.
pub(super) struct MemberConnector {
    tls: Arc<Tls>,
    inner: Arc<dyn Connector>,
    error_log: Arc<ErrorLog>,
}

/// The last TLS error for each address. Members reconnect often, so an error is logged only if it differs from the last one.
#[derive(Default)]
pub(super) struct ErrorLog(Mutex<BTreeMap<String, String>>);

impl ErrorLog {
    pub(super) fn log(&self, addr: &str, reason: &str) {
        let mut last_errors = lock(&self.0);
        if last_errors.get(addr).is_none_or(|last| last != reason) {
            tracing::warn!(addr, reason, "cannot open a TLS connection to a member");
            last_errors.insert(addr.to_owned(), reason.to_owned());
        }
    }

    pub(super) fn clear(&self, addr: &str) {
        lock(&self.0).remove(addr);
    }
}

impl MemberConnector {
    pub(super) fn new(tls: Arc<Tls>, inner: Arc<dyn Connector>) -> MemberConnector {
        MemberConnector { tls, inner, error_log: Arc::default() }
    }
}

impl Connector for MemberConnector {
    fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
        let tls = self.tls.clone();
        let error_log = self.error_log.clone();
        let addr = addr.to_owned();
        let connecting = self.inner.connect(&addr);
        Box::pin(async move {
            let stream = connecting.await?;
            let config = tls.configs.current().member.clone();
            match TlsConnector::from(config).connect(peer::member_name(), stream).await {
                Ok(stream) => Ok(Box::new(MemberStream::new(stream, tls, error_log, addr)) as BoxedStream),
                Err(error) => {
                    let (outcome, reason) = reasons::classify(&error);
                    tls.handshakes.record(None, outcome);
                    error_log.log(&addr, &reason);
                    Err(io::Error::new(error.kind(), format!("TLS: {reason}")))
                }
            }
        })
    }
}
