//! Generates random commands on users and tokens. Names and hashes come from small sets, so that they often collide.

use super::Generator;
use crate::samples::user;
use predis_meta::{Action, NewToken, NewUser, UserRole};

const ROLES: [UserRole; 4] = [UserRole::ReadOnly, UserRole::ReadWrite, UserRole::Operator, UserRole::Admin];

fn role(random: &mut Generator<'_>) -> UserRole {
    random.pick(&ROLES).unwrap()
}

fn token(random: &mut Generator<'_>, at_ms: u64) -> NewToken {
    let end = (at_ms + random.below(30_000)).saturating_sub(2000);
    let id = random.name("k");
    let hash = format!("{:064x}", random.below(40));
    NewToken { id, hash, expires_at_ms: random.one_in(2).then_some(end) }
}

/// Occasionally makes a cluster's initial users invalid.
pub fn maybe_invalidate(random: &mut Generator<'_>, users: &mut Vec<NewUser>) {
    match random.below(12) {
        0 => users.extend(users.clone()),
        1 => users[0].tenant.0 = 1,
        2 => users.extend((0..16).map(|number| user(&format!("u{number}"), 0, UserRole::ReadOnly, vec![]))),
        _ => {}
    }
}

pub fn users(random: &mut Generator<'_>, at_ms: u64) -> Action {
    let name = random.name("u");
    match random.below(9) {
        0..=2 => {
            let tenant = random.tenant();
            let role = role(random);
            let count = random.below(3);
            let tokens = (0..count).map(|_| token(random, at_ms)).collect();
            Action::CreateUser { user: NewUser { name, tenant, role, tokens } }
        }
        3 => {
            let role = random.one_in(2).then(|| role(random));
            Action::UpdateUser { name, role, enabled: random.one_in(2).then(|| random.one_in(2)) }
        }
        4 => Action::RemoveUser { name },
        5..=7 => {
            let others = (at_ms + random.below(30_000)).saturating_sub(2000);
            let others_expire_at_ms = random.one_in(2).then_some(others);
            Action::AddToken { user: name, token: token(random, at_ms), others_expire_at_ms }
        }
        _ => Action::RevokeToken { user: name, id: random.name("k") },
    }
}
