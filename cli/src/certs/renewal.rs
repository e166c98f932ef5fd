//! Decides when generated certificates are due, and renews them.
//!
//! A node certificate is replaced once a third of its lifetime is left, which leaves time to notice a renewal that fails.

use super::{
    files,
    make::{Authority, Purpose, names, validity_at},
    mint::AUTHORITY_DAYS,
    parsed::Parsed,
};
use predis_deploy::Pair;
use rcgen::{KeyPair, PublicKeyData};
use std::{net::IpAddr, time::Duration};

const AUTHORITY_LIFETIME: Duration = Duration::from_secs(AUTHORITY_DAYS as u64 * 86_400);

/// What a node certificate should be.
pub(crate) struct Wanted<'a> {
    /// The CA that signs it.
    pub(crate) authority: &'a Pair,
    pub(crate) hosts: &'a [String],
    pub(crate) lifetime: Duration,
}

impl Wanted<'_> {
    /// Returns why `current` has to be replaced, or `None` if it can stay.
    pub(crate) fn reason_to_renew(&self, current: &Pair, now_s: u64) -> Option<&'static str> {
        let (Ok(certificate), Ok(key)) = (first(&current.certificate), KeyPair::from_pem(&current.key))
        else {
            return Some("it was damaged");
        };
        // An IPv6 address has several spellings.
        let canonical = |host: String| host.parse::<IpAddr>().map_or(host, |ip| ip.to_string());
        if key.subject_public_key_info() != certificate.public_key {
            Some("it did not match its key")
        } else if !names(self.hosts).into_iter().all(|host| certificate.names.contains(&canonical(host))) {
            Some("it lacked a host name")
        } else if is_due(&certificate, self.lifetime, now_s) {
            Some("less than a third of its lifetime was left")
        } else if seconds_left(&certificate, now_s) > 2 * self.lifetime.as_secs() {
            Some("the lifetime has been shortened")
        } else {
            None
        }
    }

    /// Issues the certificate, with a new key.
    ///
    /// # Errors
    /// Returns what is wrong with the CA.
    pub(crate) fn issue(&self, now_s: u64) -> Result<Pair, String> {
        let authority = Authority::read(&self.authority.certificate, &self.authority.key)?;
        let purpose = Purpose::Member(self.hosts.to_vec());
        let issued = authority.issue_for("server", &purpose, validity_at(now_s, self.lifetime));
        issued.map(plain).map_err(|error| format!("cannot sign a certificate: {error}"))
    }
}

/// Returns a new certificate for a generated CA that is due. It has the same name and key, so both verify the same certificates.
///
/// A CA that Predis has not generated is never renewed.
///
/// # Errors
/// Returns what is wrong with the CA.
pub(crate) fn renewed_authority(current: &Pair, now_s: u64) -> Result<Option<Pair>, String> {
    let certificate = first(&current.certificate)?;
    if !is_due(&certificate, AUTHORITY_LIFETIME, now_s) {
        return Ok(None);
    }
    // The parser's own error might quote the key.
    let key = KeyPair::from_pem(&current.key).map_err(|_| "has no private key in PEM format")?;
    let (_, renewed) = Authority::self_signed(key, validity_at(now_s, AUTHORITY_LIFETIME))
        .map_err(|error| format!("cannot be renewed: {error}"))?;
    Ok(is_same_authority(&current.certificate, &renewed.certificate).then(|| plain(renewed)))
}

/// Returns true if two CA certificates have the same name and key.
pub(crate) fn is_same_authority(a: &str, b: &str) -> bool {
    matches!((first(a), first(b)), (Ok(a), Ok(b)) if a.subject == b.subject && a.public_key == b.public_key)
}

fn first(pem: &str) -> Result<Parsed, String> {
    Parsed::all(pem)?.into_iter().next().ok_or_else(|| "contains no certificate".to_owned())
}

fn seconds_left(certificate: &Parsed, now_s: u64) -> u64 {
    u64::try_from(certificate.not_after.timestamp()).unwrap_or(0).saturating_sub(now_s)
}

fn is_due(certificate: &Parsed, lifetime: Duration, now_s: u64) -> bool {
    seconds_left(certificate, now_s) <= lifetime.as_secs() / 3
}

fn plain(pair: files::Pair) -> Pair {
    Pair { certificate: pair.certificate, key: pair.key.to_string() }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{SystemMint, make::now_s},
        *,
    };
    use predis_deploy::Mint;

    const LIFETIME: Duration = Duration::from_secs(900);

    #[test]
    fn a_certificate_is_renewed_in_the_last_third_of_its_lifetime() {
        let authority = SystemMint.authority().unwrap();
        let wanted = Wanted { authority: &authority, hosts: &["fd00:0::1".to_owned()], lifetime: LIFETIME };
        let now_s = now_s();
        let issued = wanted.issue(now_s).unwrap();
        for (age_s, is_renewed) in [(0, false), (599, false), (600, true), (5000, true)] {
            assert_eq!(wanted.reason_to_renew(&issued, now_s + age_s).is_some(), is_renewed, "{age_s}");
        }
    }

    #[test]
    fn a_certificate_that_does_not_fit_is_renewed_at_once() {
        let authority = SystemMint.authority().unwrap();
        let wanted = Wanted { authority: &authority, hosts: &[], lifetime: LIFETIME };
        let now_s = now_s();
        let issued = wanted.issue(now_s).unwrap();
        let reason = |wanted: &Wanted<'_>, pair: &Pair| wanted.reason_to_renew(pair, now_s).unwrap();
        assert!(reason(&Wanted { hosts: &["new".to_owned()], ..wanted }, &issued).contains("host"));
        assert!(reason(&Wanted { lifetime: LIFETIME / 3, ..wanted }, &issued).contains("shortened"));
        assert!(reason(&wanted, &Pair { key: authority.key.clone(), ..issued.clone() }).contains("key"));
        assert!(reason(&wanted, &Pair { certificate: "text".to_owned(), ..issued }).contains("damaged"));
    }

    #[test]
    fn a_ca_is_renewed_with_its_name_and_key() {
        let authority = SystemMint.authority().unwrap();
        assert!(renewed_authority(&authority, now_s()).unwrap().is_none());
        let later_s = now_s() + AUTHORITY_LIFETIME.as_secs() * 3 / 4;
        let renewed = renewed_authority(&authority, later_s).unwrap().unwrap();
        assert!(is_same_authority(&authority.certificate, &renewed.certificate));
        assert!(renewed_authority(&renewed, later_s).unwrap().is_none());
        assert!(!is_same_authority(&authority.certificate, &SystemMint.authority().unwrap().certificate));
    }
}
