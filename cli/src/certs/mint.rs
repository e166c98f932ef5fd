//! Generates the tokens, keys and certificates of a deployment, in the same way as `predis certs` and `predis ctl users`.

use super::{
    files,
    make::{Authority, Purpose},
    parsed::Parsed,
};
use predis_deploy::{Error, Mint, Pair};
use rcgen::{KeyPair, PKCS_ED25519};
use std::net::IpAddr;

pub(super) const AUTHORITY_DAYS: u32 = 3650;
const MEMBER_DAYS: u32 = 365;

/// Generates secrets with the operating system's random number generator.
pub(crate) struct SystemMint;

fn to_pair(pair: Result<files::Pair, rcgen::Error>) -> Result<Pair, Error> {
    let pair = pair.map_err(|error| Error::Failed(format!("cannot create a certificate: {error}")))?;
    Ok(Pair { certificate: pair.certificate, key: pair.key.to_string() })
}

impl Mint for SystemMint {
    fn token(&self) -> Result<String, Error> {
        let token = predis_cli_common::token::draw()
            .map_err(|error| Error::Failed(format!("cannot generate a token: {error}")))?;
        Ok(token.expose().to_owned())
    }

    fn authority(&self) -> Result<Pair, Error> {
        to_pair(Authority::make(AUTHORITY_DAYS).map(|(_, pair)| pair))
    }

    fn member(&self, authority: &Pair, hosts: Vec<String>) -> Result<Pair, Error> {
        let authority = Authority::read(&authority.certificate, &authority.key)
            .map_err(|why| Error::Failed(format!("authority/ca.crt {why}")))?;
        to_pair(authority.issue("server", &Purpose::Member(hosts), MEMBER_DAYS))
    }

    fn covers(&self, certificate: &str, hosts: &[String]) -> bool {
        let names = Parsed::all(certificate).ok().and_then(|chain| Some(chain.into_iter().next()?.names));
        // An IPv6 address has several spellings.
        let canonical =
            |host: &String| host.parse::<IpAddr>().map_or_else(|_| host.clone(), |ip| ip.to_string());
        names.is_some_and(|names| hosts.iter().all(|host| names.contains(&canonical(host))))
    }

    fn signing_key(&self) -> Result<String, Error> {
        let key = KeyPair::generate_for(&PKCS_ED25519);
        Ok(key
            .map_err(|error| Error::Failed(format!("cannot generate a signing key: {error}")))?
            .serialize_pem())
    }

    fn public_key(&self, signing_key: &str) -> Result<String, Error> {
        // The parser's own error might quote the key.
        let key = KeyPair::from_pem(signing_key).ok().filter(|key| key.is_compatible(&PKCS_ED25519));
        let key =
            key.ok_or_else(|| Error::Failed("is not an Ed25519 private key in PEM format".to_owned()))?;
        Ok(predis_types::hex(key.public_key_raw()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_covers_exactly_the_hosts_that_it_was_issued_for() {
        let hosts = ["blue-1", "*.example.org", "fe80:0::1", "10.0.0.1"].map(str::to_owned);
        let issued = SystemMint.member(&SystemMint.authority().unwrap(), hosts.to_vec()).unwrap();
        assert!(SystemMint.covers(&issued.certificate, &hosts));
        assert!(!SystemMint.covers(&issued.certificate, &["blue-2".to_owned()]));
    }

    #[test]
    fn only_an_ed25519_key_has_a_signer() {
        assert_eq!(SystemMint.public_key(&SystemMint.signing_key().unwrap()).unwrap().len(), 64);
        assert!(SystemMint.public_key(&SystemMint.authority().unwrap().key).is_err());
    }
}
