//! `predis deploy secrets`: generates the missing Secrets of a Helm release, and renews its certificate. It runs in a pod.
//!
//! Running it again changes nothing until a certificate is due. It never replaces a token or a CA's key.

use crate::certs::{
    self, SystemMint, now_s,
    renewal::{Wanted, is_same_authority, renewed_authority},
};
use clap::Args;
use predis_cli_common::{failure::Failure, output};
use predis_ctl::time::parse_duration;
use predis_deploy::{
    Error, Mint, Pair,
    in_cluster::{SecretStore, StoredSecret},
};
use predis_types::TokenDigest;
use std::time::Duration;

const TOKEN: &str = "token";
const SIGNING_KEY: &str = "signing.key";
const CA_CERTIFICATE: &str = "ca.crt";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

/// The arguments of `predis deploy secrets`.
#[derive(Debug, Args)]
pub(super) struct SecretsArgs {
    /// Secret for the nodes' certificate. It is renewed when a third of its lifetime is left, or a host is missing.
    #[arg(long, value_name = "SECRET", requires = "ca")]
    tls: Option<String>,
    /// Secret with the CA that signs it, in tls.crt and tls.key.
    #[arg(long, value_name = "SECRET", requires = "tls")]
    ca: Option<String>,
    /// Generate the CA if its Secret is missing.
    #[arg(long, requires = "ca")]
    generate_ca: bool,
    /// Host name or IP address for the certificate. May be repeated.
    #[arg(long, value_name = "NAME|IP", value_parser = certs::host)]
    host: Vec<String>,
    /// Lifetime of the certificate.
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = lifetime)]
    lifetime: Duration,
    /// Secret in which to generate a token. May be repeated.
    #[arg(long, value_name = "SECRET")]
    token: Vec<String>,
    /// Secret in which to generate the trainer's token and signing key.
    #[arg(long, value_name = "SECRET")]
    trainer: Option<String>,
    /// Secret that the nodes read. It gets the digest of the admin's token, and the password as a directive.
    #[arg(long, value_name = "SECRET", requires = "admin")]
    nodes: Option<String>,
    /// Secret with the admin's token.
    #[arg(long, value_name = "SECRET", requires = "nodes")]
    admin: Option<String>,
    /// Secret with the password of standalone mode.
    #[arg(long, value_name = "SECRET", requires = "nodes")]
    password: Option<String>,
    /// The password's key in that Secret.
    #[arg(long, value_name = "KEY", default_value = TOKEN)]
    password_key: String,
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = parse_duration(text).map_err(|error| error.to_string())?;
    // A generated CA is renewed when about 1200 days are left, so it outlasts every certificate that it signs.
    if (60..=1000 * 86_400).contains(&lifetime.as_secs()) {
        Ok(lifetime)
    } else {
        Err("must be between 1m and 1000d".to_owned())
    }
}

pub(super) fn run(args: &SecretsArgs) -> Result<(), Failure> {
    SecretStore::of_this_pod().and_then(|store| args.apply(&store)).map_err(super::failure)?;
    output::print("the Secrets are up to date")
}

impl SecretsArgs {
    fn apply(&self, store: &SecretStore) -> Result<(), Error> {
        if let (Some(tls), Some(ca)) = (&self.tls, &self.ca) {
            self.ensure_certificate(store, tls, ca)?;
        }
        for name in self.token.iter().chain(&self.trainer) {
            self.ensure_token(store, name)?;
        }
        if let (Some(nodes), Some(admin)) = (&self.nodes, &self.admin) {
            self.ensure_node_settings(store, nodes, admin)?;
        }
        Ok(())
    }

    fn ensure_certificate(&self, store: &SecretStore, tls: &str, ca: &str) -> Result<(), Error> {
        let current = store.get(tls)?;
        let authority = self.ensure_authority(store, ca, current.is_some().then_some(tls))?;
        let wanted = Wanted { authority: &authority, hosts: &self.host, lifetime: self.lifetime };
        let reason = match &current {
            Some(current) => match reason_to_renew(&wanted, current, tls)? {
                Some(reason) => reason,
                None => return Ok(()),
            },
            None => "there was none",
        };
        let issued = wanted.issue(now_s()).map_err(|problem| invalid_authority(ca, &problem))?;
        let entries = [
            (CA_CERTIFICATE, &*authority.certificate),
            (CERTIFICATE, &issued.certificate),
            (KEY, &issued.key),
        ];
        write(store, tls, current.as_ref(), &entries)?;
        output::say(format_args!("issued a certificate in {tls}, because {reason}"));
        Ok(())
    }

    /// Returns the CA. `existing_tls` names the certificate's Secret if that exists.
    fn ensure_authority(
        &self,
        store: &SecretStore,
        name: &str,
        existing_tls: Option<&str>,
    ) -> Result<Pair, Error> {
        let stored = store.get(name)?;
        let authority = match (&stored, existing_tls) {
            (Some(stored), _) => {
                let current = pair(stored)?;
                match renewed_authority(&current, now_s())
                    .map_err(|problem| invalid_authority(name, &problem))?
                {
                    Some(renewed) => renewed,
                    None => return Ok(current),
                }
            }
            (None, _) if !self.generate_ca => return Err(missing(name)),
            (None, Some(tls)) => {
                return Err(Error::Refused(format!(
                    "the Secret {tls} exists, but its CA's Secret {name} does not: restore {name}, or set the value \
                     tlsSecret to keep the certificate, or delete {tls} to start over with a CA that no client trusts yet"
                )));
            }
            (None, None) => SystemMint.authority()?,
        };
        write(store, name, stored.as_ref(), &[(CERTIFICATE, &authority.certificate), (KEY, &authority.key)])?;
        output::say(format_args!("issued the CA's certificate in {name}"));
        Ok(authority)
    }

    fn ensure_token(&self, store: &SecretStore, name: &str) -> Result<(), Error> {
        if let Some(stored) = store.get(name)? {
            return stored.text(TOKEN).map(drop);
        }
        // Only a new cluster takes its admin's token from the Secret, so a new token would be of no use.
        if let Some(nodes) = self.nodes.as_ref().filter(|_| self.admin.as_deref() == Some(name))
            && store.get(nodes)?.is_some()
        {
            return Err(Error::Refused(format!(
                "the Secret {name} is gone, but the cluster was created with its token: restore it with an admin's token \
                 in the key {TOKEN}, or delete the Secret {nodes} and the nodes' volumes to start over"
            )));
        }
        let token = SystemMint.token()?;
        if self.trainer.as_deref() == Some(name) {
            store.create(name, &[(TOKEN, &token), (SIGNING_KEY, &SystemMint.signing_key()?)])?;
        } else {
            store.create(name, &[(TOKEN, &token)])?;
        }
        output::say(format_args!("generated {name}"));
        Ok(())
    }

    /// Derives what the nodes need from the other Secrets, so that they never see the admin's token.
    fn ensure_node_settings(&self, store: &SecretStore, name: &str, admin: &str) -> Result<(), Error> {
        let read = |name, key| store.get(name)?.ok_or_else(|| missing(name))?.text(key);
        let digest = TokenDigest::of(read(admin, TOKEN)?.trim().as_bytes());
        let mut entries = vec![("admin-sha256", digest.to_string())];
        if let Some(secret) = &self.password {
            let password = read(secret, &self.password_key)?;
            entries.push(("requirepass.conf", directive("requirepass", &password)));
            entries.push(("sentinel-requirepass.conf", directive("sentinel-requirepass", &password)));
        }
        let stored = store.get(name)?;
        let is_current = |stored: &StoredSecret| {
            entries.iter().all(|(key, wanted)| stored.text(key).is_ok_and(|text| text == *wanted))
        };
        if stored.as_ref().is_some_and(is_current) {
            return Ok(());
        }
        let entries: Vec<_> = entries.iter().map(|(key, text)| (*key, text.as_str())).collect();
        write(store, name, stored.as_ref(), &entries)
    }
}

/// Returns why the Secret `name` needs a new certificate, if it does. Fails if that would change the CA that clients trust.
fn reason_to_renew(
    wanted: &Wanted<'_>,
    stored: &StoredSecret,
    name: &str,
) -> Result<Option<&'static str>, Error> {
    let (Ok(trusted), Ok(current)) = (stored.text(CA_CERTIFICATE), pair(stored)) else {
        return Ok(Some("its Secret was incomplete"));
    };
    if !is_same_authority(&trusted, &wanted.authority.certificate) {
        return Err(Error::Refused(format!(
            "the certificate in the Secret {name} is from another CA: delete that Secret to change the CA"
        )));
    }
    if trusted != wanted.authority.certificate {
        return Ok(Some("its CA was renewed"));
    }
    Ok(wanted.reason_to_renew(&current, now_s()))
}

fn pair(stored: &StoredSecret) -> Result<Pair, Error> {
    Ok(Pair { certificate: stored.text(CERTIFICATE)?, key: stored.text(KEY)? })
}

fn write(
    store: &SecretStore,
    name: &str,
    stored: Option<&StoredSecret>,
    entries: &[(&str, &str)],
) -> Result<(), Error> {
    stored.map_or_else(|| store.create(name, entries), |stored| store.update(stored, entries))
}

fn missing(name: &str) -> Error {
    Error::Refused(format!("the Secret {name} does not exist: create it in the release's namespace"))
}

fn invalid_authority(name: &str, problem: &str) -> Error {
    Error::Refused(format!("the CA in the Secret {name} {problem}"))
}

/// Returns a line of `redis.conf`. Every byte is escaped, so that no password can end the string or add a directive.
fn directive(name: &str, password: &str) -> String {
    // A Secret that was made from a file often ends with a line break.
    let bytes = password.trim_end_matches(['\r', '\n']).bytes();
    let escaped: String = bytes.map(|byte| format!("\\x{byte:02x}")).collect();
    format!("{name} \"{escaped}\"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_cannot_add_a_directive() {
        assert_eq!(directive("requirepass", "\"\na\n"), "requirepass \"\\x22\\x0a\\x61\"\n");
    }

    #[test]
    fn a_lifetime_has_bounds() {
        assert_eq!(lifetime("2m"), Ok(Duration::from_secs(120)));
        for text in ["59s", "1001d", "soon"] {
            assert!(lifetime(text).is_err(), "{text}");
        }
    }
}
