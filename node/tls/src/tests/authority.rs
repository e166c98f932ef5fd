//! Generates CAs and certificates for tests, in PEM format.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use std::{fs, ops::Range, os::unix::fs::PermissionsExt, path::Path, time::Duration};

/// The default validity period, in seconds since the Unix epoch. It ends in 2096.
pub const ALWAYS: Range<u64> = 1_000_000_000..4_000_000_000;

/// The purpose of a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A cluster member's certificate. It is valid for servers and clients, and has the DNS name that members verify.
    Member,
    /// A client certificate.
    Client,
    /// A server certificate without the DNS name that marks a cluster member.
    Server,
}

/// A certificate and its key.
#[derive(Clone)]
pub struct Issued {
    /// The certificate in PEM format.
    pub certificate: String,
    /// The private key in PEM format.
    pub key: String,
}

impl Issued {
    /// Writes the certificate and the key to `directory`, as `{name}.crt` and `{name}.key`.
    pub fn write(&self, directory: &Path, name: &str) {
        fs::write(directory.join(format!("{name}.crt")), &self.certificate).unwrap();
        let key = directory.join(format!("{name}.key"));
        fs::write(&key, &self.key).unwrap();
        fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
    }
}

/// A self-signed CA.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    /// Creates a CA with a new key. All test CAs have the same subject name.
    pub fn new() -> Authority {
        let mut params = params(&[], ALWAYS);
        params.distinguished_name.push(DnType::CommonName, "authority of a test");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Authority(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Returns the CA's certificate in PEM format.
    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate for the period `valid`, in seconds since the Unix epoch.
    pub fn issue(&self, kind: Kind, valid: Range<u64>) -> Issued {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let (names, purposes): (&[&str], _) = match kind {
            Kind::Member => (&["member.predis.internal", "127.0.0.1"], vec![ServerAuth, ClientAuth]),
            Kind::Client => (&[], vec![ClientAuth]),
            Kind::Server => (&["127.0.0.1"], vec![ServerAuth]),
        };
        let mut params = params(names, valid);
        params.extended_key_usages = purposes;
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Issued { certificate: certificate.pem(), key: key.serialize_pem() }
    }
}

fn params(names: &[&str], valid: Range<u64>) -> CertificateParams {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut params = CertificateParams::new(names).unwrap();
    let at = |seconds| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    params.not_before = at(valid.start);
    params.not_after = at(valid.end);
    params
}
