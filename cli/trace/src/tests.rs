//! End-to-end tests from bytes to requests: equivalent spellings, public trace formats, and error messages.

use std::io::Cursor;

use proptest::prelude::*;

use super::binary::tests::packed;
use super::records::MAX_LINE_BYTES;
use super::*;

/// Opens a trace whose files have these contents. They replace standard input, and so have its name.
fn open(files: &[&[u8]]) -> Result<Trace, TraceError> {
    let mut contents: VecDeque<Vec<u8>> = files.iter().map(|bytes| bytes.to_vec()).collect();
    let decoder: Decoder = Box::new(move |_| Ok(Box::new(Cursor::new(contents.pop_front().unwrap()))));
    let path = Path::new(STANDARD_INPUT);
    Trace::open_all(path, &vec![path.to_owned(); files.len() - 1], decoder, &ProgressBar::hidden())
}

/// All requests of a trace, or the error's words.
pub(crate) fn all(bytes: &[u8]) -> Result<Vec<Request>, String> {
    let words = |error: TraceError| format!("{:#}", anyhow::Error::from(error));
    let mut trace = open(&[bytes]).map_err(words)?;
    let (mut batch, mut requests) = (Vec::new(), Vec::new());
    loop {
        trace.next_operations(&mut batch).map_err(words)?;
        if batch.is_empty() {
            return if requests.is_empty() { Err(words(trace.empty())) } else { Ok(requests) };
        }
        requests.append(&mut batch);
    }
}

fn request(seconds: u64, key: &str, size_bytes: u64) -> Request {
    Request::read(1000 * seconds, Bytes::copy_from_slice(key.as_bytes()), size_bytes)
}

const LOG_HEADER: &str = "time,key,size,command,hit,latency_ns,tenant,node,arm\n";

/// Returns an access log. Each command has its time, key, size, name, result and tenant.
fn access_log(commands: &[&str]) -> String {
    let row = |command: &&str| {
        let (fields, tenant) = command.rsplit_once(',').unwrap();
        format!("{fields},500,{tenant},1,control\n")
    };
    LOG_HEADER.to_owned() + &commands.iter().map(row).collect::<String>()
}

/// Returns the operation, the key, the size and the cost of each request.
fn describe(requests: &[Request]) -> Vec<String> {
    let describe = |Request { operation, key, size_bytes, cost_us, .. }: &Request| {
        format!("{operation:?} {} {size_bytes} {}", key.escape_ascii(), cost_us.unwrap_or(0))
    };
    requests.iter().map(describe).collect()
}

#[test]
fn an_access_log_becomes_the_requests_of_its_application() {
    let log = access_log(&[
        "1.000000,page,0,get,0,0",
        "1.000100,session,0,exists,,0",
        "1.000200,session,300,set,,0",
        "1.000300,absent,0,get,0,0",
        "1.010000,page,0,get,0,0",
        "1.030500,page,900,setex,,0",
        "2.000000,page,896,get,1,0",
        "2.000100,page,0,get,0,1",
        "2.000200,page,8,object|encoding,,0",
        "3.000000,hash,5,hget,,0",
        "3.004000,hash,60,hset,,0",
        "3.005000,hash,10,hset,,0",
        "3.006000,hash,0,hgetall,,0",
        "4.000000,session,300,getdel,1,0",
        "4.000100,hash,0,del,,0",
        "4.000200,hash,0,hgetall,,0",
        "32.000000,absent,7,set,,0",
    ]);
    let expected = [
        "Lookup 0:page 0 0",
        "Write 0:session 300 0",
        "Lookup 0:absent 300 0",
        "Read 0:page 900 20480",
        "Read 0:page 896 20480",
        "Lookup 1:page 900 0",
        "Read 0:hash 60 4096",
        "Write 0:hash 60 0",
        "Read 0:hash 60 4096",
        "Read 0:session 300 0",
        "Delete 0:session 300 0",
        "Delete 0:hash 60 0",
        "Lookup 0:hash 60 0",
        "Write 0:absent 7 0",
    ];
    assert_eq!(describe(&all(log.as_bytes()).unwrap()), expected);
}

#[test]
fn a_miss_finds_its_write_in_the_next_file() {
    let files =
        [access_log(&["1,a,0,get,0,0", "1,b,0,get,0,0"]), access_log(&[]), access_log(&["1.5,a,9,set,,0"])];
    let mut trace = open(&files.each_ref().map(String::as_bytes)).unwrap();
    let mut batch = Vec::new();
    trace.next_batch(&mut batch).unwrap();
    assert_eq!(describe(&batch), ["Read 0:a 9 491520"]);
    trace.next_batch(&mut batch).unwrap();
    assert!(batch.is_empty() && !trace.looks_sampled());
}

#[test]
fn a_log_whose_misses_lack_their_writes_looks_sampled() {
    let misses: Vec<String> = (0..200).map(|number| format!("{number},{number},0,get,0,0")).collect();
    let log = access_log(&misses.iter().map(String::as_str).collect::<Vec<_>>());
    let mut trace = open(&[log.as_bytes()]).unwrap();
    let mut batch = Vec::new();
    trace.next_batch(&mut batch).unwrap();
    assert!(batch.is_empty() && trace.looks_sampled());
}

#[test]
fn a_wrong_row_of_an_access_log_is_named() {
    for (command, expected) in [
        ("1,a,0,fetch,,0", "-:2: command 'fetch' must be the name of a command"),
        ("1,a,0,get,2,0", "-:2: hit '2' must be 0, 1 or empty"),
        ("1,,0,get,1,0", "-:2: key '' must not be empty"),
        ("1,a,0,get,1,x,0", "must have 9 fields"),
        ("noon,a,0,get,1,0", "-:2: time 'noon' must be a number"),
    ] {
        let error = all(access_log(&[command]).as_bytes()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_trace_may_be_saved_in_many_ways() {
    let expected = Ok(vec![request(0, "a", 1), request(1, "b", 20)]);
    for text in [
        "time,key,size\n0,a,1\n1,b,20\n",
        "time,key,size\r\n0,a,1\r\n1,b,20",
        "time,key,size\r0,a,1\r1,b,20\r",
        "time,key,size\n0,a,1\r\n1,b,20\r\n",
        "Timestamp,Object ID,Value Size\n0,a,1\n1,b,20\n",
        "size,user,key,time\n1,u,a,0\n20,v,b,1\n",
        "\"time\";\"key\";\"size\"\n0,0;\"a\";\"1\"\n1,0;\"b\";\"20\"\n",
        "time\tkey\tsize\n0\ta\t1\n1\tb\t20\n",
        "time | key | size\n0 | a | 1\n1 | b | 20\n",
        "sep=;\r\ntime;key;size\r\n0;a;1\r\n1;b;20\r\n",
        "My report,,\n,,\ntime,key,size\n\n0,a,1\n   \n1,b,20\n,,\n\n",
        "# made by hand\ntime,key,size,\n0,a,1,\n1,b,20,\n",
        "time,key,size\n0.0,a,1.0\n1.00,b,2e+01\n",
        "time_ms,key,size\n0,a,1\n1000,b,20\n",
        "time,key,size\n1970-01-01T00:00:00Z,a,1\n1970-01-01 00:00:01,b,20\n",
        "time,key,size\n0,a,1\nTime,Key,Size\n1,b,20\n",
        "\u{feff}time,key,size\n0,a,1\n\u{feff}\"time\",\"key\",\"size\"\n1,b,20\n",
        "\u{feff}time,key,size\n0,a,1\n1,b,20\n",
    ] {
        assert_eq!(all(text.as_bytes()), expected, "{text}");
        assert_eq!(all(&zstd::encode_all(text.as_bytes(), 3).unwrap()), expected, "{text}");
    }
    let utf16: Vec<u8> = "\u{feff}time\tkey\tsize\r\n0\ta\t1\r\n1\tb\t20\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    assert_eq!(all(&utf16), expected);
}

#[test]
fn keys_are_bytes() {
    let found = all(b"time,key,size\n0,\xff\"\0 x,1\n0,\"a,\"\"b\",2\n").unwrap();
    let keys: Vec<&[u8]> = found.iter().map(|request| &request.key[..]).collect();
    assert_eq!(keys, [&b"\xff\"\0 x"[..], b"a,\"b"]);
}

#[test]
fn what_a_trace_does_not_tell_is_filled_in() {
    let expected = Ok(vec![request(0, "a", 1), request(1, "b", 1), request(2, "a", 1)]);
    assert_eq!(all(b"key\na\nb\na\n"), expected);
    assert_eq!(all(b"time,key\n0,a\n1,b\n2,a\n"), expected);
}

#[test]
fn of_twitters_traces_reads_that_found_something_are_requests() {
    let text =
        "0,k:1,3,0,1,get,0\n0,k:1,3,50,1,set,60\n1,k:1,3,50,1,get,0\n2,k,2,4,7,2,gets,0\n3,\"q,2,9,2,get,0\n";
    let expected = vec![request(1, "k:1", 50), request(2, "k,2", 7), request(3, "\"q", 9)];
    assert_eq!(all(text.as_bytes()), Ok(expected));
    // As Excel saves it.
    let resaved = all(b"0;k:1;3;0;1;get;0\r\n1;k,1;3;50;1;get;0\r\n");
    assert_eq!(resaved, Ok(vec![request(1, "k,1", 50)]));
    let misses = all(b"0,k:1,3,0,1,get,0\n0,k:1,3,50,1,set,60\n");
    assert!(
        misses
            .unwrap_err()
            .starts_with("the trace - has no requests to replay: it contains only writes or reads of size 0")
    );
}

#[test]
fn of_kvcache_traces_reads_count_as_often_as_they_were_made() {
    let header = "key,op,size,op_count,key_size";
    let text =
        format!("{header}\n7,SET,82,1,40\n7,GET,0,1,40\n7,GET,82,3,40\n8,GET_LEASE,5,1,9\n8,GET,5,0,9\n");
    let expected = vec![request(0, "7", 82), request(0, "7", 82), request(0, "7", 82), request(3, "8", 5)];
    assert_eq!(all(text.as_bytes()), Ok(expected));
    let text =
        "op_time,key,key_size,op,op_count,size,cache_hits,ttl\n5,7,48,GET,1,87,1,0\n6,7,48,DELETE,1,0,0,0\n";
    assert_eq!(all(text.as_bytes()), Ok(vec![request(5, "7", 87)]));
    // As pandas saves it.
    assert_eq!(all(b"key,op,size,op_count\n7,GET,87.0,2.0\n"), Ok(vec![request(0, "7", 87); 2]));
    let often = format!("key,op,size,op_count\n7,GET,1,{}\n8,GET,1,1\n", 2 * BATCH);
    let found = all(often.as_bytes()).unwrap();
    assert_eq!((found.len(), found.last()), (2 * BATCH + 1, Some(&request(2 * BATCH as u64, "8", 1))));
    let endless = all(b"key,op,size,op_count\n7,GET,1,18446744073709551615\n").unwrap_err();
    assert_eq!(endless, "-:2: op_count '18446744073709551615' must be a whole number from 0 to 1000000");
}

#[test]
fn binary_traces_are_known_whatever_they_are_called() {
    // The first two bytes are those of gzip, and then those of UTF-16.
    for time_s in [0x8b1f, 0xfeff] {
        let bytes = [packed(time_s, 7, 512, 2), packed(time_s, 7, 512, -1)].concat();
        let expected = Ok(vec![request(time_s.into(), "7", 512); 2]);
        assert_eq!(all(&bytes), expected);
        assert_eq!(all(&zstd::encode_all(&bytes[..], 3).unwrap()), expected);
        let cut = all(&bytes[..40]).unwrap_err();
        assert_eq!(cut, "cannot read the trace -: the file is truncated in the middle of a record");
    }
    assert!(all(&packed(1, 7, 0, -1)).unwrap_err().contains("has no request"));
}

#[test]
fn batches_join_to_the_whole() {
    let count = 2 * BATCH as u64 + 1;
    let lines: String = (0..count).map(|number| format!("{number},key{number},{number}\n")).collect();
    let requests = all(format!("time,key,size\n{lines}").as_bytes()).unwrap();
    let expected: Vec<Request> =
        (0..count).map(|number| request(number, &format!("key{number}"), number)).collect();
    assert_eq!(requests, expected);
}

#[test]
fn what_is_wrong_is_said_with_its_line() {
    let rule = "must be a whole number of bytes, from 0 to 18446744073709551615";
    for size in ["big", "-1", "1.5", "1.000", "18446744073709551616", ""] {
        let wrong = all(format!("time,key,size\n0,a,1\n\n0,b,{size}\n").as_bytes());
        assert_eq!(wrong, Err(format!("-:4: size '{size}' {rule}")));
    }
    let said = |text: &str| all(text.as_bytes()).unwrap_err();
    assert_eq!(
        said("0,a,1\n"),
        "-:1: header '0,a,1' must list the column names and include key, for example time,key,size"
    );
    assert!(
        said("time,key,size\n01/02/2024,a,1")
            .starts_with("-:2: time '01/02/2024' must be a number of seconds")
    );
    assert_eq!(said("time,key,size\n0,,1\n"), "-:2: key '' must not be empty");
    let fields = "must have 3 fields, one for each column";
    assert_eq!(said("time,key,size\n0,a\n"), format!("-:2: line '0,a' {fields}"));
    let marks = "quote any field that contains the separator";
    assert_eq!(said("time,key,size\n0,a,b,1\n"), format!("-:2: line '0,a,b,1' {fields}; {marks}"));
    assert!(said("time,key,size,op\n0,a,1,hit\n").starts_with("-:2: op 'hit' must be a read"));
    for blank in ["", "\n \n", "time,key,size\n", "time,key,size\n\n,,\n"] {
        assert_eq!(said(blank), "the trace - is empty: it contains no requests");
    }
    let mut long = b"time,key,size\n0,".to_vec();
    long.resize(2 * MAX_LINE_BYTES, b'k');
    assert!(all(&long).unwrap_err().ends_with("...' must be at most 1 MiB long"));
}

#[test]
fn what_would_be_misread_is_refused() {
    let said = |text: &str| all(text.as_bytes()).unwrap_err();
    // Ids of 64 bits that went through a spreadsheet.
    let rounded = said("time,key,size\n0,123,5\n1,1.23457E+18,5\n2,1.23457E+18,5\n");
    assert!(rounded.starts_with("-:3: key '1.23457E+18' must have all its digits"), "{rounded}");
    // Keys that begin with a quotation mark, saved by a program that knows of none: the requests between them would go.
    let unquoted = said("time,key,size\n0,\"q,5\n1,a,1\n2,a,1\n3,\"r,7\n");
    let mark = "has an unterminated quoted field: the closing quote must end the field, within 1 MiB";
    assert_eq!(unquoted, format!("-:2: line '0,q,5\\n1,a,1\\n2,a,1\\n3,r' {mark}"));
}

#[test]
fn a_damaged_file_is_an_error_and_not_a_short_trace() {
    let whole = zstd::encode_all(&b"time,key,size\n0,a,1\n"[..], 3).unwrap();
    for end in 5..whole.len() {
        assert!(all(&whole[..end]).unwrap_err().starts_with("cannot read the trace -: "), "{end}");
    }
}

proptest! {
    #[test]
    fn any_bytes_are_read_or_refused(
        bytes in prop::collection::vec(any::<u8>(), 0..200),
        beginning in prop::sample::select(vec![
            &b""[..], b"time,key,size\n", b"key;op;op_count\n", b"0,k,3,5,1,get,0\n", b"\xff\xfe", b"\x28\xb5\x2f\xfd",
            b"\x1f\x8b\x08\0",
        ]),
    ) {
        let _ = all(&[beginning, &bytes].concat());
    }

    #[test]
    fn nearly_right_lines_are_read_or_refused(lines in "[0-9a.,;\"\r\n -]{0,80}") {
        let _ = all(format!("time,key,size\n{lines}").as_bytes());
        let _ = all(format!("key;size\n{lines}").as_bytes());
    }

    #[test]
    fn what_is_written_is_read_back(ms in any::<u64>(), key in "[!-~]([ -~]{0,40}[!-~])?", size in any::<u64>()) {
        let quoted = key.replace('"', "\"\"");
        let text = format!("time,key,size\n{}.{:03},\"{quoted}\",{size}\n", ms / 1000, ms % 1000);
        let expected = Request::read(ms, Bytes::from(key), size);
        prop_assert_eq!(all(text.as_bytes()), Ok(vec![expected]));
    }
}
