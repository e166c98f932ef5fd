//! For how long a blocking command may wait.

use crate::{CommandId, CommandSpec, parse_double, parse_integer};
use std::time::Duration;

/// What a timeout of 0 stands for, and the longest there is: it can be added to any instant.
const FOR_EVER: Duration = Duration::from_secs(30 * 365 * 86_400);

impl CommandSpec {
    /// For how long a request of the right arity waits for something to take; `None`: not at all.
    ///
    /// # Errors
    /// Redis's line for a timeout that is none.
    pub fn timeout_of<A: AsRef<[u8]>>(&self, args: &[A]) -> Result<Option<Duration>, &'static str> {
        use CommandId::*;
        let seconds = |at: usize| {
            let seconds = parse_double(args[at].as_ref()).ok_or("ERR timeout is not a float or out of range");
            seconds.map(|seconds| (seconds * 1000.0).ceil() as i64)
        };
        let ms = match self.id {
            Blpop | Brpop | Blmove | Brpoplpush | Bzpopmin | Bzpopmax => seconds(args.len() - 1)?,
            Blmpop | Bzmpop => seconds(1)?,
            Xread | Xreadgroup => match block_option(args) {
                Some(ms) => parse_integer(ms).ok_or("ERR timeout is not an integer or out of range")?,
                None => return Ok(None),
            },
            _ => return Ok(None),
        };
        match ms {
            ..0 => Err("ERR timeout is negative"),
            0 => Ok(Some(FOR_EVER)),
            i64::MAX => Err("ERR timeout is out of range"),
            _ => Ok(Some(Duration::from_millis(ms.unsigned_abs()).min(FOR_EVER))),
        }
    }
}

fn block_option<A: AsRef<[u8]>>(args: &[A]) -> Option<&[u8]> {
    let mut rest = args.iter().map(AsRef::as_ref);
    loop {
        let option = rest.next().filter(|option| !option.eq_ignore_ascii_case(b"STREAMS"))?;
        if option.eq_ignore_ascii_case(b"BLOCK") {
            return rest.next();
        }
        if option.eq_ignore_ascii_case(b"GROUP") {
            rest.nth(1);
        }
    }
}
