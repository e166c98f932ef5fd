//! The index of a GEO field.

use super::numbers::Numbers;
use crate::geo::{Circle, Point};
use crate::{Budget, DocId, Error, row_of};
use predis_types::earth;
use roaring::RoaringBitmap;
use smallvec::SmallVec;
use std::ops::Bound::Included;

/// The work of one distance.
const DISTANCE_WORK: u64 = 64;

/// Widens the band of latitudes around a circle, so that rounding excludes no point on its edge.
const MARGIN_DEGREES: f64 = 1e-9;

#[derive(Default)]
pub(super) struct Points {
    latitudes: Numbers,
    /// The longitudes of each document, in the order of its latitudes.
    longitudes: Vec<SmallVec<f64, 1>>,
}

impl Points {
    /// Sets the points of a document, and returns the memory that they take.
    pub(super) fn set(&mut self, id: DocId, points: &[Point]) -> usize {
        let (longitudes, latitudes): (_, Vec<f64>) = points.iter().map(|[x, y]| (*x, *y)).unzip();
        *row_of(&mut self.longitudes, id) = longitudes;
        self.latitudes.set(id, &latitudes) + size_of_val(points)
    }

    /// Returns the documents in `within` that have a point in the circle.
    pub(super) fn in_circle(
        &self,
        circle: Circle,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        let [_, latitude] = circle.centre;
        let reach = (circle.radius_m / earth::RADIUS_M).to_degrees() + MARGIN_DEGREES;
        let band = self.latitudes.in_range(
            (Included(latitude - reach), Included(latitude + reach)),
            within,
            budget,
        )?;
        budget.spend(DISTANCE_WORK * band.len())?;
        let is_inside = |id: &DocId| {
            self.longitudes[*id as usize]
                .iter()
                .zip(self.latitudes.of(*id))
                .any(|(x, y)| circle.contains([*x, *y]))
        };
        Ok(band.iter().filter(is_inside).collect())
    }
}
