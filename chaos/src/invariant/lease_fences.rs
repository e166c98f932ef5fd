//! An incarnation that has been declared dead holds no lease.
//!
//! This makes failovers safe, and a violation shows before two nodes serve at once.

use super::definition::Invariant;
use crate::world::World;

pub struct NoLeaseAfterVerdict;

impl Invariant for NoLeaseAfterVerdict {
    fn name(&self) -> &'static str {
        "no-lease-after-verdict"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        for holder in world.hosts().values() {
            let Some(running) = holder.with(|node| node.status().running()).flatten() else { continue };
            let (node, incarnation) = (running.serving.node(), running.serving.identity.incarnation);
            if !running.serving.lease.is_valid() {
                continue;
            }
            for witness in world.hosts().values() {
                let state = witness.metadata();
                let member = state.as_ref().and_then(|state| state.node(node));
                let over = member.is_some_and(|member| {
                    member.incarnation > incarnation || (member.incarnation == incarnation && !member.is_up())
                });
                if over {
                    return Err(format!(
                        "node {node} holds a lease in incarnation {incarnation}, host {} knows it to be over",
                        witness.node()
                    ));
                }
            }
        }
        Ok(())
    }
}
