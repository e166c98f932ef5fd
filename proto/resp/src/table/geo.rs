//! The command table entries for geospatial commands.

use crate::{Category, CommandId, CommandSpec, Flag, Group, KeyFlag, Movable, Retry};

/// The top-level commands of this family.
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::new(CommandId::Geoadd, -5, Group::Geo, "3.2.0")
        .syntax("key [NX | XX] [CH] <longitude:double latitude:double member>...")
        .summary("Adds members to a geospatial index, or updates their positions")
        .complexity("O(log N) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Rw, KeyFlag::Update]),
    CommandSpec::new(CommandId::Geodist, -4, Group::Geo, "3.2.0")
        .syntax("key member1 member2 [M | KM | FT | MI]")
        .summary("Returns the distance between two members")
        .complexity("O(1)")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Geohash, -2, Group::Geo, "3.2.0")
        .syntax("key [member...]")
        .summary("Returns the geohashes of members")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Geopos, -2, Group::Geo, "3.2.0")
        .syntax("key [member...]")
        .summary("Returns the longitudes and latitudes of members")
        .complexity("O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Geosearch, -7, Group::Geo, "6.2.0")
        .syntax(
            "key <FROMMEMBER member | FROMLONLAT <longitude:double latitude:double>> <BYRADIUS \
             radius:double <M | KM | FT | MI> | BYBOX width:double height:double <M | KM | FT | MI>> [ASC | \
             DESC] [COUNT count:integer [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
        )
        .summary("Returns the members within a circle or a box")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Geosearchstore, -8, Group::Geo, "6.2.0")
        .syntax(
            "destination:key source:key <FROMMEMBER member | FROMLONLAT <longitude:double latitude:double>> \
             <BYRADIUS radius:double <M | KM | FT | MI> | BYBOX width:double height:double <M | KM | FT | \
             MI>> [ASC | DESC] [COUNT count:integer [ANY]] [STOREDIST]",
        )
        .summary("Stores the members within a circle or a box")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ow, KeyFlag::Update])
        .key(2, &[KeyFlag::Ro, KeyFlag::Access])
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::Georadius, -6, Group::Geo, "3.2.0")
        .syntax(
            "key longitude:double latitude:double radius:double <M | KM | FT | MI> [WITHCOORD] [WITHDIST] \
             [WITHHASH] [COUNT count:integer [ANY]] [ASC | DESC] [STORE key | STOREDIST key]",
        )
        .summary("Returns or stores the members within a radius of a point")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .movable(Movable::Stored(6))
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::GeoradiusRo, -6, Group::Geo, "3.2.10")
        .syntax(
            "key longitude:double latitude:double radius:double <M | KM | FT | MI> [WITHCOORD] [WITHDIST] \
             [WITHHASH] [COUNT count:integer [ANY]] [ASC | DESC]",
        )
        .summary("Returns the members within a radius of a point")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
    CommandSpec::new(CommandId::Georadiusbymember, -5, Group::Geo, "3.2.0")
        .syntax(
            "key member radius:double <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT \
             count:integer [ANY]] [ASC | DESC] [STORE key | STOREDIST key]",
        )
        .summary("Returns or stores the members within a radius of a member")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Write, Flag::Denyoom])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access])
        .movable(Movable::Stored(5))
        .retry(Retry::Ambiguous),
    CommandSpec::new(CommandId::GeoradiusbymemberRo, -5, Group::Geo, "3.2.10")
        .syntax(
            "key member radius:double <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT \
             count:integer [ANY]] [ASC | DESC]",
        )
        .summary("Returns the members within a radius of a member")
        .complexity("O(log N), and O(1) for each element")
        .flags(&[Flag::Readonly])
        .categories(&[Category::Geo])
        .key(1, &[KeyFlag::Ro, KeyFlag::Access]),
];
