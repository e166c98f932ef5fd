//! The admin API's `Config` service, which reads and changes the cluster settings.

use super::{change::Admin, guard::Permit, membership::fetch_leader_report};
use predis_cluster::links;
use predis_leader::regions;
use predis_meta::ClusterState;
use predis_persistence::append_log;
use predis_proto::{
    admin::{self, GetConfigReply, GetConfigRequest, SetConfigReply, SetConfigRequest, config_server},
    node::HeardReply,
};
use predis_settings::{HOME_REGION, MIN_IN_SYNC, REGION_COPIES, ROUND_TRIP, Setting, ctl_settings, find_ctl};
use predis_types::NodeId;
use tonic::{Request, Response, Status};

pub(super) struct Config(pub(super) Admin);

/// Rejects a decrease of `round-trip-ms`, because members may still use leases that are scaled to the highest committed value.
/// Rejects any change while a live member has not reported its value, because its release may not follow that rule.
fn check_round_trip(
    state: &ClusterState,
    value: Option<&str>,
    local_ms: u32,
    report: &HeardReply,
) -> Result<(), Status> {
    let minimum = links::configured_ms(state).max(local_ms);
    let requested = value.and_then(|value| value.parse().ok()).unwrap_or(0);
    if requested < minimum {
        return Err(Status::failed_precondition(format!(
            "{ROUND_TRIP}: must be at least {minimum}, the value that members already use, got {requested}"
        )));
    }
    let has_reported = |node: NodeId| {
        report.members.iter().any(|member| member.node_id == node.0 && member.judges_by_ms.is_some())
    };
    match state.nodes().values().find(|member| member.is_up() && !has_reported(member.id)) {
        None => Ok(()),
        Some(member) => Err(Status::failed_precondition(format!(
            "{ROUND_TRIP}: node {} has not reported the value that it uses: upgrade it, or try again in a \
             moment",
            member.id
        ))),
    }
}

fn describe(setting: &Setting, state: &ClusterState) -> admin::Setting {
    admin::Setting {
        name: setting.name.to_owned(),
        value: setting.value(state).to_owned(),
        default: setting.default.unwrap_or_default().to_owned(),
        rule: setting.ctl_rule.unwrap_or_default().to_owned(),
        summary: setting.ctl_summary.unwrap_or(setting.summary).to_owned(),
    }
}

#[tonic::async_trait]
impl config_server::Config for Config {
    async fn get(&self, request: Request<GetConfigRequest>) -> Result<Response<GetConfigReply>, Status> {
        let read = self.0.read_for(&Permit::of(&request)?).await?;
        let settings = ctl_settings().into_iter().map(|setting| describe(setting, &read.state));
        Ok(Response::new(GetConfigReply { settings: settings.collect() }))
    }

    async fn set(&self, request: Request<SetConfigRequest>) -> Result<Response<SetConfigReply>, Status> {
        let permit = Permit::of(&request)?;
        let SetConfigRequest { name, value } = request.into_inner();
        let setting = find_ctl(&name).map_err(Status::not_found)?;
        if let Some(value) = &value {
            setting.check(value).map_err(Status::invalid_argument)?;
        }
        let shared = &self.0.shared;
        let report = if name == ROUND_TRIP.name {
            fetch_leader_report(shared, shared.timeout / 4).await
        } else {
            HeardReply::default()
        };
        let changed = self.0.change(&permit, |state, _| {
            if state.config().get(&name) == value.as_ref() {
                return Ok(None);
            }
            ensure_no_pending_recovery(state, &name)?;
            append_log::ensure_supported(
                state.metadata_version(),
                &name,
                value.as_deref().or(setting.default).unwrap_or_default(),
            )
            .map_err(|reason| Status::failed_precondition(format!("{name}: {reason}")))?;
            if name == ROUND_TRIP.name {
                check_round_trip(state, value.as_deref(), shared.round_trip_ms, &report)?;
            }
            if name == MIN_IN_SYNC.name {
                check_min_in_sync(state, value.as_deref())?;
            }
            Ok(Some(state.plan_config_change(&name, value.clone())))
        });
        changed.await?;
        Ok(Response::new(SetConfigReply {}))
    }
}

/// Rejects a `min-in-sync` above the replication factor, with which no quorum write could ever be acknowledged.
fn check_min_in_sync(state: &ClusterState, minimum: Option<&str>) -> Result<(), Status> {
    let replication_factor = state.cluster().map_or(u8::MAX, |cluster| cluster.copies);
    match minimum
        .and_then(|minimum| minimum.parse::<u8>().ok())
        .filter(|minimum| *minimum > replication_factor)
    {
        None => Ok(()),
        Some(minimum) => Err(Status::failed_precondition(format!(
            "{MIN_IN_SYNC}: must be at most {replication_factor}, the replication factor, got {minimum}"
        ))),
    }
}

/// Rejects changes to the region settings while partitions wait for an operator to recover them from asynchronous replicas.
fn ensure_no_pending_recovery(state: &ClusterState, name: &str) -> Result<(), Status> {
    let waiting = if [HOME_REGION.name, REGION_COPIES.name].contains(&name) {
        regions::awaiting_recovery(state).count()
    } else {
        0
    };
    if waiting == 0 {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "{name}: cannot be changed while {waiting} partitions wait for an operator: run predis ctl cluster \
         recover first"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::bootstrapped_state;
    use predis_proto::node::Heard;

    #[test]
    fn min_in_sync_cannot_exceed_the_replication_factor() {
        let state = bootstrapped_state();
        let replication_factor = state.cluster().unwrap().copies;
        assert!(check_min_in_sync(&state, Some(&replication_factor.to_string())).is_ok());
        assert!(check_min_in_sync(&state, None).is_ok() && check_min_in_sync(&state, Some("auto")).is_ok());
        let error = check_min_in_sync(&state, Some(&(replication_factor + 1).to_string())).unwrap_err();
        assert!(error.message().contains(&format!("at most {replication_factor}")), "{error}");
    }

    #[test]
    fn the_round_trip_can_only_increase_and_only_if_all_members_report_theirs() {
        let state = bootstrapped_state();
        let report_with = |judges_by_ms| {
            let members =
                state.nodes().keys().map(|node| Heard { node_id: node.0, judges_by_ms, ..Heard::default() });
            HeardReply { members: members.collect(), ..HeardReply::default() }
        };
        let check = |value, local_ms, judges_by_ms| {
            let checked = check_round_trip(&state, value, local_ms, &report_with(judges_by_ms));
            checked.map_err(|status| status.message().to_owned())
        };
        assert_eq!(check(Some("200"), 100, Some(100)), Ok(()));
        assert_eq!(check(None, 0, Some(0)), Ok(()));
        for (value, got) in [(Some("99"), "got 99"), (None, "got 0")] {
            let error = check(value, 100, Some(100)).unwrap_err();
            assert!(error.contains("must be at least 100") && error.ends_with(got), "{error}");
        }
        assert!(
            check(Some("200"), 100, None).unwrap_err().contains("has not reported the value that it uses")
        );
    }
}
