//! Tests of the backup and restore leases: mutual exclusion, renewal, release and auditing.

use super::{Rig, START_MS, TIMEOUT, as_user};
use predis_meta::Action;
use predis_proto::admin::{
    BeginBackupRequest, CountBackupRequest, EndBackupRequest, ReadBackupRequest, WriteBackupRequest,
};
use predis_types::{Incarnation, NodeId};
use tonic::{Code, Status};

async fn begin(rig: &Rig, restore: bool, token: u64) -> Result<u64, Status> {
    let result = rig.backup().begin(as_user("admin", BeginBackupRequest { restore, token })).await;
    result.map(|reply| reply.into_inner().token)
}

async fn end(rig: &Rig, restore: bool, token: u64) -> Result<(), Status> {
    rig.backup().end(as_user("admin", EndBackupRequest { restore, token })).await.map(|_| ())
}

#[tokio::test]
async fn the_lease_is_exclusive_and_audited() {
    let rig = Rig::with_users().await;
    let token = begin(&rig, false, 0).await.unwrap();
    for restore in [false, true] {
        let error = begin(&rig, restore, 0).await.unwrap_err();
        assert_eq!(error.code(), Code::FailedPrecondition);
        let message = "a backup is in progress through node 1, and only one backup or restore can run at a time; \
         if it has died, its lease expires in 30 s";
        assert_eq!(error.message(), message);
    }
    rig.clock.advance_ms(29_000);
    assert_eq!(begin(&rig, false, token).await.unwrap(), token, "renewed");
    rig.clock.advance_ms(29_000);
    assert!(begin(&rig, false, 0).await.is_err());
    // Once the lease has expired, another caller can begin.
    rig.clock.advance_ms(1_000);
    let second = begin(&rig, true, 0).await.unwrap();
    assert!(second > token);
    let error = begin(&rig, false, token).await.unwrap_err();
    assert!(error.message().starts_with("a restore is in progress"), "{error}");
    end(&rig, true, second).await.unwrap();
    assert_eq!(begin(&rig, false, token).await.unwrap(), token, "no other backup has begun");
    end(&rig, false, token).await.unwrap();
    assert_eq!(begin(&rig, false, token).await.unwrap_err().code(), Code::FailedPrecondition);
    assert!(end(&rig, true, second).await.is_err(), "the lease was already released");
    let audited: Vec<(String, String, String)> = rig
        .state()
        .audit()
        .iter()
        .filter(|entry| entry.action.ends_with("_role"))
        .map(|entry| (entry.actor.clone(), entry.action.clone(), entry.subject.clone()))
        .collect();
    let entry =
        |action: &str, subject: &str| ("user:admin".to_owned(), action.to_owned(), subject.to_owned());
    let expected = [
        entry("acquire_role", "role backup 1/1"),
        entry("acquire_role", "role restore 1/1"),
        entry("release_role", "role restore 1/1"),
        entry("release_role", "role backup 1/1"),
    ];
    assert_eq!(audited, expected, "renewals are not audited");
}

#[tokio::test]
async fn an_expired_lease_can_be_taken_over() {
    let rig = Rig::with_users().await;
    let token = begin(&rig, false, 0).await.unwrap();
    rig.join(2).await;
    assert_eq!(begin(&rig, false, token).await.unwrap(), token);
    rig.clock.advance_ms(31_000);
    assert!(begin(&rig, false, 0).await.unwrap() > token);
    let error = begin(&rig, false, token).await.unwrap_err();
    assert!(error.message().starts_with("a backup is in progress"), "{error}");
    // A node that has been declared dead cannot acquire a lease for a caller.
    let action = Action::NodeDown { node: NodeId(1), incarnation: Incarnation(1) };
    let command = predis_meta::MetaCommand { at_ms: START_MS, actor: "test".to_owned(), action };
    rig.shared.meta.propose(&command, TIMEOUT).await.unwrap();
    assert_eq!(begin(&rig, false, 0).await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_backup_fences_an_expired_restore() {
    let rig = Rig::with_users().await;
    let write = |token| as_user("admin", WriteBackupRequest { token, ..WriteBackupRequest::default() });
    let restore = begin(&rig, true, 0).await.unwrap();
    // The token is accepted. The call fails only because the test node does not serve keys.
    assert_eq!(rig.backup().write(write(restore)).await.unwrap_err().code(), Code::Unavailable);
    rig.clock.advance_ms(31_000);
    let backup = begin(&rig, false, 0).await.unwrap();
    let error = rig.backup().write(write(restore)).await.unwrap_err();
    let message = format!("token {restore} does not match a restore in progress");
    assert_eq!((error.code(), error.message()), (Code::FailedPrecondition, message.as_str()));
    // The restore lease cannot be renewed, even after the backup lease has expired too.
    rig.clock.advance_ms(31_000);
    assert_eq!(begin(&rig, true, restore).await.unwrap_err().code(), Code::FailedPrecondition);
    let read = as_user("admin", ReadBackupRequest { token: backup, ..ReadBackupRequest::default() });
    assert_eq!(rig.backup().read(read).await.err().unwrap().code(), Code::Unavailable, "no newer lease");
    assert_eq!(begin(&rig, false, backup).await.unwrap(), backup);
}

#[tokio::test]
async fn reads_and_writes_require_the_lease() {
    let rig = Rig::with_users().await;
    let token = begin(&rig, false, 0).await.unwrap();
    let read = |token| as_user("admin", ReadBackupRequest { token, ..ReadBackupRequest::default() });
    let write = |token| as_user("admin", WriteBackupRequest { token, ..WriteBackupRequest::default() });
    for wrong in [0, token + 1] {
        let error = rig.backup().read(read(wrong)).await.err().unwrap();
        assert_eq!(error.code(), Code::FailedPrecondition);
        let message = format!("token {wrong} does not match a backup in progress");
        assert_eq!(error.message(), message);
    }
    assert_eq!(rig.backup().write(write(token)).await.unwrap_err().code(), Code::FailedPrecondition);
    // With a valid token, the call fails only because the test node does not serve keys.
    let error = rig.backup().read(read(token)).await.err().unwrap();
    assert_eq!((error.code(), error.message()), (Code::Unavailable, "this node is not serving"));
    let error = rig.backup().count(as_user("admin", CountBackupRequest::default())).await.unwrap_err();
    assert_eq!(error.code(), Code::Unavailable);
    let error = rig.backup().begin(as_user("operator", BeginBackupRequest::default())).await.unwrap_err();
    assert_eq!(error.message(), "Backup.Begin needs role admin, user operator has operator");
}
