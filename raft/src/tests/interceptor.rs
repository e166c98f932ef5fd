//! Faults that an interceptor injects into calls: delays, duplicates and lost replies.

use super::group::{Group, TIMEOUT, TestNetwork, name, set};
use crate::transport::{CallError, Channels};
use predis_io::{BoxedStream, CallFaults, Connector, Pending, RpcInterceptor};
use predis_meta::encode_command;
use predis_proto::raft::{ProposeRequest, raft_client::RaftClient};
use predis_types::ClusterId;
use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

/// Injects the same faults into every call, and records the calls.
struct FixedFaults {
    faults: CallFaults,
    seen: Mutex<Vec<String>>,
}

impl RpcInterceptor for FixedFaults {
    fn faults(&self, addr: &str, method: &str) -> CallFaults {
        self.seen.lock().unwrap().push(format!("{addr}{method}"));
        self.faults
    }
}

struct InterceptedNetwork(TestNetwork, Arc<FixedFaults>);

impl Connector for InterceptedNetwork {
    fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
        self.0.connect(addr)
    }

    fn interceptor(&self) -> Option<Arc<dyn RpcInterceptor>> {
        Some(self.1.clone())
    }
}

/// Proposes a change of a cluster setting, and injects `faults` into the call. Returns the call's result and the interceptor.
async fn propose(
    group: &Group,
    faults: CallFaults,
    timeout: Duration,
) -> (Result<(), CallError>, Arc<FixedFaults>) {
    let interceptor = Arc::new(FixedFaults { faults, seen: Mutex::default() });
    let channels = Channels::new(Arc::new(InterceptedNetwork(group.network.clone(), interceptor.clone())));
    let command = encode_command(&set("key", "value"));
    let request = ProposeRequest { cluster: ClusterId(7).to_string(), command: command.into() };
    let result = channels
        .call(&name(1), timeout, |channel| async move { RaftClient::new(channel).propose(request).await })
        .await;
    (result.map(drop), interceptor)
}

async fn wait_applied(group: &Group, index: u64) {
    let mut published = group.members[0].watch();
    let applied = published.wait_for(|published| published.index >= index);
    tokio::time::timeout(TIMEOUT, applied).await.expect("it is applied in time").unwrap();
}

#[tokio::test]
async fn a_duplicated_call_is_executed_twice_with_one_reply() {
    let group = Group::start(1).await;
    let before = group.members[0].published().index;
    let faults = CallFaults { duplicate_after: Some(Duration::from_millis(1)), ..CallFaults::default() };
    let (result, interceptor) = propose(&group, faults, TIMEOUT).await;
    result.unwrap();
    wait_applied(&group, before + 2).await;
    assert_eq!(*interceptor.seen.lock().unwrap(), ["node-1:1/predis.raft.v1.Raft/Propose"]);
}

#[tokio::test]
async fn a_call_whose_reply_is_lost_is_still_executed() {
    let group = Group::start(1).await;
    let before = group.members[0].published().index;
    let faults = CallFaults { drop_reply: true, ..CallFaults::default() };
    let (result, _) = propose(&group, faults, Duration::from_millis(300)).await;
    assert!(matches!(result, Err(CallError::TimedOut { .. })), "{result:?}");
    wait_applied(&group, before + 1).await;
}

#[tokio::test]
async fn a_call_delayed_beyond_its_timeout_is_never_sent() {
    let group = Group::start(1).await;
    let before = group.members[0].published().index;
    let faults = CallFaults { delay: Duration::from_secs(3600), ..CallFaults::default() };
    let (result, _) = propose(&group, faults, Duration::from_millis(50)).await;
    assert!(matches!(result, Err(CallError::TimedOut { .. })), "{result:?}");
    assert_eq!(group.members[0].published().index, before);
}
