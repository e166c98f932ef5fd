//! RESP2 and RESP3 frames and the command table, sans-io.
//!
//! ```text
//! bytes --RequestDecoder--> [name, arguments ...] --lookup--> CommandSpec     (a server reads)
//! bytes <-----------------------Reply::encode---------------- Reply           (a server answers)
//! bytes <--encode_command-- [name, arguments ...]                             (a client asks)
//! bytes -------------------ReplyDecoder---------------------> Reply           (a client reads)
//! ```
//!
//! Owns the bytes of the protocol, its limits, and the facts about every command: arity, flags, key
//! positions, who may call it, whether it may be repeated. Deliberately knows nothing of sockets, of storage,
//! or of what a command does.

mod client;
mod command_id;
mod describe;
mod encode;
mod error;
mod glob;
mod inline;
mod keys;
mod limits;
mod lookup;
mod number;
mod protocol;
mod reply;
mod reply_decoder;
mod request;
mod shape;
mod spec;
mod split;
mod syntax;
mod table;
mod timeout;
mod traits;
mod travel;

pub use client::{BlockingClient, ClientError, encode_pipeline};
pub use command_id::CommandId;
pub use describe::{command_docs_reply, command_getkeys_reply, command_info_reply, help_reply};
pub use encode::{encode_array_len, encode_bulk, encode_bulk_head, encode_command, encode_ok};
pub use error::ProtocolError;
pub use glob::matches as glob_matches;
pub use inline::split as split_inline;
pub use keys::KeyIndexes;
use keys::Movable;
pub use limits::{Limits, ReplyLimits};
pub use lookup::{LookupError, WrongArity, find, lookup};
pub use number::{IntegerText, double_text, parse_double, parse_integer};
pub use protocol::Protocol;
pub use reply::{Aggregate, Reply};
pub use reply_decoder::ReplyDecoder;
pub use request::{LONG_BYTES, Read, RequestDecoder};
pub use shape::{is_legacy_json_path, is_root_json_path};
pub use spec::{CommandSpec, Deprecation, KeyRange, KeySpec};
pub use table::{command_count, command_named, commands};
pub use timeout::FOR_EVER;
pub use traits::{
    Categories, Category, Flag, Flags, Group, KeyFlag, Retry, Role, SHARED_CONNECTION, TOO_FEW_REPLICAS,
    UNACKNOWLEDGED, WOULD_BLOCK,
};
pub use travel::Travel;
