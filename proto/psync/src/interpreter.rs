//! Sorts the commands of a replication stream or an append-only file into what has to be done with them.

use bytes::Bytes;
use predis_rdb::IndexChange;
use predis_resp::parse_integer;
use predis_types::Database;

/// What one command asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A write to the keys, with the database that was selected.
    Keys(Database, Vec<Bytes>),
    /// A FUNCTION command, for [`Libraries::apply`](predis_rdb::Libraries::apply).
    Function(Vec<Bytes>),
    /// A change of the search indexes.
    Index(IndexChange),
    /// A message for subscribers.
    Publish {
        /// Whether it was sent with SPUBLISH.
        is_sharded: bool,
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
    },
}

/// Tracks the selected database, and holds a transaction back until it is complete.
#[derive(Debug, Default)]
pub struct Interpreter {
    selected: i64,
    transaction: Option<Vec<Step>>,
}

impl Interpreter {
    /// Creates an interpreter for commands that begin in the database `selected`.
    pub fn new(selected: i64) -> Interpreter {
        Interpreter { selected, transaction: None }
    }

    /// Returns true between MULTI and EXEC.
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Takes the next command, and appends the steps that are complete with it to `steps`.
    ///
    /// # Errors
    /// The reason why the command cannot be followed.
    pub fn push(&mut self, args: Vec<Bytes>, steps: &mut Vec<Step>) -> Result<(), String> {
        let Some((name, rest)) = args.split_first() else { return Ok(()) };
        let is = |word: &str| name.eq_ignore_ascii_case(word.as_bytes());
        let step = match rest {
            // A script's effects are replicated, so the script itself is not needed.
            _ if is("PING") || is("REPLCONF") || is("SCRIPT") => return Ok(()),
            [number] if is("SELECT") => {
                self.selected = parse_integer(number).ok_or("SELECT has no database number")?;
                return Ok(());
            }
            [] if is("MULTI") => {
                return self
                    .transaction
                    .replace(Vec::new())
                    .map_or(Ok(()), |_| Err("MULTI is nested".to_owned()));
            }
            [] if is("EXEC") => {
                steps.extend(self.transaction.take().ok_or("EXEC has no MULTI")?);
                return Ok(());
            }
            _ if is("EVAL") || is("EVALSHA") => {
                return Err(
                    "a script is recorded instead of its effects, as Redis did before version 5".to_owned()
                );
            }
            [channel, message] if is("PUBLISH") || is("SPUBLISH") => Step::Publish {
                is_sharded: is("SPUBLISH"),
                channel: channel.clone(),
                message: message.clone(),
            },
            _ if is("FUNCTION") => Step::Function(args),
            _ => {
                if let Some(change) = IndexChange::of_command(&args) {
                    self.transaction.as_mut().unwrap_or(steps).push(Step::Index(change));
                    return Ok(());
                }
                if is("FLUSHALL") || is("FLUSHDB") && self.selected == 0 {
                    self.transaction.as_mut().unwrap_or(steps).push(Step::Index(IndexChange::DropAll));
                }
                let too_high =
                    || format!("database {} is written, but Predis has {}", self.selected, Database::COUNT);
                Step::Keys(Database::new(self.selected).ok_or_else(too_high)?, args)
            }
        };
        self.transaction.as_mut().unwrap_or(steps).push(step);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &'static str) -> Vec<Bytes> {
        line.split(' ').map(Bytes::from).collect()
    }

    #[test]
    fn a_transaction_is_released_whole() {
        let mut interpreter = Interpreter::new(1);
        let mut steps = Vec::new();
        for line in ["ping", "multi", "DEL a", "SELECT 2", "DEL b"] {
            interpreter.push(words(line), &mut steps).unwrap();
        }
        assert!(steps.is_empty() && interpreter.is_in_transaction());
        interpreter.push(words("EXEC"), &mut steps).unwrap();
        let keys = |number, line| Step::Keys(Database::new(number).unwrap(), words(line));
        assert_eq!(steps, [keys(1, "DEL a"), keys(2, "DEL b")]);
    }

    #[test]
    fn what_cannot_be_followed_is_an_error() {
        for (selected, line, cause) in
            [(16, "DEL a", "database 16"), (0, "EXEC", "no MULTI"), (0, "EVAL x 0", "script")]
        {
            let error = Interpreter::new(selected).push(words(line), &mut Vec::new()).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
