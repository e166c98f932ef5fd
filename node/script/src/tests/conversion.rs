//! The values that pass between a script and its driver, and what happens when Lua has no memory for them.

use super::{check, program, run, start};
use crate::{Call, Input, MEMORY_BYTES, Machine, ReplySlot, SharedJsonSettings, Step};
use predis_resp::{Aggregate, Protocol, Reply};
use predis_types::limits::MAX_REPLY_DEPTH;

/// Defines `show`, which prints a value with its type, and a table with its keys sorted.
const SHOW: &str = "local function show(value)
    if type(value) == 'string' then return \"'\" .. value .. \"'\" end
    if type(value) ~= 'table' then return tostring(value) end
    local fields = {}
    for key, field in pairs(value) do fields[#fields + 1] = tostring(key) .. '=' .. show(field) end
    table.sort(fields)
    return '{' .. table.concat(fields, ' ') .. '}'
end ";

/// Runs a script to its end. `serve` replies to its calls.
fn drive(machine: &mut Machine, text: &str, mut serve: impl FnMut(Call<'_>)) -> Reply {
    let mut step = start(machine, text, &SharedJsonSettings::default());
    loop {
        if let Step::Done(reply) = step {
            return reply;
        }
        machine.call().into_iter().for_each(&mut serve);
        step = machine.resume(Input::GoOn);
    }
}

fn text_of(reply: Reply) -> String {
    match reply {
        Reply::Bulk(text) => String::from_utf8_lossy(&text).into(),
        Reply::Error(line) => line.into(),
        other => panic!("{other:?}"),
    }
}

/// Returns what a script sees of the reply that `set` gives, in RESP2 and in RESP3.
fn seen(machine: &mut Machine, set: impl Fn(&mut ReplySlot<'_>)) -> [String; 2] {
    [(2, Protocol::Resp2), (3, Protocol::Resp3)].map(|(version, protocol)| {
        let text = format!("{SHOW} redis.setresp({version}) return show(redis.pcall('x'))");
        text_of(drive(machine, &text, |mut call| {
            assert_eq!(call.reply.protocol(), protocol);
            set(&mut call.reply);
        }))
    })
}

#[test]
fn replies_become_lua_values_by_the_rules_of_redis() {
    let mut machine = Machine::new().unwrap();
    let text = Reply::text;
    let nested = Reply::Array(vec![Reply::Null, Reply::Map(vec![(text("k"), Reply::Set(vec![text("m")]))])]);
    for (reply, resp2, resp3) in [
        (Reply::ok(), "{ok='OK'}", "{ok='OK'}"),
        (Reply::error("ERR no"), "{err='ERR no'}", "{err='ERR no'}"),
        (Reply::Integer(-7), "-7", "-7"),
        (text("a\0b"), "'a\0b'", "'a\0b'"),
        (text(""), "''", "''"),
        (Reply::Null, "false", "nil"),
        (Reply::NullArray, "false", "nil"),
        (Reply::Array(Vec::new()), "{}", "{}"),
        (Reply::Push(vec![1.into(), text("b")]), "{1=1 2='b'}", "{1=1 2='b'}"),
        (Reply::Set(vec![text("a"), text("b")]), "{1='a' 2='b'}", "{set={a=true b=true}}"),
        (Reply::Map(vec![(text("a"), 1.into())]), "{1='a' 2=1}", "{map={a=1}}"),
        (nested, "{1=false 2={1='k' 2={1='m'}}}", "{2={map={k={set={m=true}}}}}"),
        (Reply::Double(1.5), "'1.5'", "{double=1.5}"),
        (Reply::Double(-f64::MIN_POSITIVE), "'-2.2250738585072014e-308'", "{double=-2.2250738585072e-308}"),
        (Reply::Boolean(true), "1", "true"),
        (Reply::Boolean(false), "0", "false"),
        (Reply::BigNumber("123".into()), "'123'", "{big_number='123'}"),
        (
            Reply::Verbatim { format: *b"txt", text: "hi".into() },
            "'hi'",
            "{verbatim_string={format='txt' string='hi'}}",
        ),
    ] {
        assert_eq!(seen(&mut machine, |slot| slot.set(&reply)), [resp2, resp3], "{reply:?}");
    }
}

#[test]
fn borrowed_strings_become_the_same_values_as_their_reply() {
    let mut machine = Machine::new().unwrap();
    let mut assert_same = |reply: Reply, set: &dyn Fn(&mut ReplySlot<'_>)| {
        assert_eq!(seen(&mut machine, set), seen(&mut machine, |slot| slot.set(&reply)), "{reply:?}");
    };
    let strings: [&[u8]; 4] = [b"a", b"", b"c", b"d"];
    assert_same(Reply::text("a"), &|slot| slot.set_string(b"a"));
    for kind in [Aggregate::Array, Aggregate::Set, Aggregate::Map] {
        for strings in [&strings[..], &[]] {
            let reply = kind.of(strings.iter().copied().map(Reply::bulk));
            assert_same(reply, &|slot| slot.set_strings(kind, strings));
        }
    }
    let in_pieces = |slot: &mut ReplySlot<'_>| {
        slot.begin_array(3);
        [Some(strings[0]), None, Some(strings[2]), Some(b"surplus")]
            .into_iter()
            .for_each(|string| slot.append(string));
    };
    assert_same(Reply::Array(vec![Reply::text("a"), Reply::Null, Reply::text("c")]), &in_pieces);
    assert_same(Reply::error("ERR late"), &|slot| {
        in_pieces(slot);
        slot.set(&Reply::error("ERR late"));
    });
}

#[test]
fn lua_values_become_replies_by_the_rules_of_redis() {
    let mut machine = Machine::new().unwrap();
    let text = Reply::text;
    let array = |elements: &[Reply]| Reply::Array(elements.to_vec());
    for (script, reply) in [
        ("return", Reply::Null),
        ("return -1.9, 2", Reply::Integer(-1)),
        ("return {1e300, 0/0}", array(&[i64::MAX.into(), 0.into()])),
        ("return '7\\0'", text("7\0")),
        (
            "return {true, false, tostring, cjson.null}",
            array(&[1.into(), Reply::Null, Reply::Null, Reply::Null]),
        ),
        ("redis.setresp(3) return {true, false}", array(&[Reply::Boolean(true), Reply::Boolean(false)])),
        ("return {1, {}, nil, 4, name = 5}", array(&[1.into(), array(&[])])),
        ("return {ok = 'a\\r\\nb', 1}", Reply::simple("a  b")),
        ("return {ok = 'A', err = 'B'}", Reply::error("B")),
        ("return {ok = ('x'):rep(9000)}", Reply::Simple("x".repeat(8_192).into())),
        ("return {err = 1, double = '2', map = 3, 4}", array(&[4.into()])),
        ("return setmetatable({}, {__index = function() return 'x' end})", array(&[])),
        ("return {double = 2}", Reply::Double(2.0)),
        ("return {big_number = '12'}", Reply::BigNumber("12".into())),
        (
            "return {verbatim_string = {format = 'md', string = 'a'}}",
            Reply::Verbatim { format: *b"md ", text: "a".into() },
        ),
        ("return {verbatim_string = {format = 'txt'}, 1}", array(&[1.into()])),
        (
            "return {map = {[1.5] = {set = {a = 1}}}}",
            Reply::Map(vec![(1.into(), Reply::Set(vec![text("a")]))]),
        ),
        ("return {set = {'a', 'b'}}", Reply::Set(vec![1.into(), 2.into()])),
    ] {
        assert_eq!(drive(&mut machine, script, |_| {}), reply, "{script}");
    }
}

#[test]
fn a_reply_is_limited_in_depth_and_size() {
    let mut machine = Machine::new().unwrap();
    let mut reply = drive(&mut machine, "local t = {map = {}} t.map.k = t return t", |_| {});
    let mut depth = 0;
    while let Reply::Map(mut pairs) = reply {
        reply = pairs.remove(0).1;
        depth += 1;
    }
    assert_eq!((depth, reply), (MAX_REPLY_DEPTH - 3, Reply::error("ERR reached lua stack limit")));

    let large = "local s, t = ('x'):rep(2^20), {} for i = 1, 257 do t[i] = s end return {{t}}";
    assert_eq!(run(&mut machine, large), r#"Error("ERR the reply of a script must not exceed 256 MiB")"#);
    assert_eq!(run(&mut machine, "return KEYS[1] .. ARGV[1]"), "kv");
}

#[test]
fn numbers_are_passed_to_commands_as_text() {
    let script =
        "return table.concat(redis.call(0, -1 / (1/0), -3, 2^53, 2^63, 0.1, 1e300, 1/0, 1e22 / 3), ' ')";
    assert_eq!(
        run(&mut Machine::new().unwrap(), script),
        "0 -0 -3 9007199254740992 9223372036854776000 0.1 1e+300 inf 3333333333333333500000"
    );
}

#[test]
fn bad_arguments_are_errors_of_the_call() {
    check(&[
        ("redis.call()", "ERR Please specify at least one argument for this redis lib call script: "),
        ("return '<' .. redis.pcall('a', {}).err", "<ERR Lua redis lib command arguments must be strings or"),
        ("redis.call('a', nil)", "must be strings or integers script: "),
        (
            "local s, t = ('x'):rep(2^20), {} for i = 1, 129 do t[i] = s end redis.pcall(unpack(t))",
            "ERR not enough memory script: ",
        ),
    ]);
}

#[test]
fn a_coroutine_makes_calls_on_its_own_stack() {
    check(&[
        (
            "local next = coroutine.wrap(function() for i = 1, 2 do coroutine.yield(redis.call('a', i)[2]) end end)
             return '<' .. next() .. redis.call('b')[1] .. next()",
            "<1b2",
        ),
        ("return '<' .. select(2, coroutine.resume(coroutine.create(function() redis.call('fail') end)))", "<NOPE no"),
    ]);
}

#[test]
fn arguments_stay_valid_while_the_reply_causes_garbage_collection() {
    let script = "for i = 1, 50 do assert(redis.call('a' .. i, i)[2000] == '' .. i) end return 'done'";
    let mut count = 0;
    let reply = drive(&mut Machine::new().unwrap(), script, |mut call| {
        count += 1;
        call.reply.begin_array(2_000);
        (1..2_000).for_each(|index| call.reply.append(Some(format!("{count} {index}").as_bytes())));
        call.reply.append(Some(call.args[1]));
        assert_eq!(call.args[0], format!("a{count}").as_bytes());
    });
    assert_eq!((count, reply), (50, Reply::text("done")));
}

#[test]
fn a_reply_that_exceeds_the_memory_limit_is_an_error_in_the_script() {
    // The pages are never touched, because Lua is refused the memory before it copies them.
    let huge = vec![0; MEMORY_BYTES];
    let ways: [&dyn Fn(&mut ReplySlot<'_>); 4] = [
        &|slot| slot.set_string(&huge),
        &|slot| slot.set_strings(Aggregate::Map, &[b"a", &huge]),
        &|slot| {
            slot.begin_array(3);
            [&b"a"[..], &huge, b"c"].into_iter().for_each(|string| slot.append(Some(string)));
        },
        &|slot| {
            slot.begin_array(MEMORY_BYTES);
            slot.append(None);
        },
    ];
    let mut machine = Machine::new().unwrap();
    for set in ways {
        let mut result_of = |script| text_of(drive(&mut machine, script, |mut call| set(&mut call.reply)));
        let line = result_of("\nredis.pcall('x')");
        assert!(line.starts_with("ERR not enough memory script: ") && line.ends_with(":2."), "{line}");
        assert_eq!(result_of("return select(2, pcall(redis.call, 'x'))"), "not enough memory");
    }

    let step = machine.start(program("return 1", &SharedJsonSettings::default()), &[b"k"], &[&huge], 1);
    assert_eq!(step, Step::Done(Reply::error("ERR not enough memory")));
    assert_eq!(run(&mut machine, "return KEYS[1] .. ARGV[1]"), "kv");
}

#[test]
fn a_script_that_is_killed_in_a_call_makes_no_more() {
    let mut machine = Machine::new().unwrap();
    let script = "redis.pcall('a') redis.call('b')";
    assert_eq!(start(&mut machine, script, &SharedJsonSettings::default()), Step::Call);
    assert_eq!(machine.resume(Input::Kill("ERR killed")), Step::Done(Reply::error("ERR killed")));
    assert!(machine.call().is_none());
    assert_eq!(run(&mut machine, "return redis.call('c')[1]"), "c");
}
