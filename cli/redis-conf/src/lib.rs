//! Reads `redis.conf` and the command line of `redis-server`.
//!
//! ```text
//! arguments.rs: [FILE] [--name value ...] [-]
//!   -> reader.rs: lines, quotes and includes, as one list of directives
//!   -> conf.rs: what concerns the process is typed; the server's parameters are passed on; the registry decides the rest
//! ```
//!
//! The values of parameters that CONFIG SET also knows are not parsed here, so that each has only one parser.

mod arguments;
mod conf;
mod directive;
mod reader;
mod users;
mod wildcard;

#[cfg(test)]
mod tests;

pub use arguments::Arguments;
pub use conf::{Parameter, RedisConf};
pub use directive::{Directive, Error, Origin};
pub use reader::read_text;
