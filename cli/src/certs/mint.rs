//! Generates the tokens and certificates of a deployment, in the same way as `predis certs` and `predis ctl users`.

use super::{
    files,
    make::{Authority, Purpose},
};
use predis_deploy::{Error, Mint, Pair};

const AUTHORITY_DAYS: u32 = 3650;
const MEMBER_DAYS: u32 = 365;

/// Draws from the operating system.
pub(crate) struct SystemMint;

fn made(pair: Result<files::Pair, rcgen::Error>) -> Result<Pair, Error> {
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
        made(Authority::make(AUTHORITY_DAYS).map(|(_, pair)| pair))
    }

    fn member(&self, authority: &Pair, hosts: Vec<String>) -> Result<Pair, Error> {
        let authority = Authority::read(&authority.certificate, &authority.key)
            .map_err(|why| Error::Failed(format!("authority/ca.crt {why}")))?;
        made(authority.issue("server", &Purpose::Member(hosts), MEMBER_DAYS))
    }
}
