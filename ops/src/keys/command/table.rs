//! The command table, for completion and hints.

use super::rules;
use crate::web::access::Viewer;
use axum::Json;
use predis_resp::CommandSpec;
use serde::Serialize;

/// An element of the reply of `/api/keys/commands`.
#[derive(Serialize)]
pub(in crate::keys) struct CommandHelp {
    name: String,
    /// The syntax of the arguments, such as `key [NX | XX]`.
    arguments: String,
    summary: &'static str,
    complexity: &'static str,
    /// The lowest role that may execute the command.
    role: &'static str,
    /// Why the command does not work in the console.
    unsupported: Option<&'static str>,
}

/// Handles `GET /api/keys/commands`.
pub(in crate::keys) async fn table(_viewer: Viewer) -> Json<Vec<CommandHelp>> {
    // A container such as CONFIG is listed only if it can be called without a subcommand.
    let callable =
        predis_resp::commands().filter(|spec| spec.subcommands.is_empty() || spec.check_arity(1).is_ok());
    let subcommands = predis_resp::commands().flat_map(|spec| spec.subcommands);
    let help = |spec: &'static CommandSpec| CommandHelp {
        name: rules::display_name(spec),
        arguments: spec.usage(),
        summary: spec.summary,
        complexity: spec.complexity,
        role: spec.role.name(),
        unsupported: rules::unsupported(spec),
    };
    let mut table: Vec<CommandHelp> = callable.chain(subcommands).map(help).collect();
    table.sort_by(|left, right| left.name.cmp(&right.name));
    Json(table)
}
