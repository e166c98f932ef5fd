//! SIGHUP, as it comes when a terminal is closed, and a standard error that nobody reads any more.

use crate::process::{LIMIT, Running, command, predis};
use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

fn signal(Running(child): &Running, name: &str) {
    assert!(Command::new("kill").args([name, &child.id().to_string()]).status().unwrap().success());
}

/// Waits for a process's end; its exit status, unless a signal killed it.
fn ended(Running(child): &mut Running) -> Option<i32> {
    until("it goes on", || child.try_wait().unwrap()).code()
}

/// Asks again and again: nobody tells when it is so.
fn until<T>(otherwise: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let limit = Instant::now() + LIMIT;
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < limit, "{otherwise}");
        thread::sleep(Duration::from_millis(10));
    }
}

fn files(directory: &Path) -> usize {
    directory.read_dir().unwrap().count()
}

/// The command, which SIGHUP tells something even if whoever runs the tests is not to hear it.
fn hearing() -> Command {
    let mut command = Command::new("env");
    command.args(["--default-signal=HUP", env!("CARGO_BIN_EXE_predis")]).stdin(Stdio::null());
    command
}

/// A cluster of two, on ports below those that outgoing connections are given.
fn up(command: &mut Command, number: u16, temporary: &Path) -> Running {
    let base = 30_000 + (std::process::id() % 6) as u16 * 400 + number * 10;
    command.args(["up", "--nodes", "2", "--base-port", &base.to_string()]).env("TMPDIR", temporary);
    command.env("PREDIS_LOG", "warn");
    Running(command.stdout(Stdio::piped()).spawn().unwrap())
}

/// Waits until it says that it is up.
fn is_up(running: &mut Running) {
    let mut line = String::new();
    BufReader::new(running.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert!(line.contains("2 nodes is up"), "{line}");
}

#[test]
fn a_closed_terminal_ends_a_cluster_and_leaves_nothing_behind() {
    let temporary = tempfile::tempdir().unwrap();
    let mut running = up(&mut hearing(), 0, temporary.path());
    is_up(&mut running);
    assert_eq!(files(temporary.path()), 1);
    signal(&running, "-HUP");
    assert_eq!((ended(&mut running), files(temporary.path())), (Some(0), 0));

    // While it is coming up.
    let mut running = up(&mut hearing(), 0, temporary.path());
    until("it makes no directory", || (files(temporary.path()) > 0).then_some(()));
    signal(&running, "-HUP");
    assert_eq!((ended(&mut running), files(temporary.path())), (Some(0), 0));
}

#[test]
fn what_was_started_to_outlive_its_terminal_does() {
    let temporary = tempfile::tempdir().unwrap();
    let mut nohup = Command::new("sh");
    nohup.args(["-c", "trap '' HUP; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_predis")]).stdin(Stdio::null());
    let mut running = up(&mut nohup, 5, temporary.path());
    is_up(&mut running);
    signal(&running, "-HUP");
    thread::sleep(Duration::from_millis(500));
    assert!(running.0.try_wait().unwrap().is_none(), "it has ended");
    signal(&running, "-TERM");
    assert_eq!((ended(&mut running), files(temporary.path())), (Some(0), 0));
}

#[test]
fn a_demo_leaves_nothing_behind_either() {
    let temporary = tempfile::tempdir().unwrap();
    let mut demo = hearing();
    demo.args(["demo", "--json", "--seconds", "60"]).env("TMPDIR", temporary.path());
    demo.stdout(Stdio::null()).stderr(Stdio::null());
    let mut running = Running(demo.spawn().unwrap());
    until("it makes no directory", || (files(temporary.path()) > 0).then_some(()));
    signal(&running, "-HUP");
    assert_eq!((ended(&mut running), files(temporary.path())), (Some(1), 0));
}

#[test]
fn a_server_whose_log_nobody_reads_goes_on() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("predis.toml");
    fs::write(&file, "listen = '127.0.0.1:0'\ngrpc = '127.0.0.1:0'\nmetrics = '127.0.0.1:0'\n").unwrap();
    let data = directory.path().join("data");
    let mut server = predis(&["server", "--bootstrap", "--log-format", "json", "--config"]);
    server.arg(&file).arg("--data-dir").arg(&data).stderr(Stdio::piped());
    let mut running = Running(server.spawn().unwrap());
    let mut log = BufReader::new(running.0.stderr.take().unwrap()).lines();
    let listening = log.find(|line| line.as_ref().unwrap().contains("\"listening\"")).unwrap().unwrap();
    let listening: serde_json::Value = serde_json::from_str(&listening).unwrap();
    let addr = listening["fields"]["resp"].as_str().unwrap();
    log.find(|line| line.as_ref().unwrap().contains("\"serving\"")).unwrap().unwrap();
    drop(log);

    // It has something to say about each change.
    for seconds in ["7", "8"] {
        let text = fs::read_to_string(&file).unwrap().replace("timeout = 7\n", "");
        fs::write(&file, format!("{text}timeout = {seconds}\n")).unwrap();
        signal(&running, "-HUP");
        let is_so =
            || command(addr, "CONFIG GET timeout").contains(&format!("\r\n{seconds}\r\n")).then_some(());
        until("it reads nothing again", is_so);
    }
    signal(&running, "-TERM");
    assert_eq!(ended(&mut running), Some(0));
}
