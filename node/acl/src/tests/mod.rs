//! Tests of the rules, and of the changes that they make to a cluster's users.

mod files;
mod rules;
mod users;

use crate::*;
use predis_meta::{
    Ack, Action, Addresses, ClusterState, MetaCommand, NewMember, NewTenant, TenantPlacement, TenantSettings,
    User, VERSION,
};
use predis_resp::lookup;
use predis_types::{ClusterId, NodeId, PartitionCount, TenantId};

const ADMIN: Author = Author { tenant: TenantId(0), manages_tokens: true };
const DEFAULT: Author = Author { tenant: TenantId(0), manages_tokens: false };

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn check(permissions: &Permissions, command: &str) -> Result<(), Denied> {
    let args = words(command);
    permissions.check(lookup(&args).unwrap(), &args)
}

fn member(id: u64, metadata_version: u32) -> NewMember {
    let addr = |port: u16| format!("node-{id}:{port}");
    NewMember {
        id: NodeId(id),
        name: format!("node-{id}"),
        addrs: Addresses { resp: addr(1), grpc: addr(2), metrics: addr(3) },
        zone: String::new(),
        region: String::new(),
        weight: 100,
        metadata_version,
    }
}

fn tenant(id: u32, name: &str) -> NewTenant {
    let settings = TenantSettings::unlimited(Ack::Async, "lru");
    NewTenant { id: TenantId(id), name: name.to_owned(), placement: TenantPlacement::Spread, settings }
}

/// The metadata of a cluster with the tenants 0 and 1.
struct Cluster(ClusterState);

impl Cluster {
    fn new() -> Cluster {
        Cluster::of_version(VERSION)
    }

    fn of_version(version: u32) -> Cluster {
        let mut cluster = Cluster(ClusterState::new());
        let partitions = PartitionCount::new(1).unwrap();
        cluster.apply(Action::create_test_cluster(ClusterId(1), partitions, 1, member(1, version)));
        cluster.apply(Action::CreateTenant { tenant: tenant(1, "shop") });
        cluster
    }

    fn apply(&mut self, action: Action) {
        let command = MetaCommand { at_ms: 5, actor: "test".to_owned(), action };
        command.encode_at(self.0.metadata_version().min(VERSION)).unwrap();
        self.0.apply(self.0.applied_index() + 1, &command).unwrap();
        self.0.check().unwrap();
    }

    /// Executes `ACL SETUSER line`.
    fn set(&mut self, author: Author, line: &str) -> Result<(), ChangeError> {
        let args = words(line);
        let (name, rules) = (args[0], &args[1..]);
        let command =
            SetUser { author, name, rules, channels: ChannelDefault::None, requirepass: None, now_ms: 5 };
        let user = command.user(&self.0)?;
        while let Some(action) = action_to_store(&self.0, name, user.as_ref())? {
            self.apply(action);
        }
        Ok(())
    }

    fn user(&self, name: &str) -> &User {
        &self.0.users()[name]
    }

    fn may(&self, name: &str, command: &str) -> bool {
        self.0.users().get(name).is_some_and(|user| check(&Permissions::of_user(user), command).is_ok())
    }
}
