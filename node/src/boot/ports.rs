//! The sockets that a node listens on.

use super::BootError;
use crate::{
    config::NodeConfig,
    io::{Io, Listener, SharedListener},
    planes::Planes,
    standalone::UserSockets,
    tls::{Port, Tls},
};
use predis_meta::Addresses;
use std::{io as stdio, sync::Arc};

/// One listener a port, finished with TLS where there is some.
pub(super) struct Ports {
    pub(super) resp: SharedListener,
    /// The proxy endpoint, which in standalone mode is the user's port.
    pub(super) proxy: Option<SharedListener>,
    /// The sockets behind `proxy` in standalone mode.
    pub(super) user_sockets: Option<Arc<UserSockets>>,
    pub(super) grpc: Box<dyn Listener>,
    pub(super) metrics: Box<dyn Listener>,
    /// As others should dial them.
    pub(super) addrs: Addresses,
    /// Where members reach RESP, if clients do elsewhere.
    pub(super) inner_resp: Option<String>,
}

impl Ports {
    pub(super) async fn bind(
        config: &NodeConfig,
        io: &Io,
        planes: &Planes,
        tls: Option<&Arc<Tls>>,
    ) -> Result<Ports, BootError> {
        let bind = async |what: &'static str, port: Port, addr: &str| {
            let bound = io.binder.bind(addr).await;
            let bound = bound.map_err(|source| BootError::Bind { what, addr: addr.to_owned(), source })?;
            Ok::<_, BootError>(match tls {
                Some(tls) => tls.listener(port, bound),
                None => bound,
            })
        };
        let user_sockets = match &config.standalone {
            Some(standalone) => Some(UserSockets::open(&standalone.settings.listen, io).await?),
            None => None,
        };
        let resp = bind("RESP", Port::Resp, &config.listen).await?;
        let grpc = planes.for_control(bind("gRPC", Port::Grpc, &config.grpc)).await?;
        let metrics = planes.for_control(bind("metrics", Port::Metrics, &config.metrics)).await?;
        let proxy = match (&user_sockets, &config.proxy_listen) {
            (Some(sockets), _) => Some(SharedListener::new(sockets.listener().await)),
            (None, Some(addr)) => {
                Some(SharedListener::new(bind("the proxy endpoint", Port::Proxy, addr).await?))
            }
            (None, None) => None,
        };
        let (told, bound) = (config.advertise.clone(), advertised(config, &config.listen, resp.as_ref())?);
        let inner_resp = (told.resp.is_some() && told.host.is_some()).then(|| bound.clone());
        let addrs = Addresses {
            resp: told.resp.unwrap_or(bound),
            grpc: told.grpc.unwrap_or(advertised(config, &config.grpc, grpc.as_ref())?),
            metrics: told.metrics.unwrap_or(advertised(config, &config.metrics, metrics.as_ref())?),
        };
        Ok(Ports { resp: SharedListener::new(resp), proxy, user_sockets, grpc, metrics, addrs, inner_resp })
    }
}

/// The advertised host, or the one listened on, with the port bound.
fn advertised(config: &NodeConfig, asked: &str, listener: &dyn Listener) -> stdio::Result<String> {
    let host = asked.rsplit_once(':').map_or(asked, |(host, _)| host);
    let host = config.advertise.host.as_deref().unwrap_or(host);
    Ok(format!("{host}:{}", listener.local_addr()?.port()))
}
