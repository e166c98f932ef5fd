//! `predis ops detect` and `predis ops forecast`: run the console's anomaly detection and forecasting on a time series
//! file.

use anyhow::{Context, ensure};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_ctl::{answer::Answer, show, table::render, time::utc};
use predis_trace::dates::milliseconds;
use serde_json::json;
use std::path::PathBuf;

/// Which series.
#[derive(Debug, Args)]
pub(super) struct SeriesArgs {
    /// CSV file with a time (a date or Unix seconds) and a value on each line, oldest first; a header line is allowed.
    file: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

fn read(args: &SeriesArgs) -> Result<Vec<(f64, f64)>, Failure> {
    let point = |line: &str| {
        let (time, value) = line.split_once([';', '\t']).or_else(|| line.split_once(','))?;
        let [time, value] = [time, value].map(|cell| cell.trim_matches([' ', '"', '\u{feff}']));
        let at: f64 = time.parse().ok().or_else(|| Some(milliseconds(time.as_bytes())? as f64 / 1e3))?;
        Some((at, value.parse().ok().filter(|value: &f64| value.is_finite() && (0.0..1e11).contains(&at))?))
    };
    let points = || {
        let text = std::fs::read_to_string(&args.file)?;
        let lines = (1..)
            .zip(text.lines())
            .filter(|(number, line)| !line.trim().is_empty() && (*number > 1 || point(line).is_some()));
        let points = lines.map(|(number, line)| {
            point(line)
                .with_context(|| format!("line {number} must be a time and a number, got \"{line:.60}\""))
        });
        let points: Vec<(f64, f64)> = points.collect::<anyhow::Result<_>>()?;
        ensure!(
            points.first().zip(points.last()).is_some_and(|(first, last)| first.0 < last.0),
            "must contain at least two points in time, oldest first"
        );
        Ok(points)
    };
    points().with_context(|| args.file.display().to_string()).map_err(Failure::usage)
}

pub(super) fn detect(args: &SeriesArgs) -> Result<(), Failure> {
    let points = read(args)?;
    let found = predis_ops::anomalies(&points).into_iter().map(|row| {
        let (at, value) = points[row];
        (vec![utc((at * 1e3) as u64), value.to_string()], json!({"row": row, "at": at, "value": value}))
    });
    let (rows, json): (Vec<_>, Vec<_>) = found.unzip();
    show(&Answer::new(render(&["START", "VALUE"], &rows), json.into()), args.json)
}

pub(super) fn forecast(args: &SeriesArgs) -> Result<(), Failure> {
    let next = predis_ops::forecast::of(&read(args)?, None)
        .context("a forecast needs at least 24 points with different times")
        .map_err(Failure::usage)?;
    let row = [next.hours, next.peak, next.within, next.per_day, next.error, next.naive_error, next.coverage]
        .map(|figure| format!("{figure:.2}"));
    let head = ["HOURS", "PEAK", "90% MARGIN", "TREND/DAY", "ERROR", "NAIVE ERROR", "COVERAGE"];
    show(&Answer::new(render(&head, &[row.to_vec()]), json!(next)), args.json)
}
