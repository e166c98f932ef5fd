//! A user as Redis describes one: flags, passwords and selectors.

use crate::commands::CommandRules;
use crate::{InvalidRule, RuleError, Selector, role_of};
use bytes::Bytes;
use predis_meta::{Acl, User};
use predis_resp::{Role, split_inline};
use predis_types::TokenDigest;

/// The channels that a new user or selector may use: the setting `acl-pubsub-default`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ChannelDefault {
    /// `resetchannels`.
    #[default]
    None,
    /// `allchannels`.
    All,
}

/// What ACL SETUSER changes and ACL LIST shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Whether the user can authenticate.
    pub is_enabled: bool,
    /// Whether every password is accepted.
    pub nopass: bool,
    /// The digests of the passwords and tokens, in hexadecimal.
    pub passwords: Vec<String>,
    /// Whether the flag `skip-sanitize-payload` is set, or `None` for a user without rules, who shows neither flag.
    skips_sanitizing: Option<bool>,
    /// The root selector, followed by the others.
    pub(crate) selectors: Vec<Selector>,
}

impl Definition {
    /// Returns a new user, who is disabled and may do nothing.
    pub fn new(channels: ChannelDefault) -> Definition {
        Definition {
            is_enabled: false,
            nopass: false,
            passwords: Vec::new(),
            skips_sanitizing: Some(false),
            selectors: vec![Selector::new(channels)],
        }
    }

    /// Returns the definition of a stored user. Its tokens appear as passwords.
    pub fn of_user(user: &User) -> Definition {
        let acl = user.acl.as_ref();
        let tokens = user.tokens.iter().map(|token| &token.hash);
        Definition {
            is_enabled: user.enabled,
            nopass: acl.is_some_and(|acl| acl.nopass),
            passwords: tokens.chain(acl.into_iter().flat_map(|acl| &acl.passwords)).cloned().collect(),
            skips_sanitizing: acl.map(|acl| acl.skips_sanitizing),
            selectors: Selector::from_stored(acl, role_of(user.role)),
        }
    }

    /// Returns the definition of the default user, who may do everything unless it is `stored`. `requirepass` is the digest of
    /// the node's password, if it has one. Stored passwords replace it, so that a restart cannot bring back one that was removed.
    pub fn of_default_user(stored: Option<&User>, requirepass: Option<&str>) -> Definition {
        let unchanged = || Definition {
            is_enabled: true,
            nopass: true,
            passwords: Vec::new(),
            skips_sanitizing: None,
            selectors: vec![Selector::of_role(Role::Admin)],
        };
        let mut definition = stored.map_or_else(unchanged, Definition::of_user);
        if let Some(digest) = requirepass.filter(|_| definition.nopass) {
            definition.add_password(digest.to_owned());
        }
        definition
    }

    /// Returns true if this is what the default user is while it is not stored.
    pub fn is_unchanged_default(&self) -> bool {
        self.is_enabled
            && self.nopass
            && self.skips_sanitizing != Some(true)
            && self.selectors == [Selector::of_role(Role::Admin)]
    }

    /// Returns true if the definition allows every command on every key, whatever it says about channels.
    pub(crate) fn allows_all_but_channels(&self) -> bool {
        let root = self.root();
        root.commands == CommandRules::uniform(true) && root.key_rules() == [b"~*"]
    }

    /// Returns the root selector.
    pub fn root(&self) -> &Selector {
        &self.selectors[0]
    }

    /// Returns the selectors in parentheses.
    pub fn other_selectors(&self) -> &[Selector] {
        &self.selectors[1..]
    }

    /// Applies rules in order. A selector may be one rule, or be spread over several.
    ///
    /// # Errors
    /// The first invalid rule. The earlier ones have been applied then.
    pub fn apply<A: AsRef<[u8]>>(
        &mut self,
        rules: &[A],
        channels: ChannelDefault,
    ) -> Result<(), InvalidRule> {
        for rule in join_selectors(rules)? {
            self.apply_rule(&rule, channels).map_err(|error| InvalidRule { rule, error })?;
        }
        Ok(())
    }

    fn apply_rule(&mut self, rule: &[u8], channels: ChannelDefault) -> Result<(), RuleError> {
        match (&rule.to_ascii_lowercase()[..], rule) {
            (b"", _) => {}
            (word @ (b"on" | b"off"), _) => self.is_enabled = word == b"on",
            (b"sanitize-payload", _) => self.skips_sanitizing = Some(false),
            (b"skip-sanitize-payload", _) => self.skips_sanitizing = Some(true),
            (word @ (b"nopass" | b"resetpass"), _) => {
                self.nopass = word == b"nopass";
                self.passwords.clear();
            }
            (b"clearselectors", _) => self.selectors.truncate(1),
            (b"reset", _) => *self = Definition::new(channels),
            (_, [b'>' | b'#', ..]) => self.add_password(digest_of(rule)?),
            (_, [b'<' | b'!', ..]) => {
                let digest = digest_of(rule)?;
                let position = self.passwords.iter().position(|known| *known == digest);
                self.passwords.remove(position.ok_or(RuleError::NoSuchPassword)?);
            }
            (_, [b'(', inner @ .., b')']) => {
                let words = split_inline(&Bytes::copy_from_slice(inner)).map_err(|_| RuleError::Syntax)?;
                let mut selector = Selector::new(channels);
                words.iter().try_for_each(|word| selector.apply(word))?;
                self.selectors.push(selector);
            }
            _ => self.selectors[0].apply(rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, digest: String) {
        self.nopass = false;
        if !self.passwords.contains(&digest) {
            self.passwords.push(digest);
        }
    }

    /// Returns the flags in Redis's order.
    pub fn flags(&self) -> Vec<&'static str> {
        let sanitizing = self
            .skips_sanitizing
            .map(|skips| if skips { "skip-sanitize-payload" } else { "sanitize-payload" });
        let state = if self.is_enabled { "on" } else { "off" };
        [Some(state), self.nopass.then_some("nopass"), sanitizing].into_iter().flatten().collect()
    }

    /// Returns the rules that turn a new user into this one. Each selector in parentheses is one rule.
    pub fn rules(&self) -> Vec<Vec<u8>> {
        let flags = self.flags().into_iter().map(|flag| flag.as_bytes().to_vec());
        let passwords = self.passwords.iter().map(|digest| format!("#{digest}").into_bytes());
        let parenthesize = |selector: &Selector| {
            let words: Vec<Vec<u8>> = selector.words().into_iter().map(quote_in_selector).collect();
            [b"(", &words.join(&b' ')[..], b")"].concat()
        };
        let others = self.other_selectors().iter().map(parenthesize);
        flags.chain(passwords).chain(self.root().words()).chain(others).collect()
    }

    /// Returns the line of ACL LIST and of an ACL file.
    pub fn line(&self, name: &str) -> Vec<u8> {
        [vec![b"user".to_vec(), name.as_bytes().to_vec()], self.rules()].concat().join(&b' ')
    }

    /// Returns true only if this definition grants nothing that `other` does not: no password, command, key or channel.
    pub(crate) fn is_within(&self, other: &Definition) -> bool {
        let has_no_new_password =
            other.nopass || !self.nopass && self.passwords.iter().all(|own| other.passwords.contains(own));
        let is_covered = |own: &Selector| other.selectors.iter().any(|selector| own.is_within(selector));
        (other.is_enabled || !self.is_enabled) && has_no_new_password && self.selectors.iter().all(is_covered)
    }

    /// Returns the stored form, in which every digest is a password.
    pub(crate) fn to_stored(&self) -> Acl {
        Acl {
            selectors: self.selectors.iter().map(Selector::to_stored).collect(),
            has_role_commands: false,
            passwords: self.passwords.clone(),
            nopass: self.nopass,
            skips_sanitizing: self.skips_sanitizing == Some(true),
            is_from_file: false,
        }
    }
}

/// Returns the digest that a password rule names: `>` and `<` are followed by a password, and `#` and `!` by its digest.
pub(crate) fn digest_of(rule: &[u8]) -> Result<String, RuleError> {
    let digest = match rule {
        [b'>' | b'<', password @ ..] => Some(TokenDigest::of(password)),
        _ => str::from_utf8(&rule[1..]).ok().and_then(TokenDigest::from_hex),
    };
    digest.map(|digest| digest.to_string()).ok_or(RuleError::InvalidDigest)
}

/// Joins the words from an opening parenthesis to a closing one into one rule.
fn join_selectors<A: AsRef<[u8]>>(words: &[A]) -> Result<Vec<Vec<u8>>, InvalidRule> {
    let mut rules = Vec::new();
    let mut words = words.iter().map(AsRef::as_ref);
    while let Some(first) = words.next() {
        let mut rule = first.to_vec();
        while rule.starts_with(b"(") && !rule.ends_with(b")") {
            let unmatched = || InvalidRule { rule: first.to_vec(), error: RuleError::UnmatchedParenthesis };
            let next = words.next().ok_or_else(unmatched)?;
            rule.push(b' ');
            rule.extend_from_slice(next);
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// Quotes a rule that could not otherwise be read back from between parentheses.
fn quote_in_selector(word: Vec<u8>) -> Vec<u8> {
    if word.ends_with(b")") || word.iter().any(|byte| b"\"'".contains(byte)) {
        format!("\"{}\"", word.escape_ascii()).into_bytes()
    } else {
        word
    }
}
