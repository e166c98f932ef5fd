//! Distances on the earth, with the constants that Redis uses.

/// The earth's radius in metres.
pub const RADIUS_M: f64 = 6_372_797.560_856;

/// The limit of the Web Mercator projection, in degrees.
pub const MAX_LATITUDE: f64 = 85.051_128_78;

/// The limit of a longitude, in degrees.
pub const MAX_LONGITUDE: f64 = 180.0;

/// Returns the distance in metres between two points, by the haversine formula. Each is a longitude and a latitude in degrees.
pub fn distance_m(from: [f64; 2], to: [f64; 2]) -> f64 {
    let [[from_x, from_y], [to_x, to_y]] = [from, to].map(|point| point.map(f64::to_radians));
    let across = ((to_x - from_x) / 2.0).sin();
    if across == 0.0 {
        return RADIUS_M * (to_y - from_y).abs();
    }
    let along = ((to_y - from_y) / 2.0).sin();
    2.0 * RADIUS_M * (along * along + from_y.cos() * to_y.cos() * across * across).sqrt().min(1.0).asin()
}

/// Returns the length of a unit in metres, ignoring case.
pub fn metres_per(unit: &[u8]) -> Option<f64> {
    let units = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    units.into_iter().find(|(name, _)| unit.eq_ignore_ascii_case(name.as_bytes())).map(|(_, metres)| metres)
}
