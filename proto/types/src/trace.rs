//! Where in a distributed trace a call belongs, as the header `traceparent` of W3C's Trace Context has it.

use std::{fmt, str::FromStr};

/// A span of somebody else's, whose children a node's spans are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    /// The trace.
    pub trace: u128,
    /// The span.
    pub span: u64,
    /// Whether the trace is recorded.
    pub is_sampled: bool,
}

impl FromStr for TraceParent {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<TraceParent, Self::Err> {
        let mut parts = text.split('-');
        let fields = [2, 32, 16, 2].map(|digits| {
            let part = parts
                .next()
                .filter(|part| part.len() == digits && part.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
            u128::from_str_radix(part, 16).ok()
        });
        match fields {
            [Some(version @ ..0xff), Some(trace @ 1..), Some(span @ 1..), Some(flags)]
                if version > 0 || parts.next().is_none() =>
            {
                Ok(TraceParent { trace, span: span as u64, is_sampled: flags & 1 == 1 })
            }
            _ => Err(
                "a traceparent must be 2, 32, 16 and 2 hexadecimal digits separated by hyphens, and neither \
                 id may be all zeros",
            ),
        }
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.trace, self.span, u8::from(self.is_sampled))
    }
}
