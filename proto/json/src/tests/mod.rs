//! Examples of documents, paths and commands. The expected replies are those of Redis 8.8, unless a test says otherwise.

mod commands;
mod fuzz;

use crate::{Change, Document, Error, MAX_BYTES, MAX_DEPTH, apply, get_path, parse};
use predis_resp::{Reply, find};

/// Executes a command, which is given without its key, and applies its change.
fn execute(document: &mut Option<Vec<u8>>, name: &str, args: &[&[u8]]) -> Result<Reply, Error> {
    let spec = find(format!("json.{name}").as_bytes()).unwrap();
    let target = document.as_ref().map(|text| text as &dyn Document);
    if !spec.may_write() {
        return crate::read(spec.id, target, args);
    }
    let outcome = crate::write(spec.id, target, args)?;
    *document = match outcome.change {
        Change::None => document.take(),
        Change::Replace(text) => Some(text.into()),
        Change::Edit(splices) => document.take().map(|text| apply(&text, 0..text.len(), &splices)),
        Change::Delete => None,
    };
    Ok(outcome.reply)
}

fn nested(depth: usize) -> String {
    "[".repeat(depth) + &"]".repeat(depth)
}

fn select(document: &str, path: &str) -> Result<String, Error> {
    Ok(String::from_utf8(get_path(&Vec::from(document), path.as_bytes())?.unwrap_or_default()).unwrap())
}

#[test]
fn each_value_has_one_spelling() {
    for (text, canonical) in [
        (" { \"b\" : [ 1 ,\r\n\t1.0 ] , \"a\" : { } } ", r#"{"b":[1,1.0],"a":{}}"#),
        (r#"{"a":1,"b":{"c":1,"c":2},"\u0061":3}"#, r#"{"a":3,"b":{"c":2}}"#),
        (r#""\/\u00e9\ud83d\ude00\u000A\u001F\u0022\\""#, r#""/é😀\n\u001f\"\\""#),
        ("[-0,1.50,1E2,1e16,0.00001,0.000001,0.10000000000000001]", "[-0.0,1.5,100.0,1e16,0.00001,1e-6,0.1]"),
        ("[18446744073709551615,18446744073709551616]", "[18446744073709551615,1.8446744073709552e19]"),
        ("[-9223372036854775808,-9223372036854775809]", "[-9223372036854775808,-9.223372036854776e18]"),
    ] {
        assert_eq!(String::from_utf8_lossy(&parse(text.as_bytes()).unwrap()), canonical);
    }
}

#[test]
fn an_error_names_its_cause_and_position() {
    for (text, message) in [
        ("", "EOF while parsing a value at line 1 column 0"),
        ("{'a':1}", "key must be a string at line 1 column 2"),
        ("[1,\n ]", "trailing comma at line 2 column 2"),
        ("1e999", "number out of range at line 1 column 5"),
        ("{} {}", "trailing characters at line 1 column 4"),
    ] {
        assert_eq!(parse(text.as_bytes()).unwrap_err().to_string(), message);
    }
    for (path, expected) in
        [("$.a[", 4), ("$..", 3), ("$[0:1:0]", 7), ("$[?(@.a=1)]", 7), ("a b", 2), ("", 0)]
    {
        assert!(
            matches!(select("1", path), Err(Error::InvalidPath { position, .. }) if position == expected),
            "{path}"
        );
    }
}

#[test]
fn paths_select_what_redis_selects() {
    let document = r#"{"a":[1,2.0,{"a":"x]\"","n":3}],"a-b":true,"it's":null,"n":2}"#;
    for (path, matches) in [
        ("a[1]", "2.0"),
        (".missing", ""),
        ("['a'].[-1].n", "3"),
        ("$.a-b", "[true]"),
        (r#"$['it\'s', "n"]"#, "[null,2]"),
        ("$..n", "[2,3]"),
        ("$.a[1,0,7,-9]", "[2.0,1,1]"),
        ("$.a[:-1]", "[1,2.0]"),
        ("$.a[::2].n", "[3]"),
        ("$.a[?(@ == $.n)]", "[2.0]"),
        ("$.a[?@.n != 3]", "[1,2.0]"),
        ("$.a[?(@ < 2 || @ > 1 && @.n)]", "[1]"),
        ("$..[?(@.a =~ '(?i)^X')].n", "[3]"),
        ("$[?(@.* > 1)][0]", "[1]"),
    ] {
        assert_eq!(select(document, path).unwrap(), matches, "{path}");
    }
}

#[test]
fn depth_and_size_are_limited() {
    assert_eq!(parse(nested(MAX_DEPTH + 1).as_bytes()), Err(Error::TooDeep));
    let deepest = nested(MAX_DEPTH);
    for (name, path) in [("set", "$.a"), ("set", "$.b"), ("merge", "$.a"), ("arrappend", "$.a")] {
        let result = execute(&mut Some(br#"{"a":[]}"#.into()), name, &[path.as_bytes(), deepest.as_bytes()]);
        assert_eq!(result, Err(Error::TooDeep), "{name} {path}");
    }
    let largest = format!("\"{}\"", "x".repeat(MAX_BYTES - 2));
    let mut document = None;
    assert_eq!(execute(&mut document, "set", &[b"$", largest.as_bytes()]), Ok(Reply::ok()));
    assert_eq!(execute(&mut document, "strappend", &[b"\"x\""]), Err(Error::TooLarge));
    assert_eq!(parse(format!("[{largest}]").as_bytes()).err(), Some(Error::TooLarge));
}

#[test]
fn a_short_command_cannot_cause_unbounded_work() {
    let deepest = nested(MAX_DEPTH);
    assert!(select(&deepest, "$..*").is_ok());
    for path in ["..*".repeat(10), "[0,0]".repeat(60), "..[?@".repeat(20) + &"]".repeat(20)] {
        assert!(
            select(&deepest, &format!("${path}")).unwrap_err().to_string().contains("too long"),
            "{path}"
        );
    }
    assert!(matches!(select("[]", &format!("$[?{}", "(".repeat(100_000))), Err(Error::InvalidPath { .. })));
    let many = format!("[{}0]", "0,".repeat(100_000));
    assert_eq!(
        execute(&mut Some(many.clone().into()), "set", &[b"$.*", many.as_bytes()]),
        Err(Error::TooLarge)
    );
}
