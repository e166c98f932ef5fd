//! SCRIPT LOAD, EXISTS, FLUSH, KILL, and FUNCTION KILL: each for all nodes.

use super::{Request, is};
use crate::cluster_bus::note;
use crate::{bus_handler::sum, error::Error};
use predis_proto::replica::Topic;
use predis_resp::{CommandId, Reply};

pub(super) async fn run(&Request { server, session, spec, args }: &Request<'_>) -> Result<Reply, Error> {
    let (tenant, args) = (session.tenant(), &args[2..]);
    match spec.id {
        CommandId::ScriptLoad => {
            let script = server.load_script(tenant, &args[0]).map_err(Error::Line)?;
            server.context.channels.relay.tell(&note(tenant, Topic::LoadScript, args));
            Ok(Reply::bulk(script.sha.clone()))
        }
        CommandId::ScriptExists => {
            let mut said = Vec::new();
            for sha in args {
                said.push(Reply::Integer(server.find_script(tenant, sha).await.is_some().into()));
            }
            Ok(Reply::Array(said))
        }
        CommandId::ScriptFlush
            if args.len() > 1 || args.iter().any(|mode| !is(mode, "SYNC") && !is(mode, "ASYNC")) =>
        {
            Err(Error::Plain("SCRIPT FLUSH only support SYNC|ASYNC option"))
        }
        CommandId::ScriptFlush => {
            server.ask_all(&note(tenant, Topic::FlushScripts, &[])).await;
            Ok(Reply::ok())
        }
        _ => {
            let (kind, other) = if spec.id == CommandId::FunctionKill {
                ("function", "SCRIPT")
            } else {
                ("script", "FUNCTION")
            };
            let answers = server.ask_all(&note(tenant, Topic::KillScripts, &[kind.into()])).await;
            Ok(match (sum(&answers, 0), sum(&answers, 1)) {
                (0, 0) if sum(&answers, 2) > 0 => Reply::error(format!(
                    "BUSY Redis is busy running a script. You can only call {other} KILL."
                )),
                (0, 0) => Reply::error("NOTBUSY No scripts in execution right now."),
                (0, _) => Reply::error(
                    "UNKILLABLE Sorry the script already executed write commands against the dataset. It is ended after 30 seconds.",
                ),
                _ => Reply::ok(),
            })
        }
    }
}
