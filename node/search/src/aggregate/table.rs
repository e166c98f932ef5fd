//! The final rows of an aggregation, and their replies.

use super::value::{Row, Value};
use crate::results::resp3_reply;
use bytes::Bytes;
use predis_resp::{Protocol, Reply};

/// The rows that a client has yet to read.
#[derive(Debug)]
pub struct Table {
    columns: Vec<Bytes>,
    rows: std::vec::IntoIter<Row>,
    total: u64,
    size_bytes: usize,
}

/// The rows of one reply.
#[derive(Debug)]
pub struct Page {
    total: Reply,
    rows: Vec<Reply>,
}

impl Table {
    pub(super) fn new(columns: Vec<Bytes>, rows: Vec<Row>, total: u64) -> Table {
        Table { columns, size_bytes: rows.iter().map(Row::size_bytes).sum(), rows: rows.into_iter(), total }
    }

    /// Returns true if all rows have been read.
    pub fn is_empty(&self) -> bool {
        self.rows.as_slice().is_empty()
    }

    /// Returns the memory that the rows take.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Takes the next `count` rows.
    pub fn read(&mut self, count: usize) -> Page {
        let Table { columns, rows, size_bytes, .. } = self;
        let to_reply = |row: Row| {
            *size_bytes -= row.size_bytes();
            let own = columns.iter().zip(row.values).filter(|(_, value)| !matches!(value, Value::Missing));
            let others = row.others.as_chunks().0.iter().map(|[name, value]| (name.to_text(), value.clone()));
            let all = own
                .map(|(name, value)| (name.clone(), value))
                .chain(others.filter(|(name, _)| !columns.contains(name)));
            Reply::Map(all.map(|(name, value)| (Reply::Bulk(name), value.into_reply())).collect())
        };
        Page { rows: rows.take(count).map(to_reply).collect(), total: Reply::Integer(self.total as i64) }
    }
}

impl Page {
    /// Returns the reply to FT.AGGREGATE.
    pub fn into_reply(self, protocol: Protocol) -> Reply {
        match protocol {
            Protocol::Resp2 => Reply::Array([self.total].into_iter().chain(self.rows).collect()),
            Protocol::Resp3 => resp3_reply(
                self.total,
                self.rows.into_iter().map(|row| [("extra_attributes", row)].into_iter()),
            ),
        }
    }

    /// Reads another node's reply in RESP3.
    pub fn decode(mut reply: Reply) -> Option<Page> {
        let Reply::Array(results) = take_field(&mut reply, "results")? else { return None };
        let rows = results.into_iter().map(|mut result| take_field(&mut result, "extra_attributes"));
        Some(Page { rows: rows.collect::<Option<_>>()?, total: take_field(&mut reply, "total_results")? })
    }
}

fn take_field(map: &mut Reply, name: &'static str) -> Option<Reply> {
    let Reply::Map(fields) = map else { return None };
    let position = fields.iter().position(|(known, _)| *known == Reply::text(name))?;
    Some(fields.swap_remove(position).1)
}
