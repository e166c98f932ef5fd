//! Tests that changed files are loaded without a call to `reload`.

use super::*;
use crate::renewal::POLL_INTERVAL;
use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
};

const TOMORROW_S: u64 = NOW_S + DAY_S;

/// Waits until the files have been polled. A paused clock stands still while they are read.
pub(super) async fn next_poll() {
    tokio::time::sleep(POLL_INTERVAL * 2).await;
}

/// Returns a node that polls its files.
fn polling() -> Fixture {
    let fixture = Fixture::new(ClientCertificates::Optional);
    drop(fixture.port(Port::Resp));
    fixture
}

impl Fixture {
    async fn assert_after_poll(&self, expires_at_s: u64, is_failing: bool) {
        next_poll().await;
        assert_eq!(
            (self.tls.expires_at_s(), self.tls.is_reload_failing()),
            (expires_at_s as i64, is_failing)
        );
    }

    fn renewed(&self) -> Issued {
        self.authority.issue(Kind::Member, ALWAYS.start..TOMORROW_S)
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_and_its_certificate_may_arrive_one_after_the_other() {
    let fixture = polling();
    let renewed = fixture.renewed();
    fixture.assert_after_poll(ALWAYS.end, false).await;
    fs::write(fixture.directory.path().join("node.key"), renewed.key).unwrap();
    fixture.assert_after_poll(ALWAYS.end, true).await;
    fs::write(fixture.directory.path().join("node.crt"), renewed.certificate).unwrap();
    fixture.assert_after_poll(TOMORROW_S, false).await;
}

#[tokio::test(start_paused = true)]
async fn the_swap_of_a_linked_directory_is_noticed() {
    let fixture = polling();
    let path = |name: &str| fixture.directory.path().join(name);
    for name in ["node.crt", "node.key"] {
        fs::remove_file(path(name)).unwrap();
        symlink(format!("..data/{name}"), path(name)).unwrap();
    }
    for (version, expires_at_s) in [("..1", TOMORROW_S), ("..2", TOMORROW_S + 1)] {
        fs::create_dir(path(version)).unwrap();
        fixture.authority.issue(Kind::Member, ALWAYS.start..expires_at_s).write(&path(version), "node");
        symlink(version, path("..next")).unwrap();
        fs::rename(path("..next"), path("..data")).unwrap();
        fixture.assert_after_poll(expires_at_s, false).await;
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_files_are_never_used() {
    let fixture = polling();
    for invalid in [
        fixture.authority.issue(Kind::Member, ALWAYS.start..NOW_S - 1),
        fixture.authority.issue(Kind::Server, ALWAYS.start..TOMORROW_S),
        Authority::new().issue(Kind::Member, ALWAYS.start..TOMORROW_S),
        Issued { certificate: String::new(), ..fixture.renewed() },
    ] {
        invalid.write(fixture.directory.path(), "node");
        fixture.assert_after_poll(ALWAYS.end, true).await;
    }
    fixture.renewed().write(fixture.directory.path(), "node");
    fs::remove_file(fixture.directory.path().join("ca.crt")).unwrap();
    fixture.assert_after_poll(ALWAYS.end, true).await;
    fs::write(fixture.directory.path().join("ca.crt"), fixture.authority.pem()).unwrap();
    fixture.assert_after_poll(TOMORROW_S, false).await;
}

#[tokio::test(start_paused = true)]
async fn files_become_valid_without_a_change_of_their_contents() {
    let fixture = polling();
    let key = fixture.directory.path().join("node.key");
    fixture.authority.issue(Kind::Member, NOW_S + 60..TOMORROW_S).write(fixture.directory.path(), "node");
    fixture.assert_after_poll(ALWAYS.end, true).await;
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    fixture.clock.advance_ms(60_000);
    fixture.assert_after_poll(ALWAYS.end, true).await;
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
    fixture.assert_after_poll(TOMORROW_S, false).await;
}

#[test]
fn a_ca_expires_with_its_certificate_in_the_ca_file() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    fixture.renewed().write(fixture.directory.path(), "node");
    fixture.tls.reload().unwrap();
    assert_eq!(fixture.tls.ca_expires_at_s(), Some(ALWAYS.end as i64));
}
