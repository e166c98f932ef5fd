//! `cjson`, and iteration over the read-only libraries. The expected texts are those of Redis 8.

use super::{check, run, run_with};
use crate::{Machine, SharedJsonSettings};

/// Asserts that each script returns exactly the given text, starting from the default settings.
fn assert_returns(cases: &[(&str, &str)]) {
    let mut machine = Machine::new().unwrap();
    for (text, expected) in cases {
        assert_eq!(run(&mut machine, text), *expected, "{text}");
    }
}

#[test]
fn json_settings_have_the_defaults_of_redis() {
    assert_returns(&[(
        "local c = cjson return c.encode{
            {c.encode_sparse_array()}, c.encode_max_depth(), c.decode_max_depth(), c.encode_number_precision(),
            c.encode_keep_buffer(), c.encode_invalid_numbers(), c.decode_invalid_numbers(),
            c.decode_array_with_array_mt(), c._NAME, c._VERSION}",
        r#"[[false,2,10],1000,1000,14,true,false,true,false,"cjson","2.1.0"]"#,
    )]);
}

#[test]
fn json_settings_take_effect() {
    assert_returns(&[
        (
            "cjson.encode_number_precision(3) return cjson.encode{math.pi, 12345, {[0.12345] = 1}}",
            r#"[3.14,1.23e+04,{"0.123":1}]"#,
        ),
        ("cjson.encode_invalid_numbers(true) return cjson.encode{0/0, 1/0, -1/0}", "[nan,inf,-inf]"),
        ("return cjson.encode_invalid_numbers('null') .. cjson.encode{0/0, 1/0}", "null[null,null]"),
        ("cjson.encode_sparse_array('on') return cjson.encode{[11] = 1}", r#"{"11":1}"#),
        ("cjson.encode_sparse_array(true, 1, 0) return cjson.encode{{[2] = 1}, {1}}", r#"[{"2":1},[1]]"#),
        ("cjson.encode_sparse_array(false, 0, 0) return cjson.encode{[3] = 1}", "[null,null,1]"),
        ("return cjson.encode(cjson.decode('[0x1f, +1, 007, []]'))", "[31,1,7,{}]"),
        ("cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[], {}]'))", "[[],{}]"),
        ("return cjson.encode(setmetatable({}, {__is_cjson_array = true}))", "[]"),
    ]);
    check(&[
        (
            "cjson.encode_max_depth(1) cjson.encode{{}}",
            "user_script:1: Cannot serialise, excessive nesting (2)",
        ),
        (
            "cjson.decode_max_depth(1) cjson.decode('[ [1]]')",
            "too many nested data structures (2) at character 3",
        ),
        ("cjson.decode_invalid_numbers(false) cjson.decode('[01]')", "found invalid number at character 2"),
        ("cjson.decode_invalid_numbers(false) cjson.decode('nan')", "found invalid token at character 1"),
        ("cjson.encode{[11] = 1}", "Cannot serialise table: excessively sparse array"),
        ("cjson.encode(1/0)", "Cannot serialise number: must not be NaN or Inf"),
    ]);
}

#[test]
fn json_errors_name_the_cause() {
    check(&[
        (
            "cjson.encode_number_precision(15)",
            "bad argument #1 to 'encode_number_precision' (expected integer between 1 and 14)",
        ),
        (
            "cjson.encode_sparse_array(true, {})",
            "bad argument #2 to 'encode_sparse_array' (number expected, got table)",
        ),
        ("cjson.encode_keep_buffer('x')", "bad argument #1 to 'encode_keep_buffer' (invalid option 'x')"),
        ("cjson.decode_max_depth(1, 2)", "bad argument #2 to 'decode_max_depth' (found too many arguments)"),
        ("cjson.encode()", "bad argument #1 to 'encode' (expected 1 argument)"),
        ("cjson.decode(false)", "bad argument #1 to 'decode' (string expected, got boolean)"),
        ("cjson.decode('[1,]')", "Expected value but found T_ARR_END at character 4"),
        ("cjson.decode('{1:2}')", "Expected object key string but found T_NUMBER at character 2"),
        ("cjson.decode('1 null')", "Expected the end but found T_NULL at character 3"),
        (
            r#"cjson.decode([["a\ud83d"]])"#,
            "Expected value but found invalid unicode escape code at character 3",
        ),
        (r#"cjson.decode('"abc')"#, "Expected value but found unexpected end of string at character 5"),
    ]);
}

#[test]
fn no_depth_setting_lets_json_exhaust_a_stack() {
    let unlimited = "cjson.encode_max_depth(2^31 - 1) cjson.decode_max_depth(2^31 - 1)";
    check(&[
        (&format!("{unlimited} local t = {{}} t.t = t cjson.encode(t)"), "excessive nesting (2001)"),
        (&format!(r#"{unlimited} cjson.decode(('{{"a":'):rep(9999))"#), "nested data structures (2001)"),
    ]);
}

#[test]
fn each_json_instance_has_its_own_settings() {
    assert_returns(&[(
        "cjson.encode_number_precision(2)
         local first = cjson.new()
         first.encode_number_precision(4)
         return table.concat({cjson.encode(math.pi), first.encode(math.pi), first.new().encode(math.pi)}, ' ')",
        "3.1 3.142 3.1415926535898",
    )]);
}

#[test]
fn json_settings_follow_their_owner_and_not_the_machine() {
    let mut first = Machine::new().unwrap();
    let mut second = Machine::new().unwrap();
    let own = SharedJsonSettings::default();
    run_with(&mut first, "cjson.encode_number_precision(2) error('failed')", &own);
    assert_eq!(run_with(&mut second, "return cjson.encode(math.pi)", &own), "3.1");
    assert_eq!(run(&mut first, "return cjson.encode(math.pi)"), "3.1415926535898");
}

#[test]
fn libraries_can_be_listed() {
    let mut machine = Machine::new().unwrap();
    for (library, member) in [
        ("cjson", "new"),
        ("redis", "call"),
        ("string", "rep"),
        ("table", "concat"),
        ("math", "floor"),
        ("bit", "bxor"),
        ("struct", "pack"),
        ("cmsgpack", "unpack"),
        ("coroutine", "wrap"),
        ("os", "clock"),
        ("_G", "KEYS"),
    ] {
        let text = format!(
            "local found = {{}}
             local function visit(name, value)
                 assert(rawget({library}, name) == value and {library}[name] == value)
                 if name == '{member}' then found[#found + 1] = name end
             end
             for name, value in pairs({library}) do visit(name, value) end
             for name, value in next, {library} do visit(name, value) end
             table.foreach({library}, visit)
             return table.concat(found)"
        );
        assert_eq!(run(&mut machine, &text), member.repeat(3), "{library}");
    }
    assert_returns(&[("return tostring(rawget(_G, 'missing'))", "nil")]);
    check(&[("pairs(nil)", "user_script:1: bad argument #1 to 'pairs' (table expected, got nil)")]);
}

#[test]
fn no_table_that_a_script_can_reach_from_the_globals_is_writable() {
    assert_returns(&[(
        "cjson.decode_array_with_array_mt(true)
         local seen, count = {[KEYS] = true, [ARGV] = true}, 0
         local function visit(target)
             if type(target) ~= 'table' or seen[target] then return end
             seen[target], count = true, count + 1
             local key = next(target) or 'new'
             assert(not pcall(function() target[key] = 1 end) and not pcall(function() target.other = 1 end))
             assert(not pcall(rawset, target, key, 1) and not pcall(table.insert, target, 1))
             assert(not pcall(setmetatable, target, {}))
             visit(getmetatable(target))
             visit((select(2, pairs(target))))
             for _, value in pairs(target) do visit(value) end
         end
         visit(_G)
         visit(getmetatable(''))
         visit(getmetatable(cjson.decode('[]')))
         return tostring(count > 12)",
        "true",
    )]);
}

#[test]
fn load_compiles_pieces_of_text_within_the_sandbox() {
    let load = |pieces: &str| {
        format!("local pieces = {{{pieces}}} return load(function() return table.remove(pieces, 1) end)")
    };
    check(&[
        (&(load("'return ', '6 * 7'") + "()"), "Integer(42)"),
        (&(load("'x = 1'") + "()"), "readonly table"),
        (&load("string.dump(function() end)"), "Null"),
    ]);
}
