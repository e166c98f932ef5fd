//! `rename-command`: the commands that clients know under another name, or not at all.

use crate::commands::is_foreign;
use predis_resp::{CommandId, CommandSpec, command_named};

/// The renamed and disabled commands of a node.
#[derive(Clone, Debug, Default)]
pub struct Renames {
    /// The commands that no longer have their own names.
    hidden: Vec<CommandId>,
    /// The new names.
    aliases: Vec<(Vec<u8>, &'static CommandSpec)>,
}

/// What a command name stands for.
#[derive(Clone, Copy, Debug)]
pub enum Resolved {
    /// What it stands for without `rename-command`.
    Unchanged,
    /// No command.
    Hidden,
    /// This command.
    Alias(&'static CommandSpec),
}

impl Renames {
    /// Returns true if every command has its own name.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.hidden.is_empty()
    }

    /// Renames the command that is now called `name`. The empty `new_name` disables it.
    ///
    /// # Errors
    /// Redis's message, if there is no such command or the new name is taken.
    pub fn rename(&mut self, name: &[u8], new_name: &[u8]) -> Result<(), &'static str> {
        let Some(spec) = self.command_named(name) else {
            return is_foreign(&name.to_ascii_lowercase())
                .then_some(())
                .ok_or("No such command in rename-command");
        };
        self.hidden.push(spec.id);
        self.aliases.retain(|(alias, _)| !alias.eq_ignore_ascii_case(name));
        if self.command_named(new_name).is_some() {
            return Err("Target command name already exists");
        }
        if !new_name.is_empty() {
            self.aliases.push((new_name.to_vec(), spec));
        }
        Ok(())
    }

    /// Returns true if a top-level command cannot be called by its own name.
    pub fn hides(&self, id: CommandId) -> bool {
        // PARTITION can execute other commands by their original names.
        self.hidden.contains(&id) || id == CommandId::Partition && !self.is_empty()
    }

    /// Looks up the first word of a request.
    pub fn resolve(&self, name: &[u8]) -> Resolved {
        match self.aliases.iter().find(|(alias, _)| alias.eq_ignore_ascii_case(name)) {
            Some((_, spec)) => Resolved::Alias(spec),
            None if command_named(name).is_some_and(|spec| self.hides(spec.id)) => Resolved::Hidden,
            None => Resolved::Unchanged,
        }
    }

    fn command_named(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        match self.resolve(name) {
            Resolved::Alias(spec) => Some(spec),
            _ => command_named(name).filter(|spec| !self.hidden.contains(&spec.id)),
        }
    }
}
