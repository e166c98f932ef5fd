//! Reads the `user` directives.

use crate::conf::{Parameter, RedisConf};
use crate::directive::{Directive, Error};
use predis_acl::{ChannelDefault, UserList};
use predis_types::TokenDigest;

impl RedisConf {
    /// Returns `acl-pubsub-default`.
    pub fn channel_default(&self) -> ChannelDefault {
        let value = self.parameter("acl-pubsub-default").map(|parameter| &parameter.value);
        let allows_all = value.is_some_and(|value| value.eq_ignore_ascii_case(b"allchannels"));
        if allows_all { ChannelDefault::All } else { ChannelDefault::None }
    }

    /// Adds the user of a directive. All other directives must have been applied.
    pub(crate) fn add_user(&mut self, directive: &Directive) -> Result<(), Error> {
        if self.aclfile.is_some() {
            return Err(directive.error("cannot be combined with aclfile. Move the user into that file"));
        }
        let (name, rules) =
            directive.args.split_first().ok_or_else(|| directive.error("takes a name and rules"))?;
        let channels = self.channel_default();
        let users = self.users.get_or_insert_with(UserList::default);
        users.add(name, rules, channels).map_err(|reason| directive.error(reason))?;
        if name == b"default" {
            self.move_password_to_requirepass(directive);
        }
        Ok(())
    }

    /// Treats the default user's only password as `requirepass` if its text is known, which keeps its digest out of the cluster
    /// metadata and lets nodes change it one at a time.
    fn move_password_to_requirepass(&mut self, directive: &Directive) {
        let requirepass = self.parameter("requirepass").map(|parameter| parameter.value.clone());
        let Some(list) = &mut self.users else { return };
        let Some(default) = list.users.get("default") else { return };
        let in_rules = directive.args.iter().filter_map(|rule| rule.strip_prefix(b">"));
        let is_only = |password: &&[u8]| {
            !password.is_empty() && default.passwords == [TokenDigest::of(password).to_string()]
        };
        let Some(password) = requirepass.as_deref().into_iter().chain(in_rules).find(is_only) else { return };
        list.open_default_user();
        if requirepass.as_deref() == Some(password) {
            return;
        }
        if requirepass.as_ref().is_some_and(|requirepass| !requirepass.is_empty()) {
            self.warnings.push(directive.error("replaces requirepass, as in Redis").to_string());
        }
        let directive = Directive::new(b"requirepass", vec![password.to_vec()], directive.origin.clone());
        self.parameters.push(Parameter { directive, value: password.to_vec() });
    }
}
