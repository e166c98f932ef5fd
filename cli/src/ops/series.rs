//! `predis ops detect` and `predis ops forecast`: run the console's anomaly detection and forecasting on a time series
//! file.

use anyhow::Context;
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_ctl::{answer::Answer, show, table::render, time::utc};
use predis_ops::{Point, forecast};
use predis_trace::series::{DecimalMark, Observation, Options, Series, TimeFormat};
use serde_json::json;
use std::path::PathBuf;

/// The series file, and how to read it.
#[derive(Debug, Args)]
pub(super) struct SeriesArgs {
    /// CSV file with a time (a date or a Unix time) and a value in each row, or - for standard input.
    file: PathBuf,
    /// Name or number (from 1) of the column with the times [default: detected].
    #[arg(long, value_name = "COLUMN")]
    time_column: Option<String>,
    /// Name or number (from 1) of the column with the values [default: detected].
    #[arg(long, value_name = "COLUMN")]
    value_column: Option<String>,
    /// How times are written: s, ms, us, ns, spreadsheet, yyyymmdd, day-first, month-first or year-first [default:
    /// detected].
    #[arg(long, value_name = "FORMAT")]
    time_format: Option<TimeFormat>,
    /// Decimal mark of the numbers: point or comma [default: detected].
    #[arg(long, value_name = "MARK")]
    decimal_mark: Option<DecimalMark>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Reads the file, oldest row first, and prints its warnings.
fn read(args: &SeriesArgs) -> Result<Vec<Observation>, Failure> {
    let options = Options {
        time_column: args.time_column.clone(),
        value_column: args.value_column.clone(),
        time_format: args.time_format,
        decimal_mark: args.decimal_mark,
    };
    let series = Series::open(&args.file, &options).map_err(Failure::usage)?;
    for warning in &series.warnings {
        eprintln!("warning: {}: {warning}", args.file.display());
    }
    Ok(series.observations)
}

pub(super) fn detect(args: &SeriesArgs) -> Result<(), Failure> {
    let observations = read(args)?;
    let points: Vec<_> = observations.iter().map(|observation| (observation.at, observation.value)).collect();
    let mut rows = Vec::new();
    let mut objects = Vec::new();
    for index in predis_ops::anomalies(&points) {
        let Observation { row, at, value } = observations[index];
        rows.push(vec![utc((at * 1e3) as u64), value.to_string()]);
        objects.push(json!({"row": row, "at": at, "value": value}));
    }
    show(&Answer::new(render(&["START", "VALUE"], &rows), objects.into()), args.json)
}

pub(super) fn forecast(args: &SeriesArgs) -> Result<(), Failure> {
    let points: Vec<Point> =
        read(args)?.into_iter().map(|Observation { at, value, .. }| Point { at, value }).collect();
    let next = forecast::predict(&points)
        .with_context(|| {
            format!("a forecast needs at least {} points with different times", forecast::MIN_POINTS)
        })
        .map_err(Failure::usage)?;
    let row = [next.hours, next.peak, next.within, next.per_day, next.error, next.naive_error, next.coverage]
        .map(|figure| format!("{figure:.2}"));
    let head = ["HOURS", "PEAK", "90% MARGIN", "TREND/DAY", "ERROR", "NAIVE ERROR", "COVERAGE"];
    show(&Answer::new(render(&head, &[row.to_vec()]), json!(next)), args.json)
}
