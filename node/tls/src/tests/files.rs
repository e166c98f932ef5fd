//! Tests that errors name the unusable file and its problem, and never quote a private key.

use super::*;
use std::{fs, os::unix::fs::PermissionsExt};

/// Reloads the fixture's files, which must fail, and returns the error message with its cause.
pub(super) fn reload_error(fixture: &Fixture) -> String {
    let error = fixture.tls.reload().unwrap_err();
    match std::error::Error::source(&error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

#[test]
fn a_key_that_other_users_can_access_is_rejected() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let key = fixture.directory.path().join("node.key");
    for mode in [0o640, 0o604, 0o660, 0o644, 0o610] {
        fs::set_permissions(&key, fs::Permissions::from_mode(mode)).unwrap();
        let message = reload_error(&fixture);
        let parts = ["tls.key", key.to_str().unwrap(), &format!("{mode:o}"), "chmod 600"];
        parts.iter().for_each(|part| assert!(message.contains(part), "{message}"));
    }
    fs::set_permissions(&key, fs::Permissions::from_mode(0o400)).unwrap();
    fixture.tls.reload().unwrap();
}

#[test]
fn an_error_names_the_setting_the_file_and_the_problem() {
    for (name, content, field, rule) in [
        ("ca.crt", "", "tls.authority", "must contain a certificate"),
        ("ca.crt", "-----BEGIN CERTIFICATE-----\nAAAA\n", "tls.authority", "must be PEM"),
        (
            "ca.crt",
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
            "tls.authority",
            "not a CA certificate",
        ),
        ("node.crt", "hello", "tls.certificate", "must contain a certificate"),
        ("node.key", "", "tls.key", "one unencrypted private key in PEM format"),
    ] {
        let fixture = Fixture::new(ClientCertificates::Optional);
        fs::write(fixture.directory.path().join(name), content).unwrap();
        let message = reload_error(&fixture);
        assert!([field, name, rule].iter().all(|part| message.contains(part)), "{message}");
    }
    let fixture = Fixture::new(ClientCertificates::Optional);
    fs::remove_file(fixture.directory.path().join("node.crt")).unwrap();
    let missing = reload_error(&fixture);
    assert!(missing.contains("tls.certificate") && missing.contains("No such file"), "{missing}");
    fs::write(fixture.directory.path().join("ca.crt"), vec![b'x'; 2 << 20]).unwrap();
    let large = reload_error(&fixture);
    assert!(large.contains("tls.authority") && large.contains("larger"), "{large}");
}

#[test]
fn a_broken_key_is_not_quoted() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let path = fixture.directory.path().join("node.key");
    for broken in ["-----BEGIN sesame\n", "-----BEGIN PRIVATE KEY-----\nsesame!\n-----END PRIVATE KEY-----\n"]
    {
        fs::write(&path, broken).unwrap();
        let error = fixture.tls.reload().unwrap_err();
        let message = format!("{error} {error:?}");
        assert!(message.contains("node.key") && !message.contains("sesame"), "{message}");
    }
}

#[test]
fn a_certificate_that_peers_would_reject_fails_to_load() {
    type Make = fn(&Fixture) -> Issued;
    let cases: [(Make, &str); 5] = [
        (|_| Authority::new().issue(Kind::Member, ALWAYS), "is not signed by this cluster's CA"),
        (|fixture| fixture.authority.issue(Kind::Member, 0..NOW_S - 2 * DAY_S), "expired 2 days ago"),
        (
            |fixture| fixture.authority.issue(Kind::Member, NOW_S + 3_600..NOW_S + DAY_S),
            "is not valid for another 60 min",
        ),
        (|fixture| fixture.issue(Kind::Server), "member.predis.internal is not among its DNS names"),
        (|fixture| fixture.issue(Kind::Client), "is not valid for this purpose"),
    ];
    for (make, expected) in cases {
        let fixture = Fixture::new(ClientCertificates::Optional);
        make(&fixture).write(fixture.directory.path(), "node");
        let message = reload_error(&fixture);
        assert!(message.contains("tls.certificate") && message.contains(expected), "{message}");
    }
    let fixture = Fixture::new(ClientCertificates::Optional);
    let Issued { key, .. } = fixture.issue(Kind::Member);
    fs::write(fixture.directory.path().join("node.key"), key).unwrap();
    let message = reload_error(&fixture);
    assert!(message.contains("tls.key") && message.contains("do not match"), "{message}");
}
