//! Points on the earth, and their geohashes: 26 bits of longitude and of latitude, interleaved, as Redis has them.

use std::ops::Range;

use predis_types::earth::{self, MAX_LATITUDE, MAX_LONGITUDE};

const BITS: u32 = 26;

/// In degrees.
#[derive(Clone, Copy)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

/// What is searched around a point, in metres.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

fn interleave(x: u64, y: u64) -> u64 {
    (0..BITS).fold(0, |hash, bit| hash | (x >> bit & 1) << (2 * bit + 1) | (y >> bit & 1) << (2 * bit))
}

fn cell(degrees: f64, most: f64) -> u64 {
    (((degrees + most) / (2.0 * most) * f64::from(1 << BITS)) as u64).min((1 << BITS) - 1)
}

impl Point {
    /// The middle of a geohash's cell.
    pub(super) fn of(hash: u64) -> Point {
        let middle = |bits: u64, most: f64| {
            let cell = (0..BITS).fold(0, |cell, bit| cell | (bits >> (2 * bit) & 1) << bit);
            let edge = |cell: u64| -most + cell as f64 / f64::from(1 << BITS) * (2.0 * most);
            (edge(cell) + edge(cell + 1)) / 2.0
        };
        Point { longitude: middle(hash >> 1, MAX_LONGITUDE), latitude: middle(hash, MAX_LATITUDE) }
    }

    /// Its geohash among latitudes up to this one.
    pub(super) fn hash(self, max_latitude: f64) -> u64 {
        interleave(cell(self.longitude, MAX_LONGITUDE), cell(self.latitude, max_latitude))
    }

    /// In metres.
    pub(super) fn distance(self, to: Point) -> f64 {
        earth::distance_m([self.longitude, self.latitude], [to.longitude, to.latitude])
    }
}

impl Shape {
    pub(super) fn has(self, centre: Point, point: Point) -> bool {
        let corner = Point { longitude: centre.longitude, ..point };
        match self {
            Shape::Circle { radius } => centre.distance(point) <= radius,
            Shape::Box { width, height } => {
                centre.distance(corner) <= height / 2.0 && point.distance(corner) <= width / 2.0
            }
        }
    }

    /// The geohashes of up to nine cells that cover it, the centre's first.
    pub(super) fn cover(self, centre: Point) -> Vec<Range<u64>> {
        let (east_m, north_m) = match self {
            Shape::Circle { radius } => (radius, radius),
            Shape::Box { width, height } => (width / 2.0, height / 2.0),
        };
        let north = (north_m / earth::RADIUS_M).to_degrees();
        // Meridians are closest at the edge that is nearer to a pole.
        let narrowest = (centre.latitude.abs() + north).min(MAX_LATITUDE).to_radians().cos();
        let east = 2.0 * (east_m / earth::RADIUS_M / 2.0 / narrowest).min(1.0).asin().to_degrees();
        let cells = (2.0 * MAX_LATITUDE / north).min(2.0 * MAX_LONGITUDE / east);
        let shift = BITS - (cells.log2() as u32).clamp(1, BITS);
        let (x, y) =
            (cell(centre.longitude, MAX_LONGITUDE) >> shift, cell(centre.latitude, MAX_LATITUDE) >> shift);
        let mut cover = Vec::new();
        for (east, north) in [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)] {
            let first =
                interleave(x.wrapping_add_signed(east) << shift, y.wrapping_add_signed(north) << shift);
            let hashes = first..first + (1 << (2 * shift));
            if !cover.contains(&hashes) {
                cover.push(hashes);
            }
        }
        cover
    }
}
