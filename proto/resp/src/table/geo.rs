//! Commands on places. Knows nothing of what they do.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry};

/// The rows of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Geoadd, -5, Group::Geo, "3.2.0")
        .summary("Adds places, or moves them")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Geodist, -4, Group::Geo, "3.2.0")
        .summary("Answers the distance of two places")
        .complexity("O(1)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Geohash, -2, Group::Geo, "3.2.0")
        .summary("Answers the geohashes of places")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Geopos, -2, Group::Geo, "3.2.0")
        .summary("Answers the longitudes and latitudes of places")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Geosearch, -7, Group::Geo, "6.2.0")
        .summary("Finds the places in a circle or a box")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Geosearchstore, -8, Group::Geo, "6.2.0")
        .summary("Stores the places in a circle or a box")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ow, KeyFlag::Update])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Georadius, -6, Group::Geo, "3.2.0")
        .summary("Finds or stores the places around a point")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .movable(Movable::Stored(6))
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::GeoradiusRo, -6, Group::Geo, "3.2.10")
        .summary("Finds the places around a point")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Georadiusbymember, -5, Group::Geo, "3.2.0")
        .summary("Finds or stores the places around another")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .movable(Movable::Stored(5))
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::GeoradiusbymemberRo, -5, Group::Geo, "3.2.10")
        .summary("Finds the places around another")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
];
