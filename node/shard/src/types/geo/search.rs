//! GEOSEARCH, GEOSEARCHSTORE, and the GEORADIUS family.

use predis_resp::{CommandId, Flag, Reply, parse_double};

use super::sphere::{Point, Shape};
use super::{coordinates, metres, place, point, rounded};
use crate::collection::Fields;
use crate::commands::{ensure, integer, length, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;
use crate::types::Kind;
use crate::types::replies::bulk;
use crate::types::sorted_set::{pack, score};

#[derive(Default)]
struct Search<'a> {
    centre: Option<Point>,
    /// With the metres of its unit.
    shape: Option<(Shape, f64)>,
    with_distance: bool,
    with_hash: bool,
    with_coordinates: bool,
    farthest_first: Option<bool>,
    count: Option<usize>,
    /// Whether any places will do, not only the nearest.
    any: bool,
    destination: Option<&'a [u8]>,
    stores_distance: bool,
}

fn centre(args: &mut &[&[u8]], set: Fields<'_>, is_member: bool) -> Result<Point, CommandError> {
    if !is_member {
        return point(next(args)?, next(args)?);
    }
    let found = place(set, next(args)?).or(set.is_empty().then(|| Point::of(0)));
    found.ok_or(CommandError::Other("ERR could not decode requested zset member"))
}

fn shape(args: &mut &[&[u8]], is_box: bool) -> Result<(Shape, f64), CommandError> {
    let args = args.split_off(..2 + usize::from(is_box)).ok_or(CommandError::Syntax)?;
    let number = |at: usize, rule| parse_double(args[at]).ok_or(CommandError::Other(rule));
    if is_box {
        let (width, height) = (number(0, "ERR need numeric width")?, number(1, "ERR need numeric height")?);
        ensure(width >= 0.0 && height >= 0.0, "ERR height or width cannot be negative")?;
        return metres(args[2]).map(|unit| (Shape::Box { width: width * unit, height: height * unit }, unit));
    }
    let radius = number(0, "ERR need numeric radius")?;
    ensure(radius >= 0.0, "ERR radius cannot be negative")?;
    metres(args[1]).map(|unit| (Shape::Circle { radius: radius * unit }, unit))
}

fn read<'a>(request: &Request<'a>, set: Fields<'_>) -> Result<Search<'a>, CommandError> {
    use CommandId::*;
    let (id, writes) = (request.command.id, request.command.flags.contains(Flag::Write));
    let destination = (id == Geosearchstore).then_some(request.args[1]);
    let args = &mut &request.args[2 + usize::from(destination.is_some())..];
    let mut search = Search { destination, ..Search::default() };
    if !matches!(id, Geosearch | Geosearchstore) {
        search.centre = Some(centre(args, set, !matches!(id, Georadius | GeoradiusRo))?);
        search.shape = Some(shape(args, false)?);
    }
    while let Ok(option) = next(args) {
        let option = &*word(option);
        match option {
            b"WITHDIST" => search.with_distance = true,
            b"WITHHASH" => search.with_hash = true,
            b"WITHCOORD" => search.with_coordinates = true,
            b"ANY" => search.any = true,
            b"ASC" | b"DESC" => search.farthest_first = Some(option == b"DESC"),
            b"COUNT" => {
                let count = integer(next(args)?)?;
                ensure(count > 0, "ERR COUNT must be > 0")?;
                search.count = Some(count as usize);
            }
            b"STOREDIST" if id == Geosearchstore => search.stores_distance = true,
            b"STORE" | b"STOREDIST" if writes && id != Geosearchstore => {
                (search.destination, search.stores_distance) = (Some(next(args)?), option != b"STORE");
            }
            b"FROMMEMBER" | b"FROMLONLAT" if search.centre.is_none() => {
                search.centre = Some(centre(args, set, option == b"FROMMEMBER")?)
            }
            b"BYRADIUS" | b"BYBOX" if search.shape.is_none() => {
                search.shape = Some(shape(args, option == b"BYBOX")?)
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    if search.destination.is_some() && (search.with_distance || search.with_hash || search.with_coordinates) {
        let what = if id == Geosearchstore { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
        return Err(CommandError::Worded(format!(
            "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
        )));
    }
    Ok(search)
}

pub(crate) fn run(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let source = request.args[1 + usize::from(request.command.id == CommandId::Geosearchstore)];
    let limit = store.limits().reply();
    let set = store.read_fields(store.key(source), Kind::SORTED_SET)?;
    let search = read(request, set)?;
    let lacks = |what| {
        CommandError::Worded(format!(
            "ERR exactly one of {what} can be specified for {}",
            request.args[0].escape_ascii()
        ))
    };
    let centre = search.centre.ok_or_else(|| lacks("FROMMEMBER or FROMLONLAT"))?;
    let (shape, unit) = search.shape.ok_or_else(|| lacks("BYRADIUS and BYBOX"))?;
    ensure(!search.any || search.count.is_some(), "ERR the ANY argument requires COUNT argument")?;

    let (count, mut seen) = (search.count.unwrap_or(usize::MAX), 0);
    let near = shape.cover(centre).into_iter().flat_map(|hashes| {
        let first = set.rank(|(_, value)| score(value) < hashes.start as f64);
        set.range(first..usize::MAX).take_while(move |(_, value)| score(value) < hashes.end as f64)
    });
    let is_inside = shape.around(centre);
    let within = near.inspect(|_| seen += 1).filter_map(|(member, value)| {
        let point = Point::of(score(value) as u64);
        is_inside(point).then(|| (member, score(value), centre.distance(point) / unit))
    });
    let mut found: Vec<(&[u8], f64, f64)> =
        within.take(if search.any { count } else { usize::MAX }.min(limit.fields + 1)).collect();
    limit.ensure_count(found.len())?;
    if let Some(backwards) = search.farthest_first.or(search.count.filter(|_| !search.any).map(|_| false)) {
        found.sort_by(
            |one, other| if backwards { other.2.total_cmp(&one.2) } else { one.2.total_cmp(&other.2) },
        );
    }
    found.truncate(count);

    let reply = if let Some(destination) = search.destination {
        let count = length(found.len());
        let fields =
            pack(found.into_iter().map(|(member, hash, distance)| {
                (member, if search.stores_distance { distance } else { hash })
            }));
        store.set_result(store.key(destination), Kind::SORTED_SET, &fields, None)?;
        count.into()
    } else {
        let say = |(member, hash, distance)| {
            let mut said = vec![bulk(member)];
            said.extend(search.with_distance.then(|| rounded(distance)));
            said.extend(search.with_hash.then_some(Reply::Integer(hash as i64)));
            said.extend(search.with_coordinates.then(|| coordinates(Point::of(hash as u64))));
            if said.len() == 1 { said.remove(0) } else { Reply::Array(said) }
        };
        Reply::Array(found.into_iter().map(say).collect())
    };
    store.effects.record_work(seen);
    Ok(reply)
}
