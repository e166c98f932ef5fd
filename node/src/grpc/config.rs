//! The admin API's `Config` service: the dynamic settings.

use super::{
    change::Admin,
    guard::Permit,
    membership::ask_what_was_heard,
    settings::{SETTINGS, Setting},
};
use crate::{
    agent::MIN_IN_SYNC,
    links::{self, ROUND_TRIP},
    regions::{self, HOME_REGION, REGION_COPIES},
};
use predis_meta::{Action, ClusterState, Expect};
use predis_proto::{
    admin::{self, GetConfigReply, GetConfigRequest, SetConfigReply, SetConfigRequest, config_server},
    node::HeardReply,
};
use predis_server::append_log;
use predis_types::NodeId;
use tonic::{Request, Response, Status};

/// The service.
pub(super) struct Config(pub(super) Admin);

/// Refuses a shorter round trip: leases may last as long as the longest one that was ever agreed on lets them. And any
/// while a member may not know that, because it does not say by which one it judges.
fn check_round_trip(
    state: &ClusterState,
    value: Option<&str>,
    judged_ms: u32,
    heard: &HeardReply,
) -> Result<(), Status> {
    let least = links::agreed_ms(state).max(judged_ms);
    let wanted = value.and_then(|value| value.parse().ok()).unwrap_or(0);
    if wanted < least {
        return Err(Status::failed_precondition(format!(
            "{ROUND_TRIP}: must be at least {least}, the value that members already use, got {wanted}"
        )));
    }
    let says = |node: NodeId| {
        heard.members.iter().any(|member| member.node_id == node.0 && member.judges_by_ms.is_some())
    };
    match state.nodes().values().find(|member| member.is_up() && !says(member.id)) {
        None => Ok(()),
        Some(member) => Err(Status::failed_precondition(format!(
            "{ROUND_TRIP}: node {} has not reported the value that it uses: upgrade it, or try again in a \
             moment",
            member.id
        ))),
    }
}

#[tonic::async_trait]
impl config_server::Config for Config {
    async fn get(&self, request: Request<GetConfigRequest>) -> Result<Response<GetConfigReply>, Status> {
        let read = self.0.read_for(&Permit::of(&request)?).await?;
        let now = read.state.config();
        let settings = SETTINGS.iter().map(|setting| admin::Setting {
            name: setting.name.to_owned(),
            value: now.get(setting.name).map_or(setting.default, String::as_str).to_owned(),
            default: setting.default.to_owned(),
            rule: setting.rule.to_owned(),
            summary: setting.summary.to_owned(),
        });
        Ok(Response::new(GetConfigReply { settings: settings.collect() }))
    }

    async fn set(&self, request: Request<SetConfigRequest>) -> Result<Response<SetConfigReply>, Status> {
        let permit = Permit::of(&request)?;
        let SetConfigRequest { name, value } = request.into_inner();
        let setting = Setting::named(&name)?;
        if let Some(value) = &value {
            setting.check(value)?;
        }
        let shared = &self.0.shared;
        let heard = if name == ROUND_TRIP {
            ask_what_was_heard(shared, shared.limit / 4).await
        } else {
            HeardReply::default()
        };
        let changed = self.0.change(&permit, |state, _| {
            let now = state.config().get(&name);
            if now == value.as_ref() {
                return Ok(None);
            }
            ensure_nothing_waits(state, &name)?;
            append_log::ensure_supported(state.level(), &name, value.as_deref().unwrap_or(setting.default))
                .map_err(|reason| Status::failed_precondition(format!("{name}: {reason}")))?;
            if name == ROUND_TRIP {
                check_round_trip(state, value.as_deref(), shared.round_trip_ms, &heard)?;
            }
            if name == MIN_IN_SYNC {
                ensure_copies(state, value.as_deref())?;
            }
            let expect = now.cloned().map_or(Expect::Absent, Expect::Value);
            Ok(Some(Action::SetConfig { key: name.clone(), value: value.clone(), expect }))
        });
        changed.await?;
        Ok(Response::new(SetConfigReply {}))
    }
}

/// Refuses to have more copies waited for than partitions have: no write under quorum could ever be acknowledged.
fn ensure_copies(state: &ClusterState, least: Option<&str>) -> Result<(), Status> {
    let copies = state.cluster().map_or(u8::MAX, |cluster| cluster.copies);
    match least.and_then(|least| least.parse::<u8>().ok()).filter(|least| *least > copies) {
        None => Ok(()),
        Some(least) => Err(Status::failed_precondition(format!(
            "{MIN_IN_SYNC}: must be at most {copies}, the replication factor, got {least}"
        ))),
    }
}

/// Refuses to change where copies lie while partitions wait for somebody to decide whether they go on from one.
fn ensure_nothing_waits(state: &ClusterState, name: &str) -> Result<(), Status> {
    let waiting =
        if [HOME_REGION, REGION_COPIES].contains(&name) { regions::waiting(state).count() } else { 0 };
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
    use crate::grpc::tests::founded_state;
    use predis_proto::node::Heard;

    #[test]
    fn no_more_copies_are_waited_for_than_there_are() {
        let state = founded_state();
        let copies = state.cluster().unwrap().copies;
        assert!(ensure_copies(&state, Some(&copies.to_string())).is_ok());
        assert!(ensure_copies(&state, None).is_ok() && ensure_copies(&state, Some("auto")).is_ok());
        let refused = ensure_copies(&state, Some(&(copies + 1).to_string())).unwrap_err();
        assert!(refused.message().contains(&format!("at most {copies}")), "{refused}");
    }

    #[test]
    fn a_round_trip_is_only_raised_and_by_those_who_all_know_of_it() {
        let state = founded_state();
        let says = |judges_by_ms| {
            let members =
                state.nodes().keys().map(|node| Heard { node_id: node.0, judges_by_ms, ..Heard::default() });
            HeardReply { members: members.collect(), waits: Vec::new() }
        };
        let check = |value, judged_ms, judges_by_ms| {
            let checked = check_round_trip(&state, value, judged_ms, &says(judges_by_ms));
            checked.map_err(|status| status.message().to_owned())
        };
        assert_eq!(check(Some("200"), 100, Some(100)), Ok(()));
        assert_eq!(check(None, 0, Some(0)), Ok(()));
        for (value, got) in [(Some("99"), "got 99"), (None, "got 0")] {
            let refused = check(value, 100, Some(100)).unwrap_err();
            assert!(refused.contains("must be at least 100") && refused.ends_with(got), "{refused}");
        }
        assert!(
            check(Some("200"), 100, None).unwrap_err().contains("has not reported the value that it uses")
        );
    }
}
