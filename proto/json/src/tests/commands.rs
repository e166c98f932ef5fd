//! The replies of commands in RESP2, and the documents that they leave.

use super::execute;
use predis_resp::{Protocol, Reply, find};

fn show(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => text.to_string(),
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into(),
        Reply::Integer(integer) => integer.to_string(),
        Reply::Array(items) => format!("({})", items.iter().map(show).collect::<Vec<_>>().join(" ")),
        other => format!("{other:?}"),
    }
}

/// Returns the reply and the resulting document. A missing one is empty, and `'` stands for `"`.
fn run(document: &str, line: &str) -> [String; 2] {
    let mut document = (!document.is_empty()).then(|| document.replace('\'', "\"").into_bytes());
    let line = line.replace('\'', "\"");
    let name = line.split(' ').next().unwrap();
    let args: Vec<&[u8]> =
        [name, "key"].into_iter().chain(line.split(' ').skip(1)).map(str::as_bytes).collect();
    let reply =
        execute(&mut document, name, &args[2..]).unwrap_or_else(|error| Reply::error(error.to_string()));
    let reply = find(format!("json.{name}").as_bytes()).unwrap().shape_for(&args, reply, Protocol::Resp2);
    [show(&reply), String::from_utf8(document.unwrap_or_default()).unwrap()]
        .map(|text| text.replace('"', "'"))
}

#[test]
fn writes_edit_every_match() {
    for (before, line, reply, after) in [
        ("", "set . {}", "OK", "{}"),
        ("{}", "set $.a 1 NX", "OK", "{'a':1}"),
        ("{'a':{'a':1},'b':[{'a':2}]}", "set $..a 0", "OK", "{'a':0,'b':[{'a':0}]}"),
        ("", "set $ [[3.14159,1],0.123456] FPHA fp16", "OK", "[[3.14,1.0],0.123456]"),
        (
            "{'a':1,'b':{'c':2},'d':3}",
            "merge $ {'d':null,'e':{'f':null},'b':{'g':1}}",
            "OK",
            "{'a':1,'b':{'c':2,'g':1},'e':{}}",
        ),
        ("{'a':1}", "merge $ {'a':null,'b':2}", "OK", "{'b':2}"),
        ("[0,1,2,3,4]", "del $[4,0,3]", "3", "[1,2]"),
        ("{'a':{'b':1}}", "del $..b", "1", "{'a':{}}"),
        ("{'a':{'a':1}}", "del $..a", "1", ""),
        ("[[1],{},2.5,0,'x']", "clear $.*", "2", "[[],{},0,0,'x']"),
        ("[1,'x',1.0]", "numincrby $.* 2", "[3,null,3.0]", "[3,'x',3.0]"),
        ("[2,3,'x']", "numpowby .* 2", "9", "[4,9,'x']"),
        ("[true,1]", "toggle $.*", "(0 Null)", "[false,1]"),
        ("'é'", r"strappend '\n'", "3", r"'é\n'"),
        ("[[[]],1]", "arrappend $..* 7 8", "(3 Null 2)", "[[[7,8],7,8],1]"),
        ("[1,2]", "arrinsert . -1 null", "3", "[1,null,2]"),
        ("[[1,2],[3],[]]", "arrpop $.* 9", "(2 3 Null)", "[[1],[],[]]"),
        ("[[0,1,2,3],[0]]", "arrtrim $.* 1 -2", "(2 0)", "[[1,2],[]]"),
    ] {
        assert_eq!(run(before, line), [reply, after], "{line}");
    }
}

/// Redis keeps what it has changed before an error. Predis does not.
#[test]
fn reads_and_failing_writes_change_nothing() {
    let document = "{'a':[1.0,1,{'x':1,'y':2}],'b':[],'m':1,'n':9223372036854775807}";
    for (line, reply) in [
        ("get b m", "{'b':[],'m':1}"),
        ("get b $.z", "{'b':[[]],'$.z':[]}"),
        ("get INDENT _ NEWLINE / SPACE ~ $.a[2]", "[/_{/__'x':~1,/__'y':~2/_}/]"),
        ("get z", "Path does not exist"),
        ("type $.a.*", "(number integer object)"),
        ("type z", "Null"),
        ("resp a[2]", "({ x 1 y 2)"),
        ("objkeys $.a.*", "(Null Null (x y))"),
        ("arrlen m", "Path does not exist or not an array"),
        ("arrindex $.* 1", "(1 -1 Null Null)"),
        ("arrindex a {'y':2,'x':1}", "2"),
        ("set $.z.z 1", "Null"),
        ("set $.z 1 XX", "Null"),
        ("set $..z 1", "wrong static path"),
        ("set $.b[0] 1", "array index out of range"),
        ("numincrby $.* 1", "numeric overflow"),
        ("numincrby b 1", "ERR Path does not exist or does not contains a number"),
        ("arrinsert $.* 1 0", "index out of bounds"),
    ] {
        assert_eq!(run(document, line), [reply, document], "{line}");
    }
}
