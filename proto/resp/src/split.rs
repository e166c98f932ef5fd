//! Splits a multi-key command into parts that each name some of its keys, so that the keys may be in different slots.
//!
//! The caller groups the keys, executes the parts and merges their replies.

use crate::{CommandId, CommandSpec};

impl CommandSpec {
    /// Returns true if this call treats each key independently of the others, so that it can be executed in parts.
    pub fn is_splittable<A: AsRef<[u8]>>(&self, args: &[A]) -> bool {
        use CommandId::{Del, Exists, JsonMget, Mget, Mset, Msetex, Touch, Unlink};
        match self.id {
            Mget | Mset | Del | Unlink | Exists | Touch | JsonMget => true,
            // NX and XX are conditions on all keys together.
            Msetex => !self.options_after_pairs(args).iter().any(|option| {
                option.as_ref().eq_ignore_ascii_case(b"NX") || option.as_ref().eq_ignore_ascii_case(b"XX")
            }),
            _ => false,
        }
    }

    /// Returns the arguments of the part that has the keys at `key_indexes`, which [`CommandSpec::keys_of`] returned for
    /// `args`. A key's value goes with the key, and options or a JSON path go with every part.
    ///
    /// If the last key lacks an argument, as in `MSET a 1 b`, every part has a wrong number of arguments too. All parts then
    /// fail as the command would, and none writes.
    ///
    /// `key_count` is the length of `key_indexes` in decimal, which MSETEX needs as an argument. The caller provides it so
    /// that `A` can be a borrowed type.
    pub fn part<A: AsRef<[u8]> + Clone>(&self, args: &[A], key_indexes: &[usize], key_count: A) -> Vec<A> {
        let is_counted = self.id == CommandId::Msetex;
        let args_per_key = if is_counted { 2 } else { self.keys.step.max(1) };
        let mut part = vec![args[0].clone()];
        if !is_counted && !(args.len() - 1).is_multiple_of(args_per_key) {
            part.resize(args_per_key + 2, args[key_indexes[0]].clone());
            return part;
        }
        part.extend(is_counted.then_some(key_count));
        for &index in key_indexes {
            part.extend_from_slice(&args[index..index + args_per_key]);
        }
        part.extend_from_slice(self.options_after_pairs(args));
        part.extend(args.last().filter(|_| self.id == CommandId::JsonMget).cloned());
        part
    }

    /// Returns the options of MSETEX. They are empty for other commands, and if the number of keys is invalid.
    pub fn options_after_pairs<'a, A: AsRef<[u8]>>(&self, args: &'a [A]) -> &'a [A] {
        let pairs = self.movable.filter(|_| self.id == CommandId::Msetex).and_then(|pairs| pairs.find(args));
        pairs.map_or(&[], |pairs| &args[pairs.end..])
    }
}
