//! Scripts against a driver that echoes their calls.

mod conversion;
mod libraries;

use crate::{Input, Machine, Program, Script, SharedJsonSettings, Step};
use predis_resp::{Aggregate, Reply};
use predis_types::{Rng, SplitMix64};

fn program(text: &str, json_settings: &SharedJsonSettings) -> Program {
    let script = Script::new(text.as_bytes()).unwrap().into();
    Program { script, function: None, flags: None, json_settings: json_settings.clone() }
}

fn start(machine: &mut Machine, text: &str, json_settings: &SharedJsonSettings) -> Step {
    machine.start(program(text, json_settings), &[b"k"], &[b"v"], 1)
}

/// The reply as text; a script is killed after 2000 pauses.
fn run(machine: &mut Machine, text: &str) -> String {
    run_with(machine, text, &SharedJsonSettings::default())
}

/// Like [`run`], with the `cjson` settings that earlier scripts have left.
fn run_with(machine: &mut Machine, text: &str, json_settings: &SharedJsonSettings) -> String {
    let mut step = start(machine, text, json_settings);
    let mut pauses = 0..2_000;
    loop {
        let input = match step {
            Step::Call => {
                let mut call = machine.call().unwrap();
                if call.args[0] == b"fail" {
                    call.reply.set(&Reply::error("NOPE no"));
                } else {
                    call.reply.set_strings(Aggregate::Array, &call.args);
                }
                Input::GoOn
            }
            Step::Done(Reply::Bulk(text)) => return String::from_utf8_lossy(&text).into(),
            Step::Done(reply) => return format!("{reply:?}"),
            _ => pauses.next().map_or(Input::Kill("ERR killed"), |_| Input::GoOn),
        };
        step = machine.resume(input);
    }
}

fn check(cases: &[(&str, &str)]) {
    let mut machine = Machine::new().unwrap();
    for (text, expected) in cases {
        let said = run(&mut machine, text);
        assert!(said.contains(expected), "{text}: {said}");
    }
}

#[test]
fn scripts_call_and_have_the_libraries_of_redis() {
    check(&[
        ("return table.concat(redis.call('set', KEYS[1], ARGV[1], 1.5, 7), ' ')", "set k v 1.5 7"),
        ("return {1.9, true, false, {ok='A'}, nil, 2}", r#"[Integer(1), Integer(1), Null, Simple("A")]"#),
        ("\nredis.call('fail')", "on @user_script:2."),
        (
            "return '<' .. select(2, pcall(redis.call, 'fail')) .. redis.pcall('fail').err .. '>'",
            "<NOPE noNOPE no>",
        ),
        (
            r#"return cjson.encode(cjson.decode([[ {"a":[1e3,null,"/\ud83d\ude00\n",{}]} ]]))"#,
            r#"{"a":[1000,null,"\/😀\n",{}]}"#,
        ),
        (
            "return cjson.encode{cmsgpack.unpack(cmsgpack.pack(-129, 256, 0.1, {a={'b'}}))}",
            r#"[-129,256,0.1,{"a":["b"]}]"#,
        ),
        (
            "return table.concat({struct.unpack('>hBc0d', struct.pack('>hBc0d', -2, 2, 'ab', 0.5))}, ' ')",
            "-2 ab 0.5 14",
        ),
        ("return bit.tohex(bit.bor(bit.lshift(1, 31), 10), -8)", "8000000A"),
    ]);
}

#[test]
fn the_sandbox_holds() {
    check(&[
        ("x = 1", "readonly table"),
        ("rawset(redis, 'call', 1)", "readonly table"),
        ("getmetatable('').__index = {}", "readonly table"),
        ("return io", "nonexistent global variable 'io'"),
        ("os.execute('true')", "attempt to call field 'execute'"),
        ("return loadstring('return getfenv')()", "nonexistent global variable 'getfenv'"),
        ("return tostring((loadstring(string.dump(function() end))))", "nil"),
        ("return unpack({}, 0, 2147483647)", "too many results"),
        ("local s = 'x' while true do s = s .. s end", "not enough memory"),
        ("return ('a'):rep(999):find(('a?'):rep(999))", "too complex"),
        ("local t = {} t[1] = t return cjson.encode(t)", "excessive nesting"),
        ("return cjson.decode(('['):rep(9999))", "too many nested"),
        ("local function f() pcall(f) end f() return 'back'", "back"),
    ]);
}

#[test]
fn nothing_escapes_being_killed() {
    let endless = [
        "while true do pcall(function() while true do end end) end",
        "local function f() while true do xpcall(f, f) end end f()",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "return ('a'):rep(9999):find('.-.-.-.-b')",
        "load(function() while true do end end) return 'escaped'",
        "cjson.encode_sparse_array(false, 0) return cjson.encode({[2^40] = 1})",
    ];
    check(&endless.map(|text| (text, "ERR killed")));
}

#[test]
fn a_script_goes_on_in_another_thread_and_may_be_dropped_half_way() {
    let mut machine = Machine::new().unwrap();
    let text = "redis.call(select(2, pcall(redis.call, 'a')))";
    assert_eq!(start(&mut machine, text, &SharedJsonSettings::default()), Step::Call);
    let finish = move || {
        machine.call().unwrap().reply.set(&Reply::error("b"));
        assert_eq!(machine.resume(Input::GoOn), Step::Call);
        assert_eq!(machine.call().unwrap().args[..], [b"b"]);
    };
    std::thread::spawn(finish).join().unwrap();
}

#[test]
fn patterns_match_as_those_of_lua_do() {
    let (plain, mut machine, mut rng) = (mlua::Lua::new(), Machine::new().unwrap(), SplitMix64::new(1));
    let items: Vec<&str> =
        "a b . %d %A [a1] [^b] []-a] * + - ? (.) (a*) () ^ $ %1 %bab %f[a] % [".split(' ').collect();
    for _ in 0..2_000 {
        let mut draw = |from: &[&str], most| {
            (0..rng.below(most)).map(|_| from[rng.below(from.len() as u64) as usize]).collect::<String>()
        };
        let text = format!(
            "local s, p = '{}', '{}' local ok, said = pcall(function()
                local all = {{tostring((s:match(p, -3))), s:gsub(p, '<%0%1%%>')}}
                for one in s:gmatch(p) do all[#all + 1] = one end
                return table.concat(all, ' ') .. table.concat({{s:find(p, 2)}}, ' ')
            end) return ok and said or 'error'",
            draw(&["a", "b", "1", "^"], 8),
            draw(&items, 5)
        );
        assert_eq!(run(&mut machine, &text), plain.load(&text).eval::<String>().unwrap(), "{text}");
    }
}

#[test]
fn a_library_registers_functions_and_does_nothing_else() {
    let load = |body: &str| Machine::new().unwrap().library(format!("#!lua name=lib\r\n{body}").as_bytes());
    let library =
        load("redis.register_function{function_name='f', callback=function() end, flags={'no-writes'}}")
            .unwrap();
    assert_eq!(
        (&*library.name, &*library.functions[0].name, library.functions[0].flags.writes()),
        ("lib", "f", false)
    );
    for (body, words) in
        [("", "No functions"), ("redis.call('ping')", "variable 'call'"), ("while true do end", "timeout")]
    {
        assert!(load(body).unwrap_err().contains(words), "{body}");
    }
}

#[test]
fn compiling_leaves_nothing_behind_wherever_a_pause_falls() {
    let mut machine = Machine::new().unwrap();
    for number in 0..900 {
        let text = format!("for _ = 1, {number} do end return '{number}'");
        machine.compile(Script::new(text.as_bytes()).unwrap().into()).unwrap();
        assert_eq!(run(&mut machine, &text), number.to_string());
    }
}

#[test]
fn a_new_interpreter_gets_its_arguments_wherever_a_pause_falls() {
    let mut machine = Machine::new().unwrap();
    for length in (0..1_100).step_by(7) {
        // The kill makes the machine replace its interpreter, and the search shifts its next pause.
        let mut step = start(
            &mut machine,
            &format!("('a'):rep({length}):find('[b]') redis.call('x')"),
            &SharedJsonSettings::default(),
        );
        while step != Step::Call {
            step = machine.resume(Input::GoOn);
        }
        machine.resume(Input::Kill("ERR killed"));
        assert_eq!(run(&mut machine, "return ARGV[1]"), "v");
    }
}
