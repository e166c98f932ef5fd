//! SCRIPT LOAD, EXISTS, FLUSH and KILL, and FUNCTION KILL. Each applies to all nodes, by way of the cluster bus.

use super::{Request, are_flush_options};
use crate::cluster::cluster_bus::{Scope, bus_message};
use crate::{cluster::bus_handler::sum_counts, error::Error};
use predis_proto::replica::Topic;
use predis_resp::{CommandId, Reply};

/// Executes one of the commands of this module for the client's tenant.
pub(super) async fn run(&Request { server, session, spec, args }: &Request<'_>) -> Result<Reply, Error> {
    let tenant = session.tenant();
    let args = &args[2..];
    match spec.id {
        CommandId::ScriptLoad => {
            let script = server.load_on_all_nodes(tenant, &args[0]).await.map_err(Error::Raw)?;
            Ok(Reply::bulk(script.sha.clone()))
        }
        CommandId::ScriptExists => {
            let mut exists = Vec::new();
            for sha in args {
                exists.push(Reply::Integer(server.find_script(tenant, sha).await.is_some().into()));
            }
            Ok(Reply::Array(exists))
        }
        CommandId::ScriptFlush if !are_flush_options(args) => {
            Err(Error::Message("SCRIPT FLUSH only support SYNC|ASYNC option"))
        }
        CommandId::ScriptFlush => {
            let message = bus_message(tenant, Topic::FlushScripts, &[]);
            server.handle_bus_message(&message).await;
            server.context.channels.bus.broadcast_and_wait(&message, Scope::Serving).await;
            Ok(Reply::ok())
        }
        // SCRIPT KILL stops only scripts, and FUNCTION KILL only functions. Neither stops one that has written.
        _ => {
            let (kind, other_command) = if spec.id == CommandId::FunctionKill {
                ("function", "SCRIPT")
            } else {
                ("script", "FUNCTION")
            };
            let replies =
                server.query_serving_nodes(&bus_message(tenant, Topic::KillScripts, &[kind.into()])).await;
            let killed = sum_counts(&replies, 0);
            let unkillable = sum_counts(&replies, 1);
            let of_other_kind = sum_counts(&replies, 2);
            Ok(match (killed, unkillable) {
                (0, 0) if of_other_kind > 0 => Reply::error(format!(
                    "BUSY Redis is busy running a script. You can only call {other_command} KILL."
                )),
                (0, 0) => Reply::error("NOTBUSY No scripts in execution right now."),
                (0, _) => Reply::error(
                    "UNKILLABLE Sorry the script already executed write commands against the dataset. \
                     It will be terminated when it has run for 30 seconds.",
                ),
                _ => Reply::ok(),
            })
        }
    }
}
