//! Tests from MONITOR's lines to requests.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use proptest::prelude::*;

use crate::tests::all;
use crate::{Operation, Request};

/// Returns MONITOR's output. Each command is given as its time in milliseconds, its database, its client and its words. A word of
/// the form `#N` stands for a value of N bytes.
fn output<S: AsRef<str>>(commands: &[S]) -> String {
    let line = |command: &S| {
        let words: Vec<&str> = command.as_ref().split(' ').collect();
        let at_s = 1_798_800_000.0 + words[0].parse::<f64>().unwrap() / 1e3;
        let quoted = words[3..].iter().map(|word| match word.strip_prefix('#') {
            Some(size) => format!(" \"{}\"", "v".repeat(size.parse().unwrap())),
            None => format!(" \"{word}\""),
        });
        format!("{at_s:.6} [{} {}]{}\n", words[1], words[2], quoted.collect::<String>())
    };
    "OK\n".to_owned() + &commands.iter().map(line).collect::<String>()
}

fn requests<S: AsRef<str>>(commands: &[S]) -> Vec<Request> {
    all(output(commands).as_bytes()).unwrap()
}

/// Returns each request's operation, key and size, its cost in whole milliseconds, and its TTL in seconds.
fn describe(commands: &[&str]) -> Vec<String> {
    let describe = |Request { operation, key, size_bytes, cost_us, ttl_ms, .. }: Request| {
        let cost = cost_us.map(|cost_us| format!(" {}ms", cost_us / 1_000)).unwrap_or_default();
        let ttl = ttl_ms.map(|ttl_ms| format!(" {}s", ttl_ms / 1_000)).unwrap_or_default();
        format!("{operation:?} {} {size_bytes}{cost}{ttl}", key.escape_ascii())
    };
    requests(commands).into_iter().map(describe).collect()
}

#[test]
fn a_read_whose_key_is_written_next_is_a_miss() {
    let found = describe(&[
        "0 0 a GET page:1",
        "1 0 b SET session:1 #300",
        "32.8 0 a SET page:1 #900",
        "100 0 b GET page:1",
        "101 0 b GET page:2",
        "102 3 c GET user:1",
        "103 0 b EXISTS page:3",
        "104 0 b DEL page:1 page:2",
        "105 0 b GET page:1",
    ]);
    let expected = [
        "Write 0:session:1 300",
        "Read 0:page:1 900 32ms",
        "Read 0:page:1 900 32ms",
        "Read 0:page:2 900 32ms",
        "Read 3:user:1 0",
        "Delete 0:page:1 900",
        "Delete 0:page:2 900",
        "Lookup 0:page:1 900",
    ];
    assert_eq!(found, expected);
}

#[test]
fn an_update_long_after_a_hit_is_not_a_miss() {
    let found = describe(&[
        "0 0 a GET user:1",
        "1 0 a GET report:1",
        "8192 0 b SET user:1 #9",
        "8193 0 a SET report:1 #5",
    ]);
    assert_eq!(found, ["Read 0:user:1 0", "Write 0:user:1 9", "Read 0:report:1 5 8388ms"]);
}

#[test]
fn expiry_times_are_followed() {
    let found = describe(&[
        "0 0 a SETEX a 60 #8",
        "0 0 a SET b #4 px 5000",
        "0 0 a SET c #4 EXAT 1798800007",
        "0 0 a HSET d f #9",
        "0 0 a EXPIRE d 20",
        "0 0 a PERSIST a",
        "6000 0 a MGET b c",
    ]);
    let expected = [
        "Write 0:a 10 60s",
        "Write 0:b 10 5s",
        "Write 0:c 18 7s",
        "Write 0:d 10",
        "Expire 0:d 10 20s",
        "Expire 0:a 10",
        "Lookup 0:b 10 5s",
        "Read 0:c 18 7s",
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_batch_divides_its_time() {
    let found = describe(&["0 0 a MGET row:1 row:2", "65.5 0 a MSET row:1 #10 row:2 #20"]);
    assert_eq!(found, ["Read 0:row:1 10 32ms", "Read 0:row:2 20 32ms"]);
}

#[test]
fn a_rebuild_behind_a_lock_is_one_read() {
    let found = describe(&[
        "0 0 a GET page:1",
        "0.2 0 a SET lock:1 #32 NX",
        "0.4 0 b GET page:1",
        "65.5 0 b SET page:1 #900",
        "66 0 a EVALSHA 0123 1 lock:1 token",
        "66 0 lua get lock:1",
        "66 0 lua del lock:1",
    ]);
    assert_eq!(found, ["Write 0:lock:1 34", "Read 0:page:1 900 65ms", "Delete 0:lock:1 34"]);
}

#[test]
fn a_hit_shortly_before_an_eviction_counts_on_a_busy_connection() {
    let mut commands = vec!["0 0 a GET k"];
    commands.extend(["1 0 a GET other"; 300]);
    commands.extend(["2 0 a GET k", "3 0 a SET k #900"]);
    let reads = requests(&commands).into_iter().filter(|request| request.operation == Operation::Read);
    assert_eq!(reads.count(), 302);
}

#[test]
fn the_writer_may_read_back_what_it_has_added() {
    let found = describe(&["0 0 a GET k", "32.8 0 a SET k #900 NX", "33 0 a GET k", "34 0 a GET k"]);
    assert_eq!(found, ["Read 0:k 902 32ms", "Read 0:k 902 32ms"]);
}

#[test]
fn a_collection_that_is_rebuilt_in_several_commands_has_the_size_of_all() {
    let found = describe(&[
        "0 0 a HGETALL k",
        "32.8 0 a HSET k x #99",
        "33 0 a HSET k y #99",
        "34 0 a HSET k z #99",
        "5000 0 a HSET k z #99",
    ]);
    assert_eq!(found, ["Read 0:k 100 32ms", "Write 0:k 200", "Write 0:k 300", "Write 0:k 300"]);
}

#[test]
fn a_page_behind_an_index_key_costs_one_rebuild_whichever_is_missed() {
    let rebuild = |page: usize, is_index_missed: bool| {
        let at_ms = 100 * page;
        let reads = [format!("{at_ms} 0 a GET header:{page}"), format!("{at_ms}.2 0 a GET page:{page}")];
        let writes = [
            format!("{} 0 a SET header:{page} #50", at_ms + 33),
            format!("{}.2 0 a SET page:{page} #9000", at_ms + 33),
        ];
        [&reads[..if is_index_missed { 1 } else { 2 }], &writes].concat()
    };
    let commands: Vec<String> = (0..60).flat_map(|page| rebuild(page, page < 30 || page % 2 == 0)).collect();
    let reads = requests(&commands).into_iter().filter(|request| request.operation == Operation::Read);
    let pages: Vec<Request> = reads.filter(|read| !read.miss_cost.is_index()).collect();
    for (page, read) in (30..60).zip(&pages[pages.len() - 30..]) {
        assert_eq!((&read.key[..], read.cost_us), (format!("0:page:{page}").as_bytes(), Some(32_768)));
        assert!(read.was_rebuilt && read.miss_cost.is_behind_index());
    }
}

#[test]
fn keys_are_bytes_and_clients_have_any_address() {
    let text = r#"1.000001 [0 [::1]:5000] "get" "\x00\xff\"\\\r\n\t\a\b ] "
1.000002 [12 unix:/run/redis 1.sock] "GET" ""
1.000003 [0 127.0.0.1:5000] "BF.ADD" "filter" "x"
1.000004 [0 127.0.0.1:5000] "AUTH" "(redacted)"
"#;
    let keys: Vec<_> = all(text.as_bytes()).unwrap().into_iter().map(|request| request.key).collect();
    assert_eq!(keys, [&b"0:\x00\xff\"\\\r\n\t\x07\x08 ] "[..], b"12:"]);
}

#[test]
fn a_value_may_be_longer_than_any_buffer() {
    let text =
        format!("1.0 [0 a] \"SET\" \"k\" \"{}\"\n1.1 [0 a] \"GET\" \"k\"\n", "\\x80ab".repeat(1 << 20));
    let sizes: Vec<u64> = all(text.as_bytes()).unwrap().iter().map(|request| request.size_bytes).collect();
    assert_eq!(sizes, [3 << 20; 2]);
}

#[test]
fn the_output_may_be_saved_in_many_ways() {
    let text = output(&["0 0 a GET k:1", "5 0 a SET k:1 #9", "6 0 a GET k:2"]);
    let expected = all(text.as_bytes());
    assert_eq!(expected.as_ref().map(Vec::len), Ok(2));
    let as_on_the_wire: String = text.lines().map(|line| format!("+{line}\r\n")).collect();
    for saved in [
        text.replace('\n', "\r\n"),
        text.replace('\n', "\r"),
        text.replace('\n', " \n\n"),
        text.replace("OK\n", "\u{feff}"),
        text.trim_end().to_owned(),
        text.clone() + "\u{feff}OK\n",
        as_on_the_wire,
    ] {
        assert_eq!(all(saved.as_bytes()), expected, "{saved}");
        assert_eq!(all(&zstd::encode_all(saved.as_bytes(), 1).unwrap()), expected);
    }
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(all(&utf16), expected);
}

#[test]
fn a_torn_end_loses_only_its_line() {
    let whole = output(&["0 0 a GET k"]);
    let torn = r#"1798800001.000000 [0 a] "SET" "other" "\x80\n""#;
    for end in 0..torn.len() {
        assert_eq!(all((whole.clone() + &torn[..end]).as_bytes()), all(whole.as_bytes()), "{}", &torn[..end]);
    }
}

#[test]
fn a_compressed_recording_may_be_torn_too() {
    for count in [20, 20_000] {
        let text =
            output(&(0..count).map(|number| format!("{number} 0 a GET k{number}")).collect::<Vec<_>>());
        let mut by_zstd = zstd::Encoder::new(Vec::new(), 1).unwrap();
        by_zstd.write_all(text.as_bytes()).and_then(|()| by_zstd.flush()).unwrap();
        let mut by_gzip = GzEncoder::new(Vec::new(), Compression::fast());
        by_gzip.write_all(text.as_bytes()).and_then(|()| by_gzip.flush()).unwrap();
        for unfinished in [by_zstd.get_ref(), by_gzip.get_ref()] {
            assert_eq!(all(unfinished).map(|requests| requests.len()), Ok(count));
        }
    }
}

#[test]
fn anything_else_is_an_error_with_its_line() {
    let good = "1.5 [0 a] \"GET\" \"k\"\r\n";
    for (wrong, expected) in [
        (
            "Error: Server closed the connection",
            "-:3: line 'Error: Server closed the connection' must look like MONITOR's",
        ),
        ("noon [0 a] \"GET\" \"k\"", "-:3: line 'noon [0 a] \\\"' must look like"),
        ("1.5 [x a] \"GET\" \"k\"", "-:3: line '1.5 [x a] \\\"' must look like"),
        ("1.5 [0 a] GET k", "-:3: line '1.5 [0 a] GET k' must look like"),
        ("1.5 [0 a] \"SET\" \"k\" \"secret", "-:3: line '1.5 [0 a] \\\"' ends within a quoted argument"),
        ("1.5 [0 a] \"GET\" k", "must have only quoted arguments"),
        ("1.5 [0 a] \"GET\" \"\\xzz\"", "has an escape sequence"),
    ] {
        let error = all(format!("OK\r\n{good}{wrong}\r\n{good}").as_bytes()).unwrap_err();
        assert!(error.contains(expected) && error.starts_with("-:3:"), "{error}");
    }
    assert!(
        all(format!("Warning: a password\n{good}").as_bytes()).unwrap_err().starts_with("-:1: line 'Warning")
    );
    assert!(all(format!("{good}Error: closed").as_bytes()).unwrap_err().starts_with("-:2: line 'Error"));
    assert!(all(b"NOAUTH Authentication required.\n\n").unwrap_err().contains("has rejected MONITOR"));
    let reversed = output(&["60000 0 a GET k", "59000 0 a GET k", "0 0 a GET k"]);
    assert!(
        all(reversed.as_bytes())
            .is_err_and(|error| error.starts_with("-:4:") && error.contains("back in time"))
    );
    assert!(all(b"OK\n").unwrap_err().contains("is empty"));
}

proptest! {
    #[test]
    fn any_line_is_read_or_rejected(rest in r#"("|\\|x|8| |\r|\n|SET|MSETEX|EVAL|-?[0-9]{1,20}|1\.5 \[0 a\] ){0,30}"#) {
        let _ = all(format!("1.5 [0 a] \"{rest}").as_bytes());
    }

    #[test]
    fn any_command_with_any_arguments_is_read(
        mut commands in prop::collection::vec(
            (0..predis_resp::commands().count(), 0..40_000u32, "( (k|j|0|1|2|-1|EX|PXAT|NX|9223372036854775807)){0,6}"),
            0..20,
        ),
    ) {
        commands.sort_by_key(|(_, at_ms, _)| u64::from(*at_ms) * 1_000 / super::MAX_STEP_BACK_US);
        let line = |(command, at_ms, args): &(usize, u32, String)| {
            format!("{at_ms} 0 a {}{args}", predis_resp::commands().nth(*command).unwrap().name)
        };
        let lines: Vec<String> = commands.iter().map(line).chain(["40000 0 a DEL k".to_owned()]).collect();
        prop_assert!(requests(&lines).is_sorted_by_key(|request| request.time_ms));
    }
}
