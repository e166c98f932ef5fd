//! `predis ctl whoami`: the user, tenant and role on whose behalf commands run.

use super::{answer::Answer, session::Session, time::utc};
use predis_cli_common::failure::Failure;
use predis_proto::admin::{WhoAmIReply, WhoAmIRequest, cluster_client::ClusterClient};
use serde_json::json;

/// Asks the node who the caller is.
pub(crate) async fn run(session: &Session) -> Result<Answer, Failure> {
    let asked = ClusterClient::new(session.channel.clone()).who_am_i(WhoAmIRequest {}).await;
    let reply = asked.map_err(|status| session.failure(&status))?.into_inner();
    let json = json!({
        "user": reply.user,
        "tenant": reply.tenant,
        "role": reply.role,
        "is_anonymous": reply.is_anonymous,
        "has_cluster_scope": reply.has_cluster_scope,
        "requires_auth": reply.requires_auth,
        "expires_at_ms": reply.expires_at_ms,
    });
    Ok(Answer::new(describe(&reply), json))
}

fn describe(reply: &WhoAmIReply) -> String {
    let token = match reply.expires_at_ms {
        _ if reply.is_anonymous => "none".to_owned(),
        Some(at_ms) => format!("expires {}", utc(at_ms)),
        None => "never expires".to_owned(),
    };
    let authentication = if reply.requires_auth { "required" } else { "not required" };
    let WhoAmIReply { user, tenant, role, .. } = reply;
    format!(
        "user            {user}\ntenant          {tenant}\nrole            {role}\ntoken           {token}\n\
         authentication  {authentication}"
    )
}
