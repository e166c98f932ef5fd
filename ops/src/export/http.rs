//! One POST on a connection of its own. Follows no redirection, and names no path: a webhook's is its secret.

use crate::config::Config;
use http_body_util::{BodyExt, Limited};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use predis_client::{Connector, Tcp, Tls};
use std::{error::Error, net::IpAddr, path::Path};

const SYSTEM_AUTHORITIES: [&str; 2] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

pub(super) struct Post {
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: String,
}

#[derive(Default)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) retry_after_s: Option<u64>,
    pub(super) body: String,
}

#[derive(Clone)]
pub(super) struct Endpoint {
    uri: Uri,
    addr: String,
    tls: Option<Tls>,
}

impl Endpoint {
    pub(super) fn new(url: &str, config: &Config, has_credentials: bool) -> Result<Endpoint, String> {
        let uri: Uri = url.parse().map_err(|error| format!("invalid URL: {error}"))?;
        let host = uri.host().unwrap_or_default();
        let is_local = host == "localhost"
            || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let tls = match uri.scheme_str() {
            Some("http") if is_local || !has_credentials => None,
            Some("https") => {
                let file = config
                    .ca_file
                    .as_deref()
                    .or(SYSTEM_AUTHORITIES.map(Path::new).into_iter().find(|path| path.exists()));
                Some(
                    Tls::read(file.ok_or("no system CA certificates were found: set ca_file")?, None)
                        .map_err(|error| error.to_string())?,
                )
            }
            _ => {
                return Err("the URL must use https; http is allowed only for loopback addresses or \
                    without credentials"
                    .to_owned());
            }
        };
        Ok(Endpoint {
            addr: format!("{host}:{}", uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 })),
            uri,
            tls,
        })
    }

    pub(super) fn host(&self) -> String {
        self.uri.authority().map(ToString::to_string).unwrap_or_default()
    }

    pub(super) async fn post(
        &self,
        Post { headers, body }: Post,
    ) -> Result<Answer, Box<dyn Error + Send + Sync>> {
        let mut stream = Tcp.connect(&self.addr).await?;
        if let Some(tls) = &self.tls {
            stream = tls.resp(&self.addr, stream).await?;
        }
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        let request = Request::post(self.uri.path_and_query().map_or("/", |path| path.as_str()))
            .header("host", self.host());
        let request = headers
            .into_iter()
            .fold(request, |request, (name, value)| request.header(name, value))
            .body(body)?;
        let answered = async move {
            let (head, body) = sender.send_request(request).await?.into_parts();
            let retry_after_s =
                head.headers.get("retry-after").and_then(|value| value.to_str().ok()?.parse().ok());
            let body =
                Limited::new(body, 64 << 10).collect().await.map(|body| body.to_bytes()).unwrap_or_default();
            Ok(Answer {
                status: head.status.as_u16(),
                retry_after_s,
                body: String::from_utf8_lossy(&body).into_owned(),
            })
        };
        tokio::join!(answered, connection).0
    }
}
