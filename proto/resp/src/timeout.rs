//! For how long a blocking command may wait.

use crate::{CommandId, CommandSpec, parse_double, parse_integer};
use std::time::Duration;

/// What a timeout of 0 stands for, and the longest there is: it can be added to any instant.
pub const FOR_EVER: Duration = Duration::from_secs(30 * 365 * 86_400);

impl CommandSpec {
    /// For how long a request of the right arity waits for something to take; `None`: not at all.
    ///
    /// # Errors
    /// Redis's line for a timeout that is none.
    pub fn timeout_of<A: AsRef<[u8]>>(&self, args: &[A]) -> Result<Option<Duration>, &'static str> {
        let Some(at) = self.timeout_index(args) else { return Ok(None) };
        let text = args[at].as_ref();
        let ms = if self.counts_milliseconds() {
            parse_integer(text).ok_or("ERR timeout is not an integer or out of range")?
        } else {
            (parse_double(text).ok_or("ERR timeout is not a float or out of range")? * 1000.0).ceil() as i64
        };
        match ms {
            ..0 => Err("ERR timeout is negative"),
            0 => Ok(Some(FOR_EVER)),
            i64::MAX => Err("ERR timeout is out of range"),
            _ => Ok(Some(Duration::from_millis(ms.unsigned_abs()).min(FOR_EVER))),
        }
    }

    /// The index of the timeout among the arguments, and the text that makes the request wait for `timeout` instead. Waits
    /// are rounded up to a millisecond, because zero would mean for ever. `None` if the request does not block.
    pub fn timeout_argument<A: AsRef<[u8]>>(&self, args: &[A], timeout: Duration) -> Option<(usize, String)> {
        let ms = timeout.as_micros().div_ceil(1000).max(1);
        let text = if self.counts_milliseconds() {
            ms.to_string()
        } else {
            format!("{}.{:03}", ms / 1000, ms % 1000)
        };
        Some((self.timeout_index(args)?, text))
    }

    fn timeout_index<A: AsRef<[u8]>>(&self, args: &[A]) -> Option<usize> {
        use CommandId::*;
        match self.id {
            Blpop | Brpop | Blmove | Brpoplpush | Bzpopmin | Bzpopmax => Some(args.len() - 1),
            Blmpop | Bzmpop => Some(1),
            Xread | Xreadgroup => block_option(args),
            _ => None,
        }
    }

    fn counts_milliseconds(&self) -> bool {
        matches!(self.id, CommandId::Xread | CommandId::Xreadgroup)
    }
}

/// The index of the value of the BLOCK option.
fn block_option<A: AsRef<[u8]>>(args: &[A]) -> Option<usize> {
    let mut rest = args.iter().map(AsRef::as_ref).enumerate();
    loop {
        let (_, option) = rest.next().filter(|(_, option)| !option.eq_ignore_ascii_case(b"STREAMS"))?;
        if option.eq_ignore_ascii_case(b"BLOCK") {
            return rest.next().map(|(at, _)| at);
        }
        if option.eq_ignore_ascii_case(b"GROUP") {
            rest.nth(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lookup;

    #[test]
    fn a_rewritten_timeout_keeps_its_unit_and_never_means_for_ever() {
        for (line, left_us, expected) in [
            ("BLPOP a b 30", 2_050_000, "BLPOP a b 2.050"),
            ("BLMPOP 30 1 a LEFT", 0, "BLMPOP 0.001 1 a LEFT"),
            (
                "XREADGROUP GROUP block c BLOCK 30000 STREAMS s >",
                1_500,
                "XREADGROUP GROUP block c BLOCK 2 STREAMS s >",
            ),
        ] {
            let mut args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let spec = lookup(&args).unwrap();
            let (at, text) = spec.timeout_argument(&args, Duration::from_micros(left_us)).unwrap();
            args[at] = text;
            assert_eq!(args.join(" "), expected);
        }
        let plain = ["XREAD", "STREAMS", "s", "0"];
        assert_eq!(lookup(&plain).unwrap().timeout_argument(&plain, Duration::ZERO), None);
    }
}
