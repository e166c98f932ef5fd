//! Reads and writes the Secrets of a pod's namespace, with the pod's service account.
//!
//! Every request has the Secret's name in its path, so a Role can limit all of them with `resourceNames`. No write replaces
//! data that the caller has not read.

use crate::error::Error;
use base64::{Engine, prelude::BASE64_STANDARD};
use reqwest::{Client, Method, StatusCode, header::CONTENT_TYPE, redirect};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    env, fs,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::runtime::Runtime;

/// Where the kubelet mounts the service account's token, the API server's CA and the namespace.
const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A Secret as it was read.
pub struct StoredSecret {
    name: String,
    resource_version: String,
    /// The values, in Base64.
    data: BTreeMap<String, String>,
}

impl StoredSecret {
    /// Returns the text under `key`.
    ///
    /// # Errors
    /// Fails if the key is missing, or its value is blank or not UTF-8.
    pub fn text(&self, key: &str) -> Result<String, Error> {
        let bytes = self.data.get(key).and_then(|value| BASE64_STANDARD.decode(value).ok());
        bytes
            .and_then(|bytes| String::from_utf8(bytes).ok())
            .filter(|text| !text.trim().is_empty())
            .ok_or_else(|| Error::Refused(format!("the Secret {} has no text in its key {key}", self.name)))
    }
}

/// A client of the API server for the Secrets of one namespace.
pub struct SecretStore {
    runtime: Runtime,
    client: Client,
    url: String,
    token: String,
}

impl SecretStore {
    /// Finds the API server and the credentials that Kubernetes gives to a pod.
    ///
    /// # Errors
    /// Fails outside a pod, and in a pod without a service account's token.
    pub fn of_this_pod() -> Result<SecretStore, Error> {
        let variable = |name| {
            env::var(name).map_err(|_| {
                Error::Refused(format!("{name} is not set: this command runs in a Kubernetes pod"))
            })
        };
        let server = authority(&variable("KUBERNETES_SERVICE_HOST")?, &variable("KUBERNETES_SERVICE_PORT")?);
        let read = |name| {
            let path = Path::new(ACCOUNT_DIR).join(name);
            fs::read_to_string(&path).map_err(|error| Error::at(&path, error))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(SecretStore {
            runtime: runtime.map_err(|error| Error::Failed(format!("cannot start a runtime: {error}")))?,
            client: client(&read("ca.crt")?)?,
            url: format!("https://{server}/api/v1/namespaces/{}/secrets", read("namespace")?.trim()),
            token: read("token")?.trim().to_owned(),
        })
    }

    /// Returns a Secret, or `None` if it does not exist.
    pub fn get(&self, name: &str) -> Result<Option<StoredSecret>, Error> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Metadata {
            resource_version: String,
        }
        #[derive(Deserialize)]
        struct Secret {
            metadata: Metadata,
            #[serde(default)]
            data: BTreeMap<String, String>,
        }

        let failed = |problem: String| Error::Failed(format!("cannot read the Secret {name}: {problem}"));
        let (status, body) = self.send(Method::GET, name, None).map_err(failed)?;
        match status {
            StatusCode::NOT_FOUND => return Ok(None),
            StatusCode::OK => {}
            _ => return Err(failed(rejection(status, &body))),
        }
        // The parser's own error might quote a value.
        let secret: Secret =
            serde_json::from_slice(&body).map_err(|_| failed("the reply is not a Secret".to_owned()))?;
        Ok(Some(StoredSecret {
            name: name.to_owned(),
            resource_version: secret.metadata.resource_version,
            data: secret.data,
        }))
    }

    /// Creates a Secret. Fails if another process has meanwhile created it with other values.
    pub fn create(&self, name: &str, entries: &[(&str, &str)]) -> Result<(), Error> {
        // Unlike POST, a server-side apply can be authorized by name. It overwrites the fields of its own manager, so each
        // call uses a new one.
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let metadata = json!({"name": name, "labels": {"app.kubernetes.io/managed-by": "predis"}});
        let body =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": encode(entries)});
        self.patch(name, &format!("predis-{nanos}"), "application/apply-patch+yaml", &body)
    }

    /// Sets these keys of a Secret. Fails if it has changed since it was read.
    pub fn update(&self, secret: &StoredSecret, entries: &[(&str, &str)]) -> Result<(), Error> {
        let body = json!({"metadata": {"resourceVersion": secret.resource_version}, "data": encode(entries)});
        self.patch(&secret.name, "predis", "application/merge-patch+json", &body)
    }

    fn patch(&self, name: &str, manager: &str, content_type: &str, body: &Value) -> Result<(), Error> {
        let failed = |problem: String| Error::Failed(format!("cannot write the Secret {name}: {problem}"));
        let path = format!("{name}?fieldManager={manager}");
        let (status, reply) = self.send(Method::PATCH, &path, Some((content_type, body))).map_err(failed)?;
        if status.is_success() { Ok(()) } else { Err(failed(rejection(status, &reply))) }
    }

    fn send(
        &self,
        method: Method,
        path: &str,
        content: Option<(&str, &Value)>,
    ) -> Result<(StatusCode, Vec<u8>), String> {
        let mut request =
            self.client.request(method, format!("{}/{path}", self.url)).bearer_auth(&self.token);
        if let Some((content_type, body)) = content {
            request = request.header(CONTENT_TYPE, content_type).body(body.to_string());
        }
        let exchange = async {
            let response = request.send().await?;
            Ok((response.status(), response.bytes().await?.to_vec()))
        };
        self.runtime.block_on(exchange).map_err(|error: reqwest::Error| with_causes(&error))
    }
}

/// Returns a client that trusts only the API server's CA.
fn client(ca_pem: &str) -> Result<Client, Error> {
    let failed = |problem: String| Error::Failed(format!("cannot set up TLS for the API server: {problem}"));
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(ca_pem.as_bytes()).flatten());
    let tls = ClientConfig::builder_with_provider(Arc::new(predis_net::crypto_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| failed(error.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(redirect::Policy::none())
        .timeout(REQUEST_TIMEOUT)
        .build()
        .map_err(|error| failed(with_causes(&error)))
}

/// Returns `HOST:PORT`. Kubernetes passes an IPv6 address without brackets.
fn authority(host: &str, port: &str) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn encode(entries: &[(&str, &str)]) -> Value {
    entries.iter().map(|(key, text)| (*key, BASE64_STANDARD.encode(text))).collect()
}

/// Describes an error reply of the API server.
fn rejection(status: StatusCode, body: &[u8]) -> String {
    let reply: Value = serde_json::from_slice(body).unwrap_or_default();
    reply["message"].as_str().map_or_else(|| status.to_string(), |message| format!("{status}: {message}"))
}

fn with_causes(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_of_the_api_server_gets_brackets() {
        assert_eq!(authority("fd00::1", "443"), "[fd00::1]:443");
        assert_eq!(authority("10.0.0.1", "443"), "10.0.0.1:443");
    }

    #[test]
    fn only_text_is_read_from_a_secret() {
        let data = [("token", "YWJj"), ("blank", "Cg=="), ("binary", "/w==")];
        let secret = StoredSecret {
            name: "admin".to_owned(),
            resource_version: "1".to_owned(),
            data: data.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        };
        assert_eq!(secret.text("token").unwrap(), "abc");
        for key in ["blank", "binary", "missing"] {
            assert!(secret.text(key).unwrap_err().to_string().ends_with(key));
        }
    }
}
