//! Decodes the bootstrap command of the first release, which labelled it as the unreleased version 3.
//!
//! That release assumed no support for version 4 until a cluster existed. Version 3 has no field for the bootstrap node's
//! metadata version, so it is appended to the metrics address: `HOST:PORT;4`. Every uncompacted log of that release begins with
//! this command, and nothing else uses the format. The types are frozen: change only the conversion to version 4 (`next`).

use super::{self as next};
use crate::version::chain::{Nothing, Versioned};
use predis_types::{Incarnation, NodeId};
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MetaCommand {
    at_ms: u64,
    actor: String,
    action: Action,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Action {
    CreateCluster {
        info: next::ClusterInfo,
        founder: Founder,
        incarnation: Incarnation,
        tenant: next::NewTenant,
        placement: Vec<Vec<NodeId>>,
        config: BTreeMap<String, String>,
        users: Vec<next::NewUser>,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Founder {
    id: NodeId,
    name: String,
    addrs: next::Addresses,
    zone: String,
    region: String,
    weight: u32,
}

impl Versioned for MetaCommand {
    const VERSION: u32 = 3;
    type Previous = Nothing;

    fn migrate(previous: Nothing) -> Self {
        match previous {}
    }
}

impl MetaCommand {
    pub(super) fn into_next(self) -> next::MetaCommand {
        let MetaCommand { at_ms, actor, action } = self;
        let Action::CreateCluster { info, founder, incarnation, tenant, placement, config, users } = action;
        let founder = founder.into_next();
        let action =
            next::Action::CreateCluster { info, founder, incarnation, tenant, placement, config, users };
        next::MetaCommand { at_ms, actor, action }
    }
}

impl Founder {
    fn into_next(self) -> next::NewMember {
        let Founder { id, name, addrs, zone, region, weight } = self;
        let metrics = addrs.metrics.strip_suffix(";4").unwrap_or(&addrs.metrics).to_owned();
        let addrs = next::Addresses { metrics, ..addrs };
        next::NewMember { id, name, addrs, zone, region, weight, metadata_version: 4 }
    }
}
