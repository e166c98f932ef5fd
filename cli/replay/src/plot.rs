//! Draws curves of hit ratios, miss ratios and origin times as SVG files.

use std::path::Path;

use indicatif::{HumanBytes, HumanCount};
use plotters::coord::{
    Shift,
    ranged1d::{AsRangedCoord, ValueFormatter},
};
use plotters::prelude::*;

use super::args::ReplayArgs;
use super::curve::Curve;
use super::error::ReplayError;

/// The picture's size, and how much of a chart's width has the names of its curves.
const SIZE: (u32, u32) = (960, 560);
const NAMES_WIDTH: u32 = 140;

/// What is drawn on.
type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// What drawing returns; an error can only be one of writing into a string.
type Drawn = Result<(), Box<dyn std::error::Error>>;

/// Colours that are told apart, also by those who do not see red and green as others do, and whether the line is thin.
fn line(at: usize) -> ShapeStyle {
    const COLOURS: [RGBColor; 6] = [
        RGBColor(0, 114, 178),
        RGBColor(213, 94, 0),
        RGBColor(0, 158, 115),
        RGBColor(204, 121, 167),
        RGBColor(230, 159, 0),
        RGBColor(60, 60, 60),
    ];
    let width = if at < COLOURS.len() { 2 } else { 1 };
    COLOURS[at % COLOURS.len()].stroke_width(width)
}

/// Draws miss ratios over cache sizes into an SVG file.
pub(super) fn over_sizes(path: &Path, args: &ReplayArgs, curves: &[Curve]) -> Result<(), ReplayError> {
    let smallest = points(curves).map(|point| point.0).fold(99.0, f64::min);
    let x = format!("cache size (% of the trace's footprint in {})", args.by.name());
    let title = format!("Miss ratios of {}", args.trace.short_name());
    let words = Words { title: &title, x: &x, y: "miss ratio", mark: |percent| format!("{percent}%") };
    draw(path, |area| draw_on(area, curves, (smallest..100.0).log_scale(), &words))
}

/// Draws hit ratios over requests into an SVG file.
pub(super) fn over_time(path: &Path, args: &ReplayArgs, curves: &[Curve]) -> Result<(), ReplayError> {
    let last = points(curves).map(|point| point.0).fold(1.0, f64::max);
    let mark = |requests: &f64| HumanCount(*requests as u64).to_string();
    let title = format!("Hit ratios of {}", args.trace.short_name());
    let words = Words { title: &title, x: "requests", y: "hit ratio", mark };
    draw(path, |area| draw_on(area, curves, 0.0..last, &words))
}

/// One figure over the memory size in bytes.
pub(super) struct Panel {
    pub(super) label: &'static str,
    pub(super) curves: Vec<Curve>,
}

/// Draws figures over memory sizes into an SVG file, one above the other.
pub(super) fn over_memory(path: &Path, panels: &[Panel]) -> Result<(), ReplayError> {
    draw(path, |area| {
        for (area, Panel { label, curves }) in area.split_evenly((panels.len(), 1)).iter().zip(panels) {
            let sizes: Vec<f64> = curves[0].points.iter().map(|point| point.0).collect();
            let x = (sizes[0] / 1.1..sizes[sizes.len() - 1] * 1.1).log_scale().with_key_points(sizes);
            let mark = |bytes: &f64| HumanBytes(*bytes as u64).to_string();
            draw_on(area, curves, x, &Words { title: label, x: "memory", y: "", mark })?;
        }
        Ok(())
    })
}

/// What a picture and its axes are called, and how places from left to right are marked.
struct Words<'a> {
    title: &'a str,
    x: &'a str,
    y: &'a str,
    mark: fn(&f64) -> String,
}

fn points(curves: &[Curve]) -> impl Iterator<Item = &(f64, f64)> {
    curves.iter().flat_map(|curve| &curve.points)
}

fn draw(path: &Path, draw_on: impl FnOnce(&Area<'_>) -> Drawn) -> Result<(), ReplayError> {
    let mut svg = String::new();
    let area = SVGBackend::with_string(&mut svg, SIZE).into_drawing_area();
    let drawn = draw_on(&area).and_then(|()| Ok(area.present()?));
    drop(area);
    drawn.map_err(|error| ReplayError::Undrawn(error.to_string()))?;
    std::fs::write(path, svg).map_err(|error| ReplayError::Unwritten(path.display().to_string(), error))
}

fn draw_on<X>(area: &Area<'_>, curves: &[Curve], x: X, words: &Words<'_>) -> Drawn
where
    X: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>,
{
    area.fill(&WHITE)?;
    let (left, right) = area.split_horizontally(SIZE.0 - NAMES_WIDTH);
    let highest = points(curves).map(|point| point.1).fold(0.0, f64::max);
    // The highest curve must not touch the frame.
    let top = if highest > 1.0 { 1.05 * highest } else { ((highest * 10.0).floor() + 1.0) / 10.0 };
    let mut chart = ChartBuilder::on(&left)
        .caption(words.title, ("sans-serif", 20))
        .margin(16)
        .x_label_area_size(48)
        .y_label_area_size(64)
        .build_cartesian_2d(x, 0.0..top)?;
    chart
        .configure_mesh()
        .x_desc(words.x)
        .y_desc(words.y)
        .max_light_lines(1)
        .label_style(("sans-serif", 14))
        .x_label_formatter(&words.mark)
        .y_label_formatter(&|ratio| format!("{ratio:.2}"))
        .draw()?;
    for (at, curve) in curves.iter().enumerate() {
        chart.draw_series(LineSeries::new(curve.points.iter().copied(), line(at)))?;
    }
    draw_names(&right, curves)
}

/// The names with their lines, from top to bottom as the curves are where they begin.
fn draw_names(area: &Area<'_>, curves: &[Curve]) -> Drawn {
    let mut order: Vec<usize> = (0..curves.len()).collect();
    let first = |at: &usize| curves[*at].points.first().map_or(0.0, |point| point.1);
    order.sort_by(|one, other| first(other).total_cmp(&first(one)));
    for (row, at) in order.into_iter().enumerate() {
        let y = 60 + 24 * row as i32;
        area.draw(&PathElement::new([(0, y), (24, y)], line(at)))?;
        area.draw(&Text::new(curves[at].name, (32, y - 7), ("sans-serif", 14)))?;
    }
    Ok(())
}
