//! Sets every setting by flag, environment variable, file and default, and checks which source wins.

use super::super::{
    document::Document,
    fields::{Field, fields},
    flags::Flags,
    problem::Origin,
    resolved::{Sources, Variables},
    typed::typed,
};
use clap::{Args, Command, FromArgMatches};
use serde_json::Value;
use std::{ffi::OsString, os::unix::ffi::OsStringExt};

/// Three values for a field, for its flag, its variable and the file. A field that is not here fails the test.
fn samples(field: &Field) -> [&'static str; 3] {
    match field.key.as_str() {
        "name" | "founder" | "group" | "region" | "zone" => ["a", "b.c", "D_e-1"],
        "advertise_listen" | "advertise_grpc" | "advertise_metrics" | "listen" | "proxy_listen" | "grpc"
        | "metrics" => ["127.0.0.1:1", "localhost:2", "[::1]:3"],
        "advertise" => ["one.example.org", "192.0.2.1", "[2001:db8::1]"],
        "aclfile" | "unixsocket" | "data_dir" | "append_log_dir" | "tls.authority" | "tls.certificate"
        | "tls.key" => ["one", "./two", "/three"],
        "join" => ["a:1,b:2", "c:3", "[::1]:4,d:5"],
        "device" => ["auto", "cuda:1", "host"],
        "admin_sha256" => ["0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"; 3],
        "memory" | "host_memory" | "ring_memory" => ["1", "512mb", "8 GB"],
        "max_clients" => ["1", "1000000", "7"],
        "timeout" => ["0", "2147483647", "60"],
        "client_query_buffer_limit" | "device_memory" => ["1mb", "2097152", "8 GB"],
        "maxmemory_clients" => ["0", "10%", "8 GB"],
        "weight" => ["1", "10000", "50"],
        "copies" => ["1", "5", "3"],
        "round_trip_ms" | "drain_timeout" | "forget_stopped_after" => ["0", "500", "200"],
        "partitions" => ["1", "16384", "512"],
        "policy" => ["lru", "fifo", "lru"],
        "ack" => ["quorum", "async", "quorum"],
        "placement" => ["colocated", "spread", "colocated"],
        "require_auth" | "insecure" => ["true", "false", "true"],
        "log" => ["debug", "predis_node=trace,warn", "off"],
        "log_format" => ["json", "text", "json"],
        "tls.clients" => ["required", "optional", "required"],
        key => panic!("say what {key} may be"),
    }
}

/// A file that says this and nothing else.
fn file(field: &Field, value: &Value) -> String {
    match field.key.split_once('.') {
        None => format!("# a comment\n{} = {value}\n", field.key),
        Some((table, key)) => format!("[{table}]\n{key} = {value}\n"),
    }
}

fn typed_value(file: &Value, key: &str) -> Value {
    file[key.replace('.', "_")].clone()
}

#[test]
fn flags_win_over_variables_over_the_file_over_defaults() {
    for field in fields() {
        let [flag, variable, in_file] = samples(field);
        for chosen in 0..8 {
            let (by_flag, by_variable, by_file) = (chosen & 1 != 0, chosen & 2 != 0, chosen & 4 != 0);
            // Founding, so that a flag that needs it is taken.
            let mut sources = Sources { bootstrap: true, ..Sources::default() };
            let tls = ["tls.authority", "tls.certificate", "tls.key"];
            for other in tls.into_iter().filter(|key| field.key.starts_with("tls.") && *key != field.key) {
                sources.flags.0.insert(other, "other.pem".to_owned());
            }
            if field.key == "device_memory" {
                sources.flags.0.insert("device", "auto".to_owned());
            }
            let mut document = Document::default();
            let (mut expected, mut origin) = (field.default.clone(), Origin::Default);
            if by_file {
                let value = typed(field, in_file);
                document = Document::parse("predis.toml", &file(field, &value)).unwrap();
                (expected, origin) = (Some(value), Origin::File("predis.toml".to_owned(), 2));
            }
            if by_variable {
                sources.variables.0.insert(field.name.variable.clone(), variable.into());
                expected = Some(typed(field, variable));
                origin = Origin::Variable(field.name.variable.clone());
            }
            if by_flag {
                sources.flags.0.insert(&field.name.key, flag.to_owned());
                (expected, origin) = (Some(typed(field, flag)), Origin::Flag(&field.name.flag));
            }
            let resolved = sources.resolve_with(&document);
            if chosen == 0 && tls.contains(&field.key.as_str()) {
                // Nobody says anything about one of three that belong together.
                assert!(resolved.unwrap_err().to_string().contains(&field.name.key));
                continue;
            }
            let resolved = resolved.unwrap_or_else(|problems| panic!("{}: {problems}", field.key));
            let setting = resolved.setting(&field.key);
            assert_eq!(setting.origin, origin, "{} from {chosen:03b}", field.key);
            let name = field.key == "name" && chosen == 0;
            let expected = if name { Some("predis-6379".into()) } else { expected };
            assert_eq!(setting.value, expected, "{} from {chosen:03b}", field.key);
            let file = serde_json::to_value(&resolved.file).unwrap();
            assert_eq!(typed_value(&file, &field.key), expected.unwrap_or_default(), "{}", field.key);
        }
    }
}

fn parsed(args: &[&str]) -> Flags {
    let command = Flags::augment_args(Command::new("test").no_binary_name(true));
    Flags::from_arg_matches(&command.try_get_matches_from(args).unwrap()).unwrap()
}

#[test]
fn every_field_is_a_flag() {
    for field in fields() {
        let [value, ..] = samples(field);
        let given = parsed(&[&format!("--{}={value}", field.name.flag)]);
        assert_eq!(given.0.get(&*field.name.key).map(String::as_str), Some(value), "{}", field.key);
    }
    assert_eq!(parsed(&[]), Flags::default());
    let given = parsed(&["--insecure", "--join", "a:1", "--join", "b:2,c:3", "--tls-clients", "required"]);
    let given: Vec<(&str, &str)> = given.0.iter().map(|(key, text)| (*key, text.as_str())).collect();
    assert_eq!(given, [("insecure", "true"), ("join", "a:1,b:2,c:3"), ("tls.clients", "required")]);
}

#[test]
fn a_renamed_setting_is_accepted_under_both_names_in_every_source() {
    let renamed: Vec<&Field> = fields().iter().filter(|field| field.alias.is_some()).collect();
    let names = |field: &&'static Field| (field.key.as_str(), field.name.key.as_str());
    assert_eq!(
        renamed.iter().map(names).collect::<Vec<_>>(),
        [("founder", "bootstrap_node"), ("copies", "replication_factor"), ("tls.authority", "tls.ca")]
    );
    for field in renamed {
        let [text, ..] = samples(field);
        let value = typed(field, text);
        let others: &[&str] =
            if field.key == "tls.authority" { &["--tls-certificate=c", "--tls-key=k"] } else { &[] };
        for name in field.names() {
            let flag = format!("--{}={text}", name.flag);
            let variables = Variables([(name.variable.clone(), text.into())].into());
            assert!(variables.others().is_empty(), "{}", name.variable);
            for (flags, variables, file) in [
                (parsed(&[others, &[flag.as_str()]].concat()), Variables::default(), String::new()),
                (parsed(others), variables, String::new()),
                (parsed(others), Variables::default(), format!("{} = {value}", name.key)),
            ] {
                let document = Document::parse("predis.toml", &file).unwrap();
                let resolved =
                    Sources { flags, variables, ..Sources::default() }.resolve_with(&document).unwrap();
                let setting = resolved.setting(&field.key);
                assert_eq!((setting.name, setting.value.as_ref()), (name.key.as_str(), Some(&value)));
            }
        }
    }
}

#[test]
fn two_names_of_one_setting_do_not_both_apply() {
    let twice = super::refused("copies = 3\nreplication-factor = 4");
    assert_eq!(twice, "replication_factor: is already set on line 1, got 4 (predis.toml, line 2)");

    let command = Flags::augment_args(Command::new("test").no_binary_name(true));
    assert!(command.try_get_matches_from(["--copies=3", "--replication-factor=4"]).is_err());

    // Among variables the preferred name wins, and a flag wins under either name.
    let both = [("PREDIS_COPIES", "3"), ("PREDIS_REPLICATION_FACTOR", "4")];
    let variables = Variables(both.map(|(name, value)| (name.to_owned(), value.into())).into());
    let copies = |flags: &[&str]| {
        let sources = Sources { flags: parsed(flags), variables: variables.clone(), ..Sources::default() };
        sources.resolve_with(&Document::default()).unwrap().file.copies
    };
    assert_eq!((copies(&[]), copies(&["--copies=5"])), (4, 5));
}

#[test]
fn json_names_a_renamed_setting_by_its_stable_identifier() {
    let problems = super::resolve("replication_factor = 9").unwrap_err();
    assert_eq!(problems.0[0].json()["setting"], "copies");
    assert!(problems.to_string().starts_with("replication_factor: must be from 1 to 5"), "{problems}");
}

#[test]
fn variables_are_text_and_switches_understand_words() {
    let resolve = |name: &str, value: OsString| {
        let variables = Variables([(name.to_owned(), value)].into());
        Sources { variables, ..Sources::default() }.resolve_with(&Document::default())
    };
    for (text, expected) in
        [("1", true), ("Yes", true), ("on", true), ("0", false), ("OFF", false), ("n", false)]
    {
        assert_eq!(resolve("PREDIS_INSECURE", text.into()).unwrap().file.insecure, expected, "{text}");
    }
    for (name, text, parts) in [
        (
            "PREDIS_INSECURE",
            "perhaps",
            ["insecure: must be true or false", "\"perhaps\"", "(PREDIS_INSECURE)"],
        ),
        ("PREDIS_WEIGHT", "heavy", ["weight: must be from 1 to 10000", "\"heavy\"", "(PREDIS_WEIGHT)"]),
        ("PREDIS_TLS_CLIENTS", "some", ["tls.clients: must be one of", "optional, required", "\"some\""]),
    ] {
        let refused = resolve(name, text.into()).unwrap_err().to_string();
        parts.iter().for_each(|part| assert!(refused.contains(part), "{refused}"));
    }
    let refused = resolve("PREDIS_ZONE", OsString::from_vec(vec![0xff])).unwrap_err().to_string();
    assert_eq!(refused, "zone: must be UTF-8 (PREDIS_ZONE)");
}

#[test]
fn people_write_one_value_in_many_ways() {
    for (usual, others) in [
        ("memory = '1073741824'", &["memory = 1073741824", "memory = 1_073_741_824"][..]),
        ("client_query_buffer_limit = '2097152'", &["client-query-buffer-limit = 2097152"]),
        ("max_clients = 100", &["max_clients = '100'", "max-clients = 100", "max-clients = \" 100\""]),
        ("insecure = true", &["insecure = 'true'", "insecure = 'YES'", "insecure = 'on'"]),
        ("require_auth = true", &["require-auth = 'y'", "require_auth = 'True'"]),
        ("zone = '4'", &["zone = 4"]),
        ("join = ['a:1', 'b:2']", &["join = 'a:1, b:2'"]),
        ("policy = 'lru'", &["policy = 'allkeys-lru'", "policy = 'LRU'", "policy = 'allkeys_lru'"]),
        ("policy = 'random'", &["policy = 'allkeys-random'"]),
        ("ack = 'quorum'", &["ack = 'Quorum'"]),
        ("log_format = 'json'", &["log-format = 'JSON'"]),
    ] {
        let file = |text: &str| {
            let document = Document::parse("predis.toml", text).unwrap();
            Sources::default()
                .resolve_with(&document)
                .unwrap_or_else(|problems| panic!("{text}: {problems}"))
                .file
        };
        let usual_file = file(usual);
        assert_ne!(usual_file, file(""), "{usual}");
        for other in others {
            assert_eq!(file(other), usual_file, "{other}");
            // As editors for Windows write it.
            assert_eq!(file(&format!("\u{feff}# a comment\r\n{other}\r\n")), usual_file, "{other}");
        }
    }
}

#[test]
fn redis_s_names_of_policies_are_known_to_flags_and_variables() {
    let resolve = |sources: Sources| sources.resolve_with(&Document::default()).unwrap().file.policy;
    let variables = Variables([("PREDIS_POLICY".to_owned(), "volatile_TTL".into())].into());
    assert_eq!(resolve(Sources { variables, ..Sources::default() }), "volatile-ttl");
    assert_eq!(resolve(Sources { flags: parsed(&["--policy", "allkeys-lru"]), ..Sources::default() }), "lru");
}

#[test]
fn a_variable_that_is_no_setting_is_told_of() {
    let names = ["PREDIS_CONFIG", "PREDIS_MEMORY", "PREDIS_MEMROY", "PREDIS_TLS_KEY"];
    let variables = Variables(names.map(|name| (name.to_owned(), "x".into())).into());
    assert_eq!(variables.others(), ["PREDIS_MEMROY"]);
}
