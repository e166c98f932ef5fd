//! Defaults, redis.conf, flags, and the directives that concern the process.

use super::instance::{Instance, eventually, failure};
use crate::process::{LIMIT, Server, config_file, predis, send_and_quit};
use std::{
    fs::{self, File},
    os::unix::{
        fs::{PermissionsExt, symlink},
        net::{UnixDatagram, UnixStream},
    },
    process::Command,
};

#[test]
fn by_default_it_is_one_redis() {
    let mut redis = Instance::new();
    fs::write(redis.path("thesis.tex"), "x").unwrap();
    redis.start(&[]);
    assert_eq!(redis.send(&["MSET a 1 b 2", "RENAME a c", "MGET b c"]), "+OK +OK 2 1");
    assert!(redis.send(&["INFO server"]).contains("redis_mode:standalone"));
    for (name, value) in [
        ("maxmemory-policy", "noeviction"),
        ("save", "3600 1 300 100 60 10000"),
        ("protected-mode", "yes"),
        ("dir", redis.dir.path().to_str().unwrap()),
    ] {
        assert_eq!(redis.send(&[&format!("CONFIG GET {name}")]), format!("{name} {value}"));
    }
    assert_eq!(redis.ctl(&["cluster", "status"])["nodes"].as_array().unwrap().len(), 1);
    assert!(predis(&["health", "--data-dir"]).arg(redis.dir.path()).output().unwrap().status.success());

    let (status, error) = failure(Instance::new().with_flags(predis(&["standalone", "--dbfilename", "a/b"])));
    assert!(status == 2 && error.contains("--dbfilename"), "{error}");
    let (status, error) = failure(redis.command_line(&[]));
    assert!(status == 1 && error.contains("its own --dir"), "{error}");

    // A restart keeps the keys and the internal ports.
    let addresses = fs::read(redis.path("dump.predis/addresses.json")).unwrap();
    redis.send(&["SHUTDOWN"]);
    assert_eq!(redis.wait(), 0);
    redis.start(&[]);
    assert_eq!(redis.send(&["GET c"]), "1");
    assert_eq!(fs::read(redis.path("dump.predis/addresses.json")).unwrap(), addresses);
}

#[test]
fn a_changed_file_takes_effect_at_the_next_start() {
    let mut redis = Instance::new();
    let file = redis.path("redis.conf");
    let parameters = ["maxmemory-policy", "maxmemory", "save", "notify-keyspace-events"];
    let mut restart = |text: &str, password: Option<&str>| {
        fs::write(&file, text).unwrap();
        redis.start(&[file.to_str().unwrap()]);
        assert_eq!(redis.send(&["PING"]).starts_with("-NOAUTH"), password.is_some());
        let auth = password.map_or("SELECT 0".to_owned(), |password| format!("AUTH \"{password}\""));
        let values = parameters.map(|name| {
            let reply = redis.send(&[&auth, &format!("CONFIG GET {name}")]);
            reply.strip_prefix(&format!("+OK {name} ")).unwrap_or_else(|| panic!("{reply}")).to_owned()
        });
        let log = redis.log();
        assert!(password.is_none_or(|password| !log.contains(password)), "{log}");
        redis.stop();
        (values, log)
    };
    let text = "requirepass \"first one\"\r\nmaxmemory 64MB\r\nmaxmemory-policy allkeys-lru\r\nsave 900 1\r\nsave 60 5\r\n\
                notify-keyspace-events Kg\r\nhz 20\r\nactivedefrag yes\r\nappendonly no\r\n";
    let (values, log) = restart(text, Some("first one"));
    assert_eq!(values, ["allkeys-lru", "67108864", "900 1 60 5", "gK"]);
    assert!(log.contains("do not apply to Predis: activedefrag, hz\n"), "{log}");

    let text = "requirepass s3cond\nmaxmemory 100m\nmaxmemory-policy allkeys-lfu\nsave \"\"";
    assert_eq!(restart(text, Some("s3cond")).0, ["allkeys-lfu", "100000000", "", ""]);
    let (values, _) = restart("", None);
    assert_eq!([&values[0], &values[2]], ["noeviction", "3600 1 300 100 60 10000"]);
}

#[test]
fn it_answers_to_the_name_redis_server() {
    let mut redis = Instance::new();
    let program = redis.path("redis-server");
    symlink(env!("CARGO_BIN_EXE_predis"), &program).unwrap();
    let version = Command::new(&program).arg("-v").output().unwrap().stdout;
    assert_eq!(predis(&["redis-server", "--version"]).output().unwrap().stdout, version);
    let help = Command::new(&program).arg("--help").output().unwrap();
    assert!(help.status.success() && String::from_utf8_lossy(&help.stdout).contains("--requirepass"));

    fs::write(redis.path("stdin"), "timeout 7\ntcp-keepalive 8").unwrap();
    let mut command = Command::new(&program);
    command.args(["-", "--timeout", "9"]).stdin(File::open(redis.path("stdin")).unwrap());
    redis.spawn(redis.with_flags(command));
    redis.wait_until_ready();
    assert_eq!(redis.send(&["CONFIG GET timeout", "CONFIG GET tcp-keepalive"]), "timeout 9 tcp-keepalive 8");
    let version = String::from_utf8(version).unwrap();
    let number = version.strip_prefix("Redis server v=").unwrap().split(' ').next().unwrap();
    assert!(redis.send(&["INFO server"]).contains(&format!("redis_version:{number} ")));
}

#[test]
fn the_command_of_a_compose_file_needs_no_subcommand() {
    let mut redis = Instance::new();
    let mut command = redis.with_flags(predis(&["--save", "60", "1", "--loglevel", "notice"]));
    command.env("PREDIS_PROTECTED_MODE", "no").env("PREDIS_DATA_DIR", redis.path("unused"));
    redis.spawn(command);
    redis.wait_until_ready();
    assert_eq!(redis.send(&["CONFIG GET protected-mode"]), "protected-mode no");
    assert!(redis.log().contains("there is no password") && !redis.path("unused").exists());
}

#[test]
fn a_rejected_directive_stops_the_start_before_anything_is_written() {
    let redis = Instance::new();
    let file = redis.path("redis.conf");
    fs::write(&file, "# sharded\ncluster-enabled yes\n").unwrap();
    let (status, error) = failure(redis.command_line(&[file.to_str().unwrap(), "--loadmodule", "/a.so"]));
    assert_eq!(status, 2);
    assert!(error.contains("redis.conf, line 2: cluster-enabled: ") && error.contains("Lua"), "{error}");
    assert_eq!(redis.dir.path().read_dir().unwrap().count(), 1);
}

#[test]
fn dir_is_created_only_if_its_parent_exists() {
    let mut redis = Instance::new();
    let with_dir = |redis: &Instance, dir: &str| {
        let mut command = redis.command_line(&[]);
        command.arg("--dir").arg(redis.path(dir));
        command
    };
    let (status, error) = failure(with_dir(&redis, "volume/data"));
    assert!(status == 1 && error.contains("volume/data") && !redis.path("volume").exists(), "{error}");
    redis.spawn(with_dir(&redis, "data"));
    redis.wait_until_ready();
    assert!(redis.path("data/dump.predis").is_dir());
}

#[test]
fn a_unix_socket_alone_is_enough_and_systemd_is_notified() {
    let mut redis = Instance::new();
    let systemd = UnixDatagram::bind(redis.path("notify")).unwrap();
    systemd.set_read_timeout(Some(LIMIT)).unwrap();
    let mut command =
        redis.command_line(&["--supervised", "systemd", "--daemonize", "yes", "--requirepass", "x"]);
    command.args(["--port", "0", "--unixsocket", "redis.sock", "--unixsocketperm", "770"]);
    command.env("NOTIFY_SOCKET", redis.path("notify"));
    redis.spawn(command);
    let mut message = [0; 7];
    systemd.recv(&mut message).unwrap();
    assert_eq!(&message, b"READY=1");

    assert_eq!(redis.path("redis.sock").metadata().unwrap().permissions().mode() & 0o777, 0o770);
    let socket = UnixStream::connect(redis.path("redis.sock")).unwrap();
    let replies = send_and_quit(socket, "DEL a\r\nAUTH x\r\nMSET a 1 b 2");
    assert!(replies.starts_with("-NOAUTH") && replies.ends_with(&"+OK\r\n".repeat(3)), "{replies}");
    redis.stop();
}

/// Kills the process in a pid file, if the file still exists when a test ends.
struct Daemon(std::path::PathBuf);

impl Drop for Daemon {
    fn drop(&mut self) {
        if let Ok(pid) = fs::read_to_string(&self.0) {
            let _ = Command::new("kill").args(["-KILL", pid.trim()]).status();
        }
    }
}

#[test]
fn a_daemon_serves_when_its_command_returns() {
    let redis = Instance::new();
    let daemon = Daemon(redis.path("redis.pid"));
    let args = ["--daemonize", "yes", "--pidfile", "redis.pid", "--logfile", "redis.log"];
    let output = redis.command_line(&args).output().unwrap();
    assert!(output.status.success() && output.stdout.is_empty() && output.stderr.is_empty(), "{output:?}");
    assert_eq!(redis.send(&["SET a 1"]), "+OK");
    let pid = fs::read_to_string(&daemon.0).unwrap();
    assert!(redis.send(&["INFO server"]).contains(&format!("process_id:{} ", pid.trim())));

    // A second start fails in the foreground, and leaves the pid file alone.
    let (status, error) = failure(redis.command_line(&args));
    assert!(status == 1 && error.contains("in use"), "{error}");
    assert_eq!(fs::read_to_string(&daemon.0).unwrap(), pid);

    fs::rename(redis.path("redis.log"), redis.path("redis.log.1")).unwrap();
    redis.send(&["SHUTDOWN"]);
    eventually("the removal of the pid file", || !daemon.0.exists());
    assert!(fs::read_to_string(redis.path("redis.log")).unwrap().contains("stopped"));
}

#[test]
fn loglevel_can_be_changed_at_run_time() {
    let mut redis = Instance::new();
    redis.spawn(redis.command_line(&["--loglevel", "warning"]));
    eventually("the port", || std::net::TcpStream::connect(redis.addr()).is_ok());
    eventually("a write", || redis.send(&["SET a 1"]) == "+OK");
    assert!(!redis.log().contains("INFO"), "{}", redis.log());
    assert_eq!(redis.send(&["CONFIG SET loglevel notice"]), "+OK");
    redis.stop();
    assert!(redis.log().contains("stopped"), "{}", redis.log());
}

#[test]
fn a_server_can_bootstrap_a_colocated_default_tenant() {
    let directory = tempfile::tempdir().unwrap();
    let file = config_file(directory.path());
    for (placement, reply) in [("colocated", "*2\r\n"), ("spread", "-CROSSSLOT")] {
        let server = Server::start(
            &file,
            &directory.path().join(placement),
            &["--bootstrap", "--placement", placement],
        );
        eventually(reply, || server.command("MGET a b").starts_with(reply));
    }
}
