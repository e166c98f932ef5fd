//! The values of GEO fields, and the circles in which they are searched.

use crate::args::number;
use crate::error::{Error, excerpt};
use predis_types::earth::{self, MAX_LATITUDE, MAX_LONGITUDE};

/// A longitude and a latitude, in degrees.
pub(crate) type Point = [f64; 2];

/// Parses `longitude,latitude`, in which a space may stand for the comma.
pub(crate) fn parse_point(text: &[u8]) -> Result<Point, String> {
    let mut parts = text.split(|byte| matches!(byte, b',' | b' ')).filter(|part| !part.is_empty());
    let point = parts.next().zip(parts.next()).filter(|_| parts.next().is_none());
    point.and_then(|(longitude, latitude)| point_of(longitude, latitude)).ok_or_else(|| {
        format!(
            "'{}' is not a longitude up to 180 and a latitude up to 85.05, with a comma between them",
            excerpt(text)
        )
    })
}

fn point_of(longitude: &[u8], latitude: &[u8]) -> Option<Point> {
    let degrees = |text, max: f64| number(text).filter(|degrees| degrees.abs() <= max);
    Some([degrees(longitude, MAX_LONGITUDE)?, degrees(latitude, MAX_LATITUDE)?])
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Circle {
    pub(crate) centre: Point,
    pub(crate) radius_m: f64,
}

impl Circle {
    /// Parses a longitude, a latitude, a radius and its unit.
    pub(crate) fn parse([longitude, latitude, radius, unit]: [&[u8]; 4]) -> Result<Circle, Error> {
        let centre =
            point_of(longitude, latitude).ok_or_else(|| Error::invalid("Invalid GeoFilter lat/lon"))?;
        let radius = number(radius).filter(|radius| *radius >= 0.0);
        let radius = radius.ok_or_else(|| Error::invalid("Invalid GeoFilter radius"))?;
        let metres = earth::metres_per(unit)
            .ok_or_else(|| Error::invalid("Invalid GeoFilter unit: use m, km, mi or ft"))?;
        Ok(Circle { centre, radius_m: radius * metres })
    }

    pub(crate) fn contains(self, point: Point) -> bool {
        earth::distance_m(self.centre, point) <= self.radius_m
    }
}
