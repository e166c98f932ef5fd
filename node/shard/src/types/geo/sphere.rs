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

/// Mask number `n` selects every other group of 2^`n` bits.
const GROUPS: [u64; 6] = [
    0x5555_5555_5555_5555,
    0x3333_3333_3333_3333,
    0x0f0f_0f0f_0f0f_0f0f,
    0x00ff_00ff_00ff_00ff,
    0x0000_ffff_0000_ffff,
    0x0000_0000_ffff_ffff,
];

/// A shape is widened by this many degrees, so that only the exact test decides about a point at its edge.
const MARGIN: f64 = 1e-6;

fn interleave(x: u64, y: u64) -> u64 {
    let spread = |cell: u64| {
        (0..5).rev().fold(cell & ((1 << BITS) - 1), |bits, step| (bits | bits << (1 << step)) & GROUPS[step])
    };
    spread(x) << 1 | spread(y)
}

/// Returns the bits at even positions, moved together.
fn even_bits(bits: u64) -> u64 {
    (0..5).fold(bits & GROUPS[0], |bits, step| (bits | bits >> (1 << step)) & GROUPS[step + 1])
}

fn cell(degrees: f64, most: f64) -> u64 {
    (((degrees + most) / (2.0 * most) * f64::from(1 << BITS)) as u64).min((1 << BITS) - 1)
}

impl Point {
    /// The middle of a geohash's cell.
    pub(super) fn of(hash: u64) -> Point {
        let middle = |bits: u64, most: f64| {
            let cell = even_bits(bits) & ((1 << BITS) - 1);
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
    /// Returns a function that tells whether a point is inside the shape.
    pub(super) fn around(self, centre: Point) -> impl Fn(Point) -> bool {
        let [east, north] = self.reach(centre).map(|degrees| degrees + MARGIN);
        move |point| {
            let across = (point.longitude - centre.longitude).abs();
            let is_near = (point.latitude - centre.latitude).abs() <= north
                && across.min(2.0 * MAX_LONGITUDE - across) <= east;
            is_near && self.has(centre, point)
        }
    }

    fn has(self, centre: Point, point: Point) -> bool {
        let corner = Point { longitude: centre.longitude, ..point };
        match self {
            Shape::Circle { radius } => centre.distance(point) <= radius,
            Shape::Box { width, height } => {
                centre.distance(corner) <= height / 2.0 && point.distance(corner) <= width / 2.0
            }
        }
    }

    /// Returns how far the shape reaches at most from its centre, in degrees of longitude and of latitude.
    fn reach(self, centre: Point) -> [f64; 2] {
        let (east_m, north_m) = match self {
            Shape::Circle { radius } => (radius, radius),
            Shape::Box { width, height } => (width / 2.0, height / 2.0),
        };
        let north = (north_m / earth::RADIUS_M).to_degrees();
        // Meridians are closest at the edge that is nearer to a pole.
        let narrowest = (centre.latitude.abs() + north).min(MAX_LATITUDE).to_radians().cos();
        [2.0 * (east_m / earth::RADIUS_M / 2.0 / narrowest).min(1.0).asin().to_degrees(), north]
    }

    /// Returns the geohashes of up to nine cells that cover the shape, the centre's first.
    pub(super) fn cover(self, centre: Point) -> Vec<Range<u64>> {
        let [east, north] = self.reach(centre);
        let cells = (2.0 * MAX_LATITUDE / north).min(2.0 * MAX_LONGITUDE / east);
        let shift = BITS - (cells.log2() as u32).clamp(1, BITS);
        let (x, y) =
            (cell(centre.longitude, MAX_LONGITUDE) >> shift, cell(centre.latitude, MAX_LATITUDE) >> shift);
        // The cells beyond 180 degrees of longitude are those at the other end, so an edge there counts as crossed.
        let crosses = |step: i64, degrees: f64, reach: f64, most: f64| {
            let edge = degrees + step as f64 * (reach + MARGIN);
            step == 0 || edge.abs() >= most || cell(edge, most) >> shift != cell(degrees, most) >> shift
        };
        let neighbours = [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];
        let reached = neighbours.into_iter().filter(|step| {
            crosses(step.0, centre.longitude, east, MAX_LONGITUDE)
                && crosses(step.1, centre.latitude, north, MAX_LATITUDE)
        });
        let mut cover = Vec::new();
        for (east, north) in reached {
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

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn the_bounding_box_and_the_cells_exclude_no_point_of_a_shape() {
        let mut rng = SplitMix64::new(1);
        let mut inside = 0;
        for _ in 0..20_000 {
            let hash = rng.below(1 << (2 * BITS));
            let centre = Point::of(hash);
            assert_eq!(centre.hash(MAX_LATITUDE), hash);
            let differing_bits = rng.below(2 * u64::from(BITS) + 1);
            let point = Point::of(hash ^ rng.below(1 << differing_bits));
            let radius = centre.distance(point) * [1.0, 0.9, 1.1][rng.below(3) as usize];
            for shape in [Shape::Circle { radius }, Shape::Box { width: 2.0 * radius, height: 2.0 * radius }]
            {
                assert_eq!(shape.around(centre)(point), shape.has(centre, point));
                let is_covered =
                    shape.cover(centre).iter().any(|cell| cell.contains(&point.hash(MAX_LATITUDE)));
                assert!(is_covered || !shape.has(centre, point));
                inside += usize::from(shape.has(centre, point));
            }
        }
        assert!(inside > 20_000);
    }
}
