//! The sockets that a node listens on.

use super::BootError;
use crate::{config::NodeConfig, io::Io, planes::Planes, standalone::UserSockets};
use predis_io::{Binder, Listener, SharedListener};
use predis_meta::Addresses;
use predis_tls::{Port, Tls};
use std::{io as stdio, sync::Arc};

/// The listener of each port, wrapped in TLS if that is enabled.
pub(super) struct Ports {
    pub(super) resp: SharedListener,
    /// The port for clients without cluster support. In standalone mode, it is the `port` and `tls-port` of `redis.conf`.
    pub(super) proxy: Option<SharedListener>,
    /// The sockets on which a standalone node accepts clients. The `proxy` listener accepts from all of them.
    pub(super) user_sockets: Option<Arc<UserSockets>>,
    pub(super) grpc: SharedListener,
    pub(super) metrics: Box<dyn Listener>,
    /// The advertised addresses.
    pub(super) addrs: Addresses,
    /// The RESP address for other members, if clients use a different one.
    pub(super) inner_resp: Option<String>,
}

impl Ports {
    pub(super) async fn bind(
        config: &NodeConfig,
        io: &Io,
        planes: &Planes,
        tls: Option<&Arc<Tls>>,
    ) -> Result<Ports, BootError> {
        let secure = |what: &'static str, port: Port, addr: &str, bound: stdio::Result<Box<dyn Listener>>| {
            let bound = bound.map_err(|source| BootError::Bind { what, addr: addr.to_owned(), source })?;
            Ok::<_, BootError>(match tls {
                Some(tls) => tls.listener(port, bound),
                None => bound,
            })
        };
        let bind = async |what: &'static str, port: Port, addr: &str| {
            secure(what, port, addr, io.binder.bind(addr).await)
        };
        let user_sockets = match &config.standalone {
            Some(standalone) => Some(UserSockets::open(&standalone.settings, io).await?),
            None => None,
        };
        let resp = bind("RESP", Port::Resp, &config.listen).await?;
        let grpc = planes
            .for_control(async {
                secure("gRPC", Port::Grpc, &config.grpc, bind_grpc(&*io.binder, &config.grpc).await)
            })
            .await?;
        let metrics = planes.for_control(bind("metrics", Port::Metrics, &config.metrics)).await?;
        let proxy = match (&user_sockets, &config.proxy_listen) {
            (Some(sockets), _) => Some(SharedListener::new(sockets.listener().await)),
            (None, Some(addr)) => {
                Some(SharedListener::new(bind("the proxy endpoint", Port::Proxy, addr).await?))
            }
            (None, None) => None,
        };
        let overrides = config.advertise.clone();
        let bound = advertised(config, &config.listen, resp.as_ref())?;
        let inner_resp = (overrides.resp.is_some() && overrides.host.is_some()).then(|| bound.clone());
        let addrs = Addresses {
            resp: overrides.resp.unwrap_or(bound),
            grpc: overrides.grpc.unwrap_or(advertised(config, &config.grpc, grpc.as_ref())?),
            metrics: overrides.metrics.unwrap_or(advertised(config, &config.metrics, metrics.as_ref())?),
        };
        Ok(Ports {
            resp: SharedListener::new(resp),
            proxy,
            user_sockets,
            grpc: SharedListener::new(grpc),
            metrics,
            addrs,
            inner_resp,
        })
    }
}

/// Listens for gRPC and for member links. Links move to the data plane, and have no pings of their own while they are idle.
async fn bind_grpc(binder: &dyn Binder, addr: &str) -> stdio::Result<Box<dyn Listener>> {
    let listener = binder.bind_movable(addr).await?;
    listener.set_keepalive(Some(predis_grpc::KEEP_ALIVE))?;
    Ok(listener)
}

/// Returns the address to advertise: the advertised host or else the listen host, with the port that was actually bound.
fn advertised(config: &NodeConfig, listen_addr: &str, listener: &dyn Listener) -> stdio::Result<String> {
    let host = listen_addr.rsplit_once(':').map_or(listen_addr, |(host, _)| host);
    let host = config.advertise.host.as_deref().unwrap_or(host);
    Ok(format!("{host}:{}", listener.local_addr()?.port()))
}
