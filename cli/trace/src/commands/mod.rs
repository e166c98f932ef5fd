//! Turns the commands that a cache has received into the requests that its application would make of any cache.
//!
//! ```text
//!   GET k (miss) ... SET k    -->  Read of k, with the size of the SET and the time between them as its cost
//!   GET k (miss), no write    -->  Lookup of k
//!   SET k without a miss      -->  Write of k
//!
//!   a command --> actions.rs --> matching.rs pairs reads with writes --> requests.rs adds sizes and costs
//! ```
//! Memory is bounded, however many commands and keys there are.

mod actions;
mod keys;
mod matching;
mod requests;

use bytes::Bytes;
use predis_policy::ClientId;

use super::{KeySample, Request};
pub(super) use actions::{Action, Outcome};
use matching::Matcher;
use requests::Converter;

/// With fewer misses, nothing can be said about a log.
const MIN_MISSES: u64 = 100;

/// A log looks like a sample if fewer than one in this many misses is followed by its write.
const MISSES_PER_WRITE: u64 = 4;

/// What one command does to one key.
#[derive(Clone, Debug)]
pub(super) struct Access {
    pub(super) at_us: u64,
    /// The connection, if the trace names it.
    pub(super) client: Option<ClientId>,
    pub(super) key: Bytes,
    pub(super) action: Action,
    /// Whether the next access belongs to the same command.
    pub(super) has_more: bool,
}

/// Converts a stream of accesses into one of requests.
#[derive(Debug, Default)]
pub(super) struct Commands {
    /// The keys whose rows are taken from an access log.
    pub(super) sample: KeySample,
    matcher: Matcher,
    converter: Converter,
    known_misses: u64,
    rebuilds: u64,
}

impl Commands {
    /// Adds the next access.
    pub(super) fn add(&mut self, access: Access) {
        self.known_misses += u64::from(access.action == Action::Read(Outcome::Miss));
        self.matcher.add(access);
    }

    /// Returns the time of the latest access.
    pub(super) fn now_us(&self) -> u64 {
        self.matcher.now_us
    }

    /// Returns the next request, unless that depends on accesses that have yet to be added. At the end of the trace, none does.
    pub(super) fn take(&mut self, is_at_end: bool) -> Option<Request> {
        let mut matched = std::iter::from_fn(|| self.matcher.take(is_at_end));
        let request = matched.find_map(|access| self.converter.convert(access))?;
        self.rebuilds += u64::from(request.was_rebuilt);
        Some(request)
    }

    /// Returns true if so few misses are followed by their writes that the log probably lacks most commands of its keys.
    /// A log that states its rate has them all.
    pub(super) fn looks_sampled(&self) -> bool {
        self.sample.one_in.is_none()
            && self.known_misses >= MIN_MISSES
            && self.rebuilds < self.known_misses / MISSES_PER_WRITE
    }
}
