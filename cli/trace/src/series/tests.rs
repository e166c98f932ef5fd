//! Tests of whole series files: each is read to the right points, or its error names the line and the cause.

use std::io::Cursor;

use proptest::prelude::*;

use super::*;

/// 2024-01-30 and 2024-01-31 at midnight, as `date -u -d 2024-01-30 +%s` prints it.
const DAYS: [f64; 2] = [1_706_572_800.0, 1_706_659_200.0];

fn read_with(text: impl AsRef<[u8]>, options: &Options) -> Result<Series, String> {
    let series = Series::read("f.csv".to_owned(), Cursor::new(text.as_ref().to_vec()), options);
    series.map_err(|error| format!("{:#}", anyhow::Error::from(error)))
}

fn read(text: impl AsRef<[u8]>) -> Result<Series, String> {
    read_with(text, &Options::default())
}

fn points(series: &Series) -> Vec<[f64; 2]> {
    series.observations.iter().map(|observation| [observation.at, observation.value]).collect()
}

/// Checks that a file is read, without warnings, as the values 1.5 and 2 on the two days.
fn assert_is_the_sample(text: &str, options: &Options) {
    let series = read_with(text, options).unwrap_or_else(|error| panic!("{text:?}: {error}"));
    assert_eq!(points(&series), [[DAYS[0], 1.5], [DAYS[1], 2.0]], "{text:?}");
    assert_eq!(series.warnings, [""; 0], "{text:?}");
}

fn with_format(name: &str) -> Options {
    Options { time_format: Some(name.parse().unwrap()), ..Options::default() }
}

fn with_mark(name: &str) -> Options {
    Options { decimal_mark: Some(name.parse().unwrap()), ..Options::default() }
}

/// Returns a file with these cells as its values, at times that count from 0.
fn with_values(separator: char, cells: &[&str]) -> String {
    (0..).zip(cells).map(|(time, cell)| format!("{time}{separator}\"{cell}\"\n")).collect()
}

fn values(series: &Series) -> Vec<f64> {
    series.observations.iter().map(|observation| observation.value).collect()
}

#[test]
fn times_are_read_however_they_are_written() {
    for [first, second] in [
        ["2024-01-30", "2024-01-31"],
        ["2024/1/30", "2024.01.31"],
        ["2024-01-30 00:00:00", "2024-01-31T00:00:00.000Z"],
        ["2024-01-30 1:00 +01:00", "2024-01-30 19:00:00-0500"],
        ["2024-01-30 00:00:00 UTC", "2024-01-31 00:00:00,000 +0000 UTC"],
        ["1/30/2024 12:00:00 AM", "1/30/2024 12:00 PM GMT-12:00"],
        ["1/30/24", "1/31/24"],
        ["30/01/2024", "31-01-2024 00:00"],
        ["30.01.24", "31.1.2024"],
        ["Jan 30, 2024", "Wed, 31 January 2024 00:00:00 GMT"],
        ["30-Jan-24", "2024-Jan-31"],
        ["20240130", "20240131"],
        ["20240130.0", "20240131.0"],
        ["202401300000", "20240131000000"],
        ["20240130T000000Z", "20240131 00:00"],
        ["1706572800", "1.7066592e9"],
        ["1706572800", "2024-01-31"],
        ["1,706,572,800", "1,706,659,200"],
        ["1706572800000", "1706659200000"],
        ["1706572800000000", "1706659200000000"],
        ["1706572800000000000", "1706659200000000000"],
    ] {
        assert_is_the_sample(&format!("time,value\n\"{first}\",1.5\n\"{second}\",2\n"), &Options::default());
    }
    for months in ["2024-01,1\n2024-02,2", "202401,1\n202402,2", "Jan 2024,1\nFeb 2024,2"] {
        assert_eq!(points(&read(months).unwrap()), [[1_704_067_200.0, 1.0], [1_706_745_600.0, 2.0]]);
    }
}

#[test]
fn the_series_is_found_in_any_layout() {
    for text in [
        "2024-01-30,1.5\n2024-01-31,2",
        "\u{feff}\"when\" , \"used\"\r\n2024-01-30, 1.5\r\n\r\n2024-01-31, 2\r\n",
        "time\tvalue\r2024-01-30\t1,5\r2024-01-31\t2\r",
        "Zeit;Wert\n2024-01-30;1,5\n2024-01-31;2\n;\n",
        "sep=;\ntime;value;\n2024-01-30;1,5;\n2024-01-31;2;checked\n",
        "time|value\n2024-01-30|1.5\n2024-01-31|2\n",
        "Memory\n2024-01-30,1.5\n2024-01-31,2\n",
        "Report,\nExported,2024-02-01\nBy,me\n\ntime,value\n2024-01-30,1.5\n2024-01-31,2\n",
        "# value,time\n1.5,1706572800\n# a comment\n2,1706659200\n",
        ",0\n2024-01-30,1.5\n2024-01-31,2\n",
        "time,value\n2024-01-30,1.5\ntime,value\n2024-01-31,2\n",
        "used,when\n1.5,2024-01-30\n2,2024-01-31\n",
        "used,timestamp\n1.5,1706572800\n2,1706659200\n",
        "date,time\n2024-01-30,1.5\n2024-01-31,2\n",
        "ts,time\n1706572800,1.5\n1706659200,2\n",
        "host,time,used,note\na,2024-01-30,1.5,\"x, y\"\na,2024-01-31,2\n",
        ",when,used\n0,1706572800,1.5\n1,1706659200,2\n",
        "#,time,used\n1,1706572800,1.5\n2,1706659200,2\n",
        "time,min,Value,max\n2024-01-30,1,1.5,3\n2024-01-31,1,2,3\n",
        "date,time,used\n2024-01-29,23:00-01:00,1.5\n2024-01-31,00:00,2\n",
        "date,used\n45321,1.5\n45322,2\n",
        "time,value\n2024-01-31,2\n2024-01-30,1.5\n",
    ] {
        assert_is_the_sample(text, &Options::default());
    }
}

#[test]
fn small_times_count_from_the_start_of_the_series() {
    assert_eq!(points(&read("0,5\n0.5,4\n").unwrap()), [[0.0, 5.0], [0.5, 4.0]]);
    assert_eq!(points(&read("step,time\n0,5\n1,4\n").unwrap()), [[0.0, 5.0], [1.0, 4.0]]);
    assert_eq!(points(&read("Time (ms),value\n0,5\n500,4\n").unwrap()), [[0.0, 5.0], [0.5, 4.0]]);
}

#[test]
fn other_encodings_are_decoded() {
    let text = "Zeit;Größe\n0;1\u{a0}000,5\n1;2\n";
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1: Vec<u8> = text.chars().map(|letter| letter as u8).collect();
    let compressed = zstd::encode_all(text.as_bytes(), 1).unwrap();
    let options = Options { value_column: Some("größe".to_owned()), ..Options::default() };
    for bytes in [utf16, latin1, compressed] {
        assert_eq!(values(&read_with(bytes, &options).unwrap()), [1000.5, 2.0]);
    }
}

#[test]
fn the_whole_column_decides_the_decimal_mark() {
    for (cells, expected) in [
        (["1.234", "2.500"], [1.234, 2.5]),
        (["+1e3", "-.5"], [1000.0, -0.5]),
        (["1,234", "2,5"], [1.234, 2.5]),
        (["1,234", "0,500"], [1.234, 0.5]),
        (["1,234", "2.5"], [1234.0, 2.5]),
        (["1,234", "1,234,567"], [1234.0, 1_234_567.0]),
        (["1.234", "1.234,5"], [1234.0, 1234.5]),
        (["1 234,5", "\u{2212}2,5E+01"], [1234.5, -25.0]),
        (["1'234.5", "12,34,567"], [1234.5, 1_234_567.0]),
        (["85%", "90.5 %"], [85.0, 90.5]),
    ] {
        let series = read(with_values(',', &cells)).unwrap();
        assert_eq!((values(&series), series.warnings), (expected.to_vec(), Vec::new()), "{cells:?}");
    }
}

#[test]
fn what_is_assumed_is_a_warning_that_an_option_removes() {
    let text = with_values(';', &["985", "1,066"]);
    let series = read(&text).unwrap();
    assert_eq!(values(&series), [985.0, 1.066]);
    let warning = "line 2: value '1,066' was read as 1.066; pass --decimal-mark point if it means 1066";
    assert_eq!(series.warnings, [warning]);
    let series = read_with(&text, &with_mark("point")).unwrap();
    assert_eq!((values(&series), series.warnings), (vec![985.0, 1066.0], Vec::new()));

    let text = "time,value\n45321,1.5\n45322,2\n";
    let series = read(text).unwrap();
    assert_eq!(series.observations[0].at, 45_321.0);
    assert!(series.warnings[0].starts_with("line 2: time '45321' was read as seconds; pass --time-format"));
    assert_is_the_sample(text, &with_format("spreadsheet"));
}

#[test]
fn options_resolve_what_is_ambiguous() {
    let text = "01/02/2024,1\n02/02/2024,2\n";
    let first_time = |format| read_with(text, &with_format(format)).unwrap().observations[0].at;
    assert_eq!(first_time("day-first"), 1_706_745_600.0);
    assert_eq!(first_time("month-first"), 1_704_153_600.0);
    assert_is_the_sample("24/01/30,1.5\n24/01/31,2\n", &with_format("year-first"));
    let seconds = read_with("20240130,1\n20240131,2\n", &with_format("s")).unwrap();
    assert_eq!(seconds.observations[0].at, 20_240_130.0);

    let text = "from,to,Used (GB),free\n2024-01-01,2024-01-30,1.5,7\n2024-01-02,2024-01-31,2,8\n";
    for [time, value] in [["to", "used gb"], ["2", "3"]] {
        let time_column = Some(time.to_owned());
        let options = Options { time_column, value_column: Some(value.to_owned()), ..Options::default() };
        assert_is_the_sample(text, &options);
    }
    let unknown = Options { value_column: Some("5".to_owned()), ..Options::default() };
    let error = read_with(text, &unknown).unwrap_err();
    assert!(error.ends_with("has no column '5': pass a column's name, or a number from 1 to 4"), "{error}");
}

#[test]
fn rows_keep_their_numbers_when_they_are_sorted_or_skipped() {
    let series = read("time,value\n9,\n5,50\n\n3,NaN\n1,10\n5,51\n7\n").unwrap();
    let rows: Vec<usize> = series.observations.iter().map(|observation| observation.row).collect();
    assert_eq!(rows, [3, 1, 4]);
    assert_eq!(values(&series), [10.0, 50.0, 51.0]);
    assert_eq!(series.warnings, ["3 rows have no value and were skipped, the first on line 2"]);
}

#[test]
fn a_total_below_the_table_is_not_a_point() {
    let series = read("time,value\n0,1\n1,2\nTotal:,3\n").unwrap();
    assert_eq!(values(&series), [1.0, 2.0]);
    assert_eq!(series.warnings, ["line 4 is a summary and was skipped"]);
}

#[test]
fn errors_name_the_line_and_the_cause() {
    for (text, expected) in [
        ("t,v\nyesterday,1\n2024-01-31,2\n2024-02-01,2", "line 2: time 'yesterday' must be a valid date"),
        ("2023-02-29,1\n2023-03-01,2\n2023-03-02,2", "line 1: time '2023-02-29' must be a valid date"),
        ("2024-01-30,1\n,2\n", "line 2: time '' must be a valid date"),
        ("2024-01-30,1\n########,2\n", "line 2: time '########' must be a valid date"),
        ("2024-01-30,1\n2024-01-31 12:00 CET,2", "line 2: time '2024-01-31 12:00 CET' must be a valid date"),
        ("2024-01-30,1\n45322,2\n", "line 2: time '45322' must be a Unix time in seconds"),
        ("20240130,1\n20240131,2\n20240132,3", "line 3: time '20240132' must be a valid date of the form"),
        (
            "1706572800,1\n1706572801,2\n1706572802000,3",
            "line 3: time '1706572802000' must be a Unix time in s",
        ),
        (
            "1706572800000,1\n1706572801000,2\n1706572802,3",
            "line 3: time '1706572802' must be a Unix time in m",
        ),
        ("-5,1\n0,2\n", "line 1: time '-5' must be a Unix time in seconds"),
        ("1.70657E+12,1\n1.70657E+12,2\n", "line 2: time '1.70657E+12' must have all its digits"),
        (
            "01/01/2024,1\n01/02/2024,2\n",
            "line 2: time '01/02/2024' is ambiguous: pass --time-format day-first",
        ),
        ("13/01/2024,1\n01/14/2024,2\n", "line 2: time '01/14/2024' must have its day and month in the same"),
        ("t,v\n0,12 MB\n1,13 MB\n", "line 2: value '12 MB' must be a finite number without a unit"),
        ("0,1\n1,inf\n", "line 2: value 'inf' must be a finite number"),
        ("0,0.85\n1,86%\n", "line 2: value '86%' must be a finite number"),
        ("0;1,5\n1;2.5\n", "line 2: value '2.5' must use the same decimal mark"),
        (
            "0,985\n1,\"1,066\"\n",
            "line 2: value '1,066' is ambiguous: pass --decimal-mark point if it means 1066",
        ),
        ("time,value\n0,1\n1,2,5\n", "line 3: row '1,2,5' must have 2 fields"),
        ("time,value,\n0,1,\n1,2,5\n", "line 3: row '1,2,5' must have 2 fields"),
        (
            "time,used,free\n0,1,2\n1,2,3\n",
            "line 1: header 'time,used,free' has several columns that could be",
        ),
        ("a,b,value\n5,1,2\n1,2,3\n", "line 1: header 'a,b,value' has no column that is clearly the time"),
        ("time,host,value\n0,a,1\n0,b,2\n1,a,1\n1,b,2\n", "line 3: time '0' repeats an earlier time"),
        ("time,value\n0,\n1,\n", "line 2: value '' is missing, as it is in every other row"),
        ("value\n1\n2\n", "line 2: row '1' must have a time and a number"),
        ("0,1\n1,2\n2,\"3\n", "line 3: line '2,3\\n' has an unterminated quoted field"),
    ] {
        let error = read(text).err().unwrap_or_else(|| panic!("{text:?} was read"));
        assert!(error.starts_with(&format!("f.csv: {expected}")), "{text:?}: {error}");
    }
    for text in ["", "\n\n", "time,value\n", "0,1\n", "0,1\n0,2\n"] {
        assert_eq!(
            read(text).unwrap_err(),
            "f.csv must contain at least two points in time, each with a value"
        );
    }
}

#[test]
fn a_file_is_read_beyond_the_beginning_that_shows_its_layout() {
    let rows: String = (0..8000).map(|second| format!("{second};{second},5\n")).collect();
    assert_eq!(read(&rows).unwrap().observations[7999], Observation { row: 7999, at: 7999.0, value: 7999.5 });
    assert!(read(rows + "8000;x\n").unwrap_err().starts_with("f.csv: line 8001: value 'x'"));
}

proptest! {
    #[test]
    fn any_text_is_read_or_rejected(
        text in "(([0-9]{1,8}|2024|[-/.:,;T é#\"%]|Jan|pm|time|value){0,8}[,;\n]){0,12}",
    ) {
        if let Ok(series) = read(text) {
            prop_assert!(series.observations.is_sorted_by_key(|observation| observation.at));
            prop_assert!(values(&series).iter().all(|value| value.is_finite()));
        }
    }

    #[test]
    fn printed_numbers_are_read_back(numbers in prop::collection::vec(-1e15..1e15f64, 2..6)) {
        let text: String = (0..).zip(&numbers).map(|(time, number)| format!("{time},{number}\n")).collect();
        prop_assert_eq!(values(&read(text).unwrap()), numbers);
    }
}
