//! One `predis standalone` process with a directory and a port of its own.

use crate::process::{LIMIT, Running, command, predis};
use std::{
    fs::{self, File},
    iter,
    net::TcpListener,
    path::PathBuf,
    process::{Command, Stdio},
    sync::atomic::{AtomicU16, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};
use tempfile::TempDir;

const READY: &str = "Ready to accept connections";

/// Polls until `condition` holds.
pub fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + LIMIT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Runs a command that is expected to fail. Returns its exit status and standard error.
pub fn failure(mut command: Command) -> (i32, String) {
    let output = command.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
}

/// Returns a port that no other instance gets. It is below the ephemeral range, from which another test's socket could take it
/// while the instance is not running.
fn unused_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(12_000);
    let mut candidates = iter::repeat_with(|| NEXT.fetch_add(1, Relaxed));
    candidates.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).unwrap()
}

pub struct Instance {
    /// Declared first, so that the process is killed before its directory is deleted.
    process: Option<Running>,
    pub dir: TempDir,
    pub port: u16,
}

impl Instance {
    /// Creates an instance that is not running yet.
    pub fn new() -> Instance {
        Instance { process: None, dir: tempfile::tempdir().unwrap(), port: unused_port() }
    }

    pub fn started(args: &[&str]) -> Instance {
        let mut instance = Instance::new();
        instance.start(args);
        instance
    }

    pub fn addr(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Appends this instance's port and directory to a command line.
    pub fn with_flags(&self, mut command: Command) -> Command {
        command.args(["--bind", "127.0.0.1", "--port", &self.port.to_string(), "--dir"]).arg(self.dir.path());
        command
    }

    pub fn command_line(&self, args: &[&str]) -> Command {
        self.with_flags(predis(&[&["standalone"], args].concat()))
    }

    /// Starts the process and waits until it is ready.
    pub fn start(&mut self, args: &[&str]) {
        self.spawn(self.command_line(args));
        self.wait_until_ready();
    }

    pub fn spawn(&mut self, mut command: Command) {
        let log = File::create(self.path("output")).unwrap();
        command.stdout(Stdio::from(log.try_clone().unwrap())).stderr(log);
        self.process = Some(Running(command.spawn().unwrap()));
    }

    pub fn wait_until_ready(&mut self) {
        eventually(READY, || {
            let status = self.process.as_mut().unwrap().0.try_wait().unwrap();
            assert!(status.is_none(), "{}", self.log());
            self.log().contains(READY)
        });
    }

    /// Returns the output of the latest process.
    pub fn log(&self) -> String {
        fs::read_to_string(self.path("output")).unwrap()
    }

    /// Sends lines on a new connection. Returns the lines of the replies, without lengths, joined by spaces.
    pub fn send(&self, lines: &[&str]) -> String {
        let replies = command(&self.addr(), &lines.join("\r\n"));
        let replies = replies.strip_suffix("+OK\r\n").unwrap_or(&replies);
        let values = replies.lines().filter(|line| *line == "$-1" || !line.starts_with(['$', '*']));
        values.collect::<Vec<_>>().join(" ")
    }

    /// Runs `predis ctl --dir` and returns its JSON.
    pub fn ctl(&self, args: &[&str]) -> serde_json::Value {
        let output = predis(&["ctl", "--json", "--dir"]).arg(self.dir.path()).args(args).output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM and checks that the process ends successfully.
    pub fn stop(&mut self) {
        let pid = self.process.as_ref().unwrap().0.id().to_string();
        assert!(Command::new("kill").arg(pid).status().unwrap().success());
        assert_eq!(self.wait(), 0, "{}", self.log());
    }

    /// Waits until the process ends by itself, and returns its exit status.
    pub fn wait(&mut self) -> i32 {
        let mut process = self.process.take().unwrap();
        eventually("the end of the process", || process.0.try_wait().unwrap().is_some());
        process.0.wait().unwrap().code().unwrap()
    }
}
