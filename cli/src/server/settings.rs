//! Converts validated settings into the [`NodeConfig`] that a node boots with.

use super::{bind, container};
use crate::config::{File, parse_client_memory_limit};
use predis_cli_common::logging::Format;
use predis_node::{
    BootstrapConfig, NodeConfig, Profile, Start,
    config::{Ack, Advertise, ClientMemoryLimit, DEFAULT_QUERY_BUFFER_BYTES, TenantPlacement},
    tls::{ClientCertificates, TlsConfig},
};
use predis_types::{PartitionCount, parse_size};
use std::time::Duration;

/// The time constants of a cluster whose members are near each other.
pub(crate) fn profile() -> Profile {
    Profile::lan()
}

/// Returns the limit on the keys of both tiers, in bytes: as it is set, or else what the container's limit allows. That
/// default does not apply if `host_memory` limits the keys instead.
pub(super) fn memory_bytes(file: &File) -> Option<u64> {
    let default = || container::memory_budget().filter(|_| file.host_memory.is_none());
    file.memory.as_deref().and_then(|text| parse_size(text).ok()).or_else(default)
}

/// Returns the limit on the host memory that keys take, in bytes.
pub(super) fn host_memory_bytes(file: &File) -> Option<u64> {
    file.host_memory.as_deref().and_then(|text| parse_size(text).ok())
}

/// How much a client may send ahead of the replies that it reads, in bytes.
pub(super) fn query_buffer_bytes(file: &File) -> usize {
    let bytes = parse_size(&file.client_query_buffer_limit);
    bytes.map_or(DEFAULT_QUERY_BUFFER_BYTES, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
}

/// Returns the limit on the buffers of all clients together.
pub(super) fn client_memory_limit(file: &File) -> ClientMemoryLimit {
    file.maxmemory_clients.as_deref().and_then(parse_client_memory_limit).unwrap_or_default()
}

/// Returns the format of log lines.
pub(crate) fn log_format(file: &File) -> Format {
    if file.log_format == "json" { Format::Json } else { Format::Text }
}

/// Returns true if `bootstrap_node` names this node.
pub(crate) fn is_bootstrap_node(file: &File) -> bool {
    file.founder.is_some() && file.founder == file.name
}

/// The node that checked settings describe.
pub(super) fn node(file: &File, bootstrap: bool) -> NodeConfig {
    let start = match &file.join {
        None if bootstrap => Start::Bootstrap(founding(file)),
        seeds if bootstrap || is_bootstrap_node(file) => {
            Start::JoinOrBootstrap(seeds.clone().unwrap_or_default(), founding(file))
        }
        Some(seeds) => Start::Join(seeds.clone()),
        None => Start::Resume,
    };
    NodeConfig {
        name: file.name.clone().unwrap_or_default(),
        commit: crate::version::commit(),
        listen: file.listen.clone(),
        proxy_listen: file.proxy_listen.clone(),
        grpc: file.grpc.clone(),
        metrics: file.metrics.clone(),
        advertise: Advertise {
            host: file.advertise.clone(),
            resp: file.advertise_listen.clone(),
            grpc: file.advertise_grpc.clone(),
            metrics: file.advertise_metrics.clone(),
        },
        group: file.group.clone(),
        zone: file.zone.clone(),
        region: file.region.clone(),
        weight: file.weight,
        memory_bytes: memory_bytes(file),
        host_memory_bytes: host_memory_bytes(file),
        tls: tls(file),
        start,
        max_clients: file.max_clients as usize,
        timeout_s: u64::from(file.timeout),
        query_buffer_bytes: query_buffer_bytes(file),
        client_memory_limit: client_memory_limit(file),
        exposed: !file.insecure && file.ports().any(|(_, addr)| bind::is_exposed(addr)),
        profile: Profile {
            forget_stopped: (file.forget_stopped_after > 0)
                .then(|| Duration::from_secs(file.forget_stopped_after.into())),
            ..profile()
        },
        access: Default::default(),
        standalone: None,
    }
}

/// The TLS of a node, if it is configured.
pub(crate) fn tls(file: &File) -> Option<TlsConfig> {
    let (Some(authority), Some(certificate), Some(key)) =
        (&file.tls_authority, &file.tls_certificate, &file.tls_key)
    else {
        return None;
    };
    Some(TlsConfig {
        authority: authority.clone(),
        certificate: certificate.clone(),
        key: key.clone(),
        clients: match file.tls_clients.as_str() {
            "optional" => ClientCertificates::Optional,
            _ => ClientCertificates::Required,
        },
    })
}

/// What is founded; the digest of the first user's token is added by whoever makes the token.
fn founding(file: &File) -> BootstrapConfig {
    BootstrapConfig {
        partitions: PartitionCount::new(file.partitions).unwrap_or_default(),
        copies: file.copies,
        policy: file.policy.clone(),
        // The schema allows for nothing else.
        ack: file.ack.parse().unwrap_or(Ack::Async),
        placement: file.placement.parse().unwrap_or(TenantPlacement::Spread),
        round_trip_ms: file.round_trip_ms,
        admin: file.admin_sha256.clone().filter(|_| file.require_auth),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exposed(addr: &str, insecure: bool) -> bool {
        node(&File { metrics: addr.to_owned(), insecure, ..File::default() }, false).exposed
    }

    #[test]
    fn a_node_knows_whether_others_reach_it_and_that_must_not_be() {
        assert!(exposed("192.0.2.1:9090", false));
        assert!(!exposed("192.0.2.1:9090", true) && !exposed("127.0.0.1:9090", false));
    }

    #[test]
    fn a_node_founds_or_joins_or_goes_on() {
        let seeds = vec!["192.0.2.1:7379".to_owned()];
        let file = File { join: Some(seeds.clone()), copies: 3, ..File::default() };
        assert_eq!(node(&File::default(), false).start, Start::Resume);
        assert_eq!(node(&file, false).start, Start::Join(seeds.clone()));
        let Start::JoinOrBootstrap(peers, founding) = node(&file, true).start else {
            panic!("it asks its peers first")
        };
        assert_eq!(peers, seeds);
        assert_eq!((founding.copies, founding.partitions), (3, PartitionCount::default()));
    }

    #[test]
    fn the_defaults_are_those_of_a_node() {
        let node = node(&File::default(), true);
        assert_eq!(node.start, Start::Bootstrap(BootstrapConfig::default()));
        assert_eq!(node.query_buffer_bytes, DEFAULT_QUERY_BUFFER_BYTES);
    }

    #[test]
    fn the_registry_agrees_with_the_crates_that_it_cannot_use() {
        let file = File::default();
        assert_eq!(file.group, predis_node::config::DEFAULT_GROUP);
        assert_eq!(file.log, predis_cli_common::logging::DEFAULT);
        assert_eq!(log_format(&file), Format::default());
        let (min, max) = predis_kernels::Layout::BYTES.into_inner();
        assert_eq!(predis_settings::DEVICE_MEMORY.kind, predis_settings::Type::Size(min, max));
    }
}
