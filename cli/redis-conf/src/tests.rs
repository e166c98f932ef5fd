//! Configurations as people write them, and the errors for those that are wrong.

use crate::{Arguments, RedisConf};
use proptest::prelude::*;
use std::{ffi::OsString, fs, path::Path};

/// Reads these arguments and this standard input. Errors are joined by line feeds.
fn read(args: &[&str], stdin: impl AsRef<[u8]>) -> Result<RedisConf, String> {
    let args: Vec<OsString> = args.iter().map(OsString::from).collect();
    let arguments = Arguments::parse(&args, &[]).map_err(|error| error.to_string())?;
    RedisConf::read(&arguments, stdin.as_ref())
        .map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
}

fn value(conf: &RedisConf, name: &str) -> String {
    conf.parameter(name).unwrap().value.escape_ascii().to_string()
}

fn error(text: &str) -> String {
    read(&[], text).err().unwrap()
}

#[test]
fn encodings_and_line_ends_give_the_same_values() {
    let plain = "# caf\u{e9} isn't quoted\n  PORT\t7000  \n\nrequirepass \"a b#\"\n";
    let utf16 =
        |bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{plain}").encode_utf16().flat_map(bytes).collect();
    let variants: [Vec<u8>; 8] = [
        plain.into(),
        plain.trim_end().into(),
        plain.replace('\n', "\r\n").into(),
        plain.replace('\n', "\r").into(),
        format!("\u{feff}{plain}").into(),
        plain.chars().map(|latin1| latin1 as u8).collect(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ];
    for text in variants {
        let conf = read(&[], &text).unwrap();
        assert_eq!([value(&conf, "port"), value(&conf, "requirepass")], ["7000", "a b#"], "{text:?}");
    }
}

#[test]
fn quotes_and_escapes_follow_redis() {
    for (written, expected) in [
        (r#""a\x41\n\xff""#, r"aA\n\xff"),
        (r"'it\'s \n'", r"it\'s \\n"),
        ("#hash", "#hash"),
        (r#""""#, ""),
        (&"x".repeat(5000), &"x".repeat(5000)),
    ] {
        assert_eq!(value(&read(&[], format!("requirepass {written}")).unwrap(), "requirepass"), expected);
    }
}

#[test]
fn flags_are_parsed_as_by_redis_server() {
    for (args, name, expected) in [
        (&["--save", "60", "1", "--port", "1"][..], "save", "60 1"),
        (&["--save", "60 1"], "save", "60 1"),
        (&["--save 60 1"], "save", "60 1"),
        (&["--save", "60", "1", "--save", "10", "5"], "save", "60 1 10 5"),
        (&["--save", "60", "1", "--save", ""], "save", ""),
        (&["--save", "--port", "1"], "save", ""),
        (&["--save"], "save", ""),
        (&["--bind", "*", "-::*"], "bind", "* -::*"),
        (&["--requirepass", "--dashes"], "requirepass", "--dashes"),
        (&["--requirepass", "two words"], "requirepass", "two words"),
        (&["--requirepass=a=b"], "requirepass", "a=b"),
        (&["--PORT", "1", "--port", "2"], "port", "2"),
    ] {
        assert_eq!(value(&read(args, "").unwrap(), name), expected, "{args:?}");
    }
    let stray = read(&["-p", "1"], "").err().unwrap();
    assert!(stray.starts_with("command line: expected a flag"), "{stray}");
    assert_eq!(read(&["--port"], "").err().unwrap(), "command line: --port: takes one argument, got 0");
}

#[test]
fn flags_override_standard_input_which_overrides_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("redis.conf");
    fs::write(&file, "port 1\nmaxmemory 1\nrequirepass a\nsave 900 1\ncluster-enabled yes").unwrap();
    let args = [file.to_str().unwrap(), "--port", "3", "--save", "60", "5", "--cluster-enabled", "no", "-"];
    assert!(Arguments::parse(&args.map(OsString::from), &[]).unwrap().reads_stdin);
    let conf = read(&args, "port 2\nmaxmemory 2").unwrap();
    let values = ["port", "maxmemory", "requirepass", "save"].map(|name| value(&conf, name));
    assert_eq!(values, ["3", "2", "a", "900 1 60 5"]);
}

#[test]
fn includes_are_read_in_place_and_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    fs::create_dir_all(root.join("conf.d/old.conf")).unwrap();
    for (name, text) in [
        ("conf.d/20-b.conf", "port 20"),
        ("conf.d/10-a.conf", "port 10\nmaxmemory 10\nrequirepass a"),
        ("conf.d/.30-hidden.conf", "port 30"),
        ("conf.d/40.conf.bak", "port 40"),
    ] {
        fs::write(root.join(name), text).unwrap();
    }
    let text = format!("maxmemory 1\ndir {root:?}\ninclude c*/*.conf\ninclude none/*\nrequirepass b");
    let conf = read(&[], text).unwrap();
    assert_eq!(["port", "maxmemory", "requirepass"].map(|name| value(&conf, name)), ["20", "10", "b"]);
}

#[test]
fn include_errors_name_the_including_line() {
    let directory = tempfile::tempdir().unwrap();
    let [first, second, missing] = ["a.conf", "b.conf", "c.conf"].map(|name| directory.path().join(name));
    fs::write(&first, format!("include {second:?}")).unwrap();
    fs::write(&second, format!("\ninclude {first:?}")).unwrap();
    assert_eq!(
        error(&format!("include {first:?}")),
        format!("{}, line 2: cannot read {}: it includes itself", second.display(), first.display())
    );
    let message = error(&format!("include {missing:?}"));
    assert!(
        message.starts_with("standard input, line 1: cannot read") && message.contains("c.conf"),
        "{message}"
    );

    // Including a file twice is no cycle.
    fs::write(&second, "port 1").unwrap();
    assert!(read(&[], format!("include {first:?}\ninclude {first:?}")).is_ok());
}

#[test]
fn process_directives_are_typed() {
    let text = "dir /var/lib\ndir redis\ndbfilename 6380.rdb\ndaemonize YES\nsupervised auto\npidfile a.pid\n\
                logfile \"\"\nunixsocket a.sock\nunixsocketperm 770\nlog-format json";
    let conf = read(&[], text).unwrap();
    assert_eq!([&conf.dir, &conf.dbfilename], ["/var/lib/redis", "6380.rdb"].map(Path::new));
    assert!(conf.daemonize && conf.notifies_systemd && conf.logs_json);
    assert_eq!(
        [conf.pidfile, conf.logfile, conf.unixsocket],
        [Some("a.pid".into()), None, Some("a.sock".into())]
    );
    assert_eq!(conf.unixsocketperm, Some(0o770));
}

#[test]
fn tuning_is_listed_without_secrets() {
    let text = "hz 20\nlazyfree-lazy-expire yes\noom-score-adj-values 0 200 800\nmasterauth hunter2\n\
                cluster-enabled no\nreplicaof no one\ntls-ciphers DEFAULT";
    let conf = read(&[], text).unwrap();
    let ignored: Vec<String> = conf.ignored.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(ignored, ["hz=20", "lazyfree-lazy-expire=yes", "oom-score-adj-values=0 200 800"]);
    assert_eq!(conf.warnings.len(), 1);
    assert!(conf.warnings[0].starts_with("standard input, line 7: tls-ciphers: has no effect"));
}

#[test]
fn unkept_promises_are_all_rejected_with_an_alternative() {
    let cases = [
        ("loadmodule /a.so", "Lua"),
        ("cluster-enabled yes", "predis server"),
        ("sentinel monitor mymaster 127.0.0.1 6379 2", "sentinel-port"),
        ("tls-ca-cert-dir /etc/ssl", "tls-ca-cert-file"),
    ];
    let message = error(&cases.map(|(line, _)| line).join("\n"));
    assert_eq!(message.lines().count(), cases.len(), "{message}");
    for (index, (line, (_, alternative))) in message.lines().zip(cases).enumerate() {
        assert!(line.starts_with(&format!("standard input, line {}: ", index + 1)), "{line}");
        assert!(line.contains(alternative), "{line}");
    }
}

#[test]
fn user_lines_are_read_after_the_directives_that_affect_them() {
    let conf = read(&[], "user ann on >hunter2 ~a:* +get\nuser default off\nacl-pubsub-default allchannels")
        .unwrap();
    let users = String::from_utf8(conf.users.unwrap().to_text()).unwrap();
    assert!(users.contains("~a:* &* -@all +get\nuser default off") && !users.contains("hunter2"), "{users}");
    assert!(conf.has_users_elsewhere);
}

#[test]
fn mistakes_are_explained_without_repeating_a_password() {
    for (text, expected) in [
        ("requirepas hunter2", "requirepas: unknown directive"),
        ("requirepass=hunter2", "requirepass: a space must separate"),
        ("requirepass = hunter2", "without ="),
        ("requirepass hunter2 # ours", "a comment needs a line of its own"),
        ("requirepass hunter2 hunter2", "in quotes"),
        ("requirepass \"hunter2", "unbalanced quotes"),
        ("save 60 1 # hourly", "a comment needs a line of its own"),
        ("save 60", "pairs"),
        ("user ann on hunter2", "user: "),
        ("rename-command NONSENSE hunter2", "rename-command: "),
        ("daemonize true", "must be one of yes, no"),
        ("dbfilename ../dump.rdb", "not a path"),
        ("unixsocketperm 999", "octal"),
        ("REDIS0012\0", "not a text file"),
    ] {
        let message = error(&format!("\r\n{text}"));
        assert!(message.starts_with("standard input, line 2: "), "{message}");
        assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    }
}

proptest! {
    #[test]
    fn any_password_survives_escaping(password in prop::collection::vec(any::<u8>(), 0..40)) {
        let escaped: String = password.iter().map(|byte| format!("\\x{byte:02x}")).collect();
        let conf = read(&[], format!("requirepass \"{escaped}\"")).unwrap();
        prop_assert_eq!(&conf.parameter("requirepass").unwrap().value, &password);
    }

    #[test]
    fn every_error_names_its_line(text in "((user|save|bind|dir|hz|default|on|[ -~]|\\PC)[ \r\n]?){0,12}") {
        if let Err(message) = read(&[], text) {
            prop_assert!(message.starts_with("standard input, line "), "{}", message);
        }
    }
}

#[test]
fn only_the_json_and_search_modules_can_be_loaded() {
    let json = "loadmodule /opt/bitnami/redis/lib/redis/modules/rejson.so\nloadmodule libjson.so option 1\n";
    assert!(read(&[], json).is_ok());
    assert!(read(&[], "loadmodule /usr/local/lib/redis/modules/redisearch.so WORKERS 4").is_ok());
    assert!(error(&format!("loadmodule /rejson.d/redisbloom.so\n{json}")).contains("other modules"));
}
