//! Places: members of a sorted set whose scores are geohashes.

pub(crate) mod search;
mod sphere;

use predis_resp::Reply;

use super::Kind;
use super::sorted_set::{Adding, score};
use crate::collection::Fields;
use crate::commands::double;
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;
use predis_types::earth::{self, MAX_LATITUDE, MAX_LONGITUDE};
use sphere::Point;

/// `GEOPOS key [member ...]`
pub(crate) fn positions(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    each(store, request, coordinates)
}

/// `GEOHASH key [member ...]`
pub(crate) fn hashes(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    each(store, request, base32)
}

fn point(longitude: &[u8], latitude: &[u8]) -> Result<Point, CommandError> {
    let (longitude, latitude) = (double(longitude)?, double(latitude)?);
    if longitude.abs() > MAX_LONGITUDE || latitude.abs() > MAX_LATITUDE {
        return Err(CommandError::Worded(format!(
            "ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
        )));
    }
    Ok(Point { longitude, latitude })
}

fn place(set: Fields<'_>, member: &[u8]) -> Option<Point> {
    set.get(member).map(|value| Point::of(score(value) as u64))
}

fn metres(unit: &[u8]) -> Result<f64, CommandError> {
    earth::metres_per(unit)
        .ok_or(CommandError::Other("ERR unsupported unit provided. please use M, KM, FT, MI"))
}

fn coordinates(point: Point) -> Reply {
    Reply::Array(vec![Reply::Double(point.longitude), Reply::Double(point.latitude)])
}

/// Formats a distance with four decimals. Like Redis, it rounds the scaled number, which is much faster than exact formatting.
fn rounded(distance: f64) -> Reply {
    let scaled = (distance * 10_000.0).round_ties_even() as u64;
    Reply::bulk(format!("{}.{:04}", scaled / 10_000, scaled % 10_000))
}

/// The standard geohash, which covers the poles. Its eleventh letter has no bits.
fn base32(point: Point) -> Reply {
    let hash = point.hash(90.0);
    let letters =
        (1..=10).map(|at| b"0123456789bcdefghjkmnpqrstuvwxyz"[(hash >> (52 - 5 * at)) as usize % 32]);
    Reply::Bulk(letters.chain(*b"0").collect())
}

/// `GEOADD key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]`
pub(crate) fn add(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let mut args = &request.args[2..];
    let adding = Adding::take(&mut args, false);
    let ((places @ [_, ..], []), false) = (args.as_chunks(), adding.only_new && adding.only_old) else {
        return Err(CommandError::Syntax);
    };
    let members = places
        .iter()
        .map(|[x, y, member]| point(x, y).map(|point| (*member, point.hash(MAX_LATITUDE) as f64)));
    adding.add(store, request.key(), &members.collect::<Result<Vec<_>, _>>()?)
}

/// `GEODIST key member member [unit]`
pub(crate) fn distance(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let unit = match request.args[4..] {
        [] => 1.0,
        [unit] => metres(unit)?,
        _ => return Err(CommandError::Syntax),
    };
    let set = store.read_fields(request.key(), Kind::SORTED_SET)?;
    let both = place(set, request.args[2]).zip(place(set, request.args[3]));
    Ok(both.map_or(Reply::Null, |(from, to)| rounded(from.distance(to) / unit)))
}

/// `key [member ...]`
fn each(
    store: &mut Store<'_>,
    request: &Request<'_>,
    say: fn(Point) -> Reply,
) -> Result<Reply, CommandError> {
    let set = store.read_fields(request.key(), Kind::SORTED_SET)?;
    Ok(Reply::Array(
        request.args[2..].iter().map(|member| place(set, member).map_or(Reply::Null, say)).collect(),
    ))
}
