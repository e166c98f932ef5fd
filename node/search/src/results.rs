//! The results of a search: their contents, how those of several nodes are merged, and their replies.

use crate::args::number;
use crate::request::{Content, Order, Search};
use crate::{Document, Error};
use bytes::Bytes;
use predis_json::{Type, Value};
use predis_resp::{Protocol, Reply, double_text};
use std::cmp::Ordering;

/// The memory that a returned field takes besides its name and value.
const FIELD_BYTES: usize = 2 * size_of::<Reply>();

/// The value by which a result is sorted. It is never NaN.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(crate) enum SortKey<T> {
    Number(f64),
    Text(T),
    Missing,
}

impl<T: PartialOrd> SortKey<T> {
    /// Compares two keys. A missing one comes last in both directions.
    pub(crate) fn compare(&self, other: &SortKey<T>, is_descending: bool) -> Ordering {
        let order = self.partial_cmp(other).unwrap_or(Ordering::Equal);
        let are_present = *self != SortKey::Missing && *other != SortKey::Missing;
        if is_descending && are_present { order.reverse() } else { order }
    }
}

/// A document in the results.
#[derive(Clone, Debug, PartialEq)]
pub struct Hit {
    /// Its key.
    pub key: Bytes,
    pub(crate) score: f64,
    /// Its distance from each vector of the query, if it is within that clause's radius.
    pub(crate) distances: Vec<Option<f32>>,
    pub(crate) sort_key: SortKey<Bytes>,
    pub(crate) fields: Vec<(Reply, Reply)>,
}

impl Hit {
    /// Fills in the fields that the client has asked for, and subtracts their size from `free_bytes`.
    ///
    /// # Errors
    /// They take more than `free_bytes`, or a path is too expensive.
    pub fn fill(
        &mut self,
        search: &Search,
        document: Document<'_>,
        free_bytes: &mut usize,
    ) -> Result<(), Error> {
        let mut add = |name: &Bytes, value: Reply| {
            let value_bytes = text_bytes(&value);
            *free_bytes =
                free_bytes.checked_sub(FIELD_BYTES + name.len() + value_bytes).ok_or(Error::TooLarge)?;
            self.fields.push((Reply::Bulk(name.clone()), value));
            Ok(())
        };
        for column in &search.columns {
            let value = match &column.content {
                Content::Distance(position) => {
                    let distance = self.distances[*position].map(f64::from);
                    distance.map(|distance| {
                        if search.is_aggregated {
                            Reply::Double(distance)
                        } else {
                            Reply::bulk(number_text(distance))
                        }
                    })
                }
                Content::HashField(name) => document.get(name).cloned().map(Reply::Bulk),
                Content::JsonPath(path) => {
                    json_reply(&document.select(path).map_err(|_| Error::TooLarge)?, search)?
                }
            };
            value.map_or(Ok(()), |value| add(&column.name, value))?;
        }
        let is_wanted =
            |name: &Bytes| search.returns_all && search.columns.iter().all(|column| column.name != name);
        let mut others = document.fields.iter().filter(|(name, _)| is_wanted(name));
        others.try_for_each(|(name, value)| add(name, Reply::Bulk(value.clone())))
    }

    fn encode(self) -> Reply {
        let distances =
            self.distances.iter().map(|distance| distance.map(f64::from).map_or(Reply::Null, Reply::Double));
        let sort_key = match self.sort_key {
            SortKey::Number(number) => Reply::Double(number),
            SortKey::Text(text) => Reply::Bulk(text),
            SortKey::Missing => Reply::Null,
        };
        Reply::Array(vec![
            Reply::Bulk(self.key),
            Reply::Double(self.score),
            Reply::Array(distances.collect()),
            sort_key,
            Reply::Map(self.fields),
        ])
    }

    fn decode(reply: Reply) -> Option<Hit> {
        let [Reply::Bulk(key), Reply::Double(score), Reply::Array(distances), sort_key, Reply::Map(fields)] =
            items_of(reply)?
        else {
            return None;
        };
        let distance = |reply| if let Reply::Double(number) = reply { Some(number as f32) } else { None };
        let sort_key = match sort_key {
            Reply::Double(number) if !number.is_nan() => SortKey::Number(number),
            Reply::Bulk(text) => SortKey::Text(text),
            _ => SortKey::Missing,
        };
        Some(Hit { key, score, distances: distances.into_iter().map(distance).collect(), sort_key, fields })
    }

    /// Returns the parts of its reply, with the names that they have in RESP3.
    fn into_parts(self, search: &Search) -> impl Iterator<Item = (&'static str, Reply)> {
        let sort_key = search.with_sort_keys.then(|| match self.sort_key {
            SortKey::Number(number) if search.order != Order::Score => {
                Reply::bulk(format!("#{}", double_text(number)))
            }
            SortKey::Text(text) => Reply::bulk([b"$", &text[..]].concat()),
            _ => Reply::Null,
        });
        let parts = [
            Some(("id", Reply::Bulk(self.key))),
            search.with_scores.then_some(("score", Reply::Double(self.score))),
            sort_key.map(|sort_key| ("sortkey", sort_key)),
            search.has_content.then_some(("extra_attributes", Reply::Map(self.fields))),
        ];
        parts.into_iter().flatten()
    }
}

/// Returns the size of the strings in a field's value.
fn text_bytes(value: &Reply) -> usize {
    match value {
        Reply::Bulk(bytes) => bytes.len(),
        Reply::Map(pairs) => pairs.iter().map(|(array, first)| text_bytes(array) + text_bytes(first)).sum(),
        _ => 0,
    }
}

/// Formats a number as Redis's search module does: an integer in full, and any other with twelve digits.
pub(crate) fn number_text(number: f64) -> String {
    if number as i64 as f64 == number {
        return (number as i64).to_string();
    }
    double_text(format!("{number:.11e}").parse().unwrap_or(number))
}

/// Returns the first match of a path, or from dialect 3 on an array of all matches. An aggregation then needs both.
fn json_reply(matches: &[Value<'_>], search: &Search) -> Result<Option<Reply>, Error> {
    let Some(first) = matches.first() else { return Ok(None) };
    let first = || match first.kind() {
        Type::Number if search.is_aggregated => number(first.text).map_or(Reply::Null, Reply::Double),
        Type::Null => Reply::Null,
        Type::Boolean => Reply::text(if first.text == b"true" { "1" } else { "0" }),
        // Redis returns a whole number without a fraction.
        Type::Number => Reply::bulk(first.text.strip_suffix(b".0").unwrap_or(first.text).to_vec()),
        _ => Reply::bulk(first.string().unwrap_or(first.text.into()).into_owned()),
    };
    if search.dialect < 3 {
        return Ok(Some(first()));
    }
    if matches.iter().map(|value| value.text.len()).sum::<usize>() > predis_json::MAX_BYTES {
        return Err(Error::TooLarge);
    }
    let array = Reply::bulk(predis_json::array_of(matches.iter().map(|value| value.text)));
    Ok(Some(if search.is_aggregated { Reply::Map(vec![(array, first())]) } else { array }))
}

/// Returns the reply of FT.SEARCH or FT.AGGREGATE in RESP3, given the named parts of each result.
pub(crate) fn resp3_reply(
    total: Reply,
    results: impl Iterator<Item = impl Iterator<Item = (&'static str, Reply)>>,
) -> Reply {
    let empty = || Reply::Array(Vec::new());
    Reply::map([
        ("attributes", empty()),
        ("format", Reply::simple("STRING")),
        (
            "results",
            Reply::Array(results.map(|parts| Reply::map(parts.chain([("values", empty())]))).collect()),
        ),
        ("total_results", total),
        ("warning", empty()),
    ])
}

/// Returns the items of an array of `N`.
pub(crate) fn items_of<const N: usize>(reply: Reply) -> Option<[Reply; N]> {
    if let Reply::Array(items) = reply { items.try_into().ok() } else { None }
}

/// The results of one node, or of all.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Results {
    /// The number of matching documents.
    pub total: u64,
    /// Those among them that are on the client's page, or may be.
    pub hits: Vec<Hit>,
}

impl Results {
    /// Returns the client's page, given the results of each node. Those of a single node must be that page already.
    pub fn merge(search: &Search, parts: Vec<Results>) -> Results {
        let skipped = if parts.len() == 1 { 0 } else { search.page.start };
        let mut total = parts.iter().map(|part| part.total).sum::<u64>();
        let mut hits: Vec<Hit> = parts.into_iter().flat_map(|part| part.hits).collect();
        if let Some((_, count)) = search.nearest() {
            let distance = |hit: &Hit| hit.distances.last().copied().flatten().unwrap_or(f32::INFINITY);
            hits.sort_by(|left, right| {
                distance(left).total_cmp(&distance(right)).then_with(|| left.key.cmp(&right.key))
            });
            hits.truncate(count);
            total = total.min(count as u64);
        }
        hits.sort_by(|left, right| {
            left.sort_key
                .compare(&right.sort_key, search.is_descending)
                .then_with(|| left.key.cmp(&right.key))
        });
        Results { total, hits: hits.into_iter().skip(skipped).take(search.page.len()).collect() }
    }

    /// Returns the reply to FT.SEARCH.
    pub fn into_reply(self, search: &Search, protocol: Protocol) -> Reply {
        let total = Reply::Integer(self.total as i64);
        let hits = self.hits.into_iter().map(|hit| hit.into_parts(search));
        if protocol == Protocol::Resp2 {
            return Reply::Array(
                std::iter::once(total).chain(hits.flatten().map(|(_, part)| part)).collect(),
            );
        }
        resp3_reply(total, hits)
    }

    /// Encodes one node's results for the node that merges them.
    pub fn encode(self) -> Reply {
        let hits = self.hits.into_iter().map(Hit::encode).collect();
        Reply::Array(vec![Reply::Integer(self.total as i64), Reply::Array(hits)])
    }

    /// Decodes the result of [`Results::encode`], as it arrives in RESP3.
    pub fn decode(reply: Reply) -> Option<Results> {
        let [Reply::Integer(total), Reply::Array(hits)] = items_of(reply)? else { return None };
        Some(Results { total: total as u64, hits: hits.into_iter().map(Hit::decode).collect::<Option<_>>()? })
    }
}
