//! Reads the one `user` directive that Predis can honour: the default user with all permissions. Redis's CONFIG REWRITE adds
//! it to every file.

use crate::directive::{Directive, Error};
use predis_types::TokenDigest;

const UNSUPPORTED: &str = "Predis does not read ACL rules other than `user default on >PASSWORD ~* &* +@all`. Use \
     requirepass for one password, or --require-auth and `predis ctl users create` for users with roles";

/// Returns the password that the directive sets, or `None` if it agrees with `requirepass`, which is empty if there is none.
pub(crate) fn password<'a>(directive: &'a Directive, requirepass: &[u8]) -> Result<Option<&'a [u8]>, Error> {
    let unsupported = || directive.error(UNSUPPORTED);
    let rules = match &directive.args[..] {
        [name, rules @ ..] if name == b"default" => rules,
        _ => return Err(unsupported()),
    };
    let has = |keywords: &[&str]| rules.iter().any(|rule| is_one_of(rule, keywords));
    if !(has(&["on"]) && has(&["~*", "allkeys"]) && has(&["+@all", "allcommands"])) {
        return Err(unsupported());
    }
    let granted = [
        "on",
        "~*",
        "allkeys",
        "&*",
        "allchannels",
        "+@all",
        "allcommands",
        "alldbs",
        "sanitize-payload",
        "skip-sanitize-payload",
    ];
    let credentials: Vec<&[u8]> =
        rules.iter().map(Vec::as_slice).filter(|rule| !is_one_of(rule, &granted)).collect();
    let agrees = match credentials[..] {
        [[b'>', password @ ..]] if requirepass.is_empty() && !password.is_empty() => {
            return Ok(Some(password));
        }
        [[b'>', password @ ..]] if !password.is_empty() => password == requirepass,
        [[b'#', ..]] if requirepass.is_empty() => {
            return Err(
                directive.error("Predis needs the password itself, not its hash. Set it with requirepass")
            );
        }
        [[b'#', digest @ ..]] => TokenDigest::of(requirepass).to_string().as_bytes() == digest,
        [rule] if is_one_of(rule, &["nopass"]) => requirepass.is_empty(),
        _ => return Err(unsupported()),
    };
    // Redis would silently prefer this directive, even `nopass` to a password.
    if agrees { Ok(None) } else { Err(directive.error("contradicts requirepass. Remove one of the two")) }
}

fn is_one_of(rule: &[u8], keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| rule.eq_ignore_ascii_case(keyword.as_bytes()))
}
