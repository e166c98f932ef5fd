//! `predis up` with an emulated GPU and a Unix socket.

use crate::process::{self, Running};
use std::{
    io::{BufRead, BufReader},
    os::unix::net::UnixStream,
    path::Path,
    process::{Command, Stdio},
};

/// Returns the command for three nodes on an emulated GPU. Tests that run at the same time need different offsets.
fn up(port_offset: u16, emulator: &str, flags: &[&str]) -> Command {
    // These ports are below those of the other tests.
    let base_port = 5000 + (std::process::id() % 4) as u16 * 400 + port_offset;
    let mut command = process::predis(&["up", "--base-port", &base_port.to_string()]);
    command.args(flags).env("PREDIS_LOG", "error,openraft=off");
    command.env("LD_LIBRARY_PATH", predis_emulator::FOLDER).env("CUDA_EMULATOR", emulator);
    command
}

/// Starts a cluster with a socket at `socket`, and waits until it has printed that path.
fn start(mut command: Command, socket: &Path) -> Running {
    // A killed process leaves its temporary directory behind, so that goes into the test's own.
    command.arg("--unixsocket").arg(socket).env("TMPDIR", socket.parent().unwrap());
    let mut running = Running(command.stdout(Stdio::piped()).spawn().unwrap());
    let lines = BufReader::new(running.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let welcome: Vec<String> = lines.take_while(|line| !line.contains("Ctrl-C")).collect();
    assert!(welcome.iter().any(|line| line.contains(socket.to_str().unwrap())), "{welcome:?}");
    running
}

fn send(socket: &Path, commands: &str) -> String {
    let stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(process::LIMIT)).unwrap();
    process::send_and_quit(stream, commands)
}

#[test]
fn three_nodes_share_a_gpu_and_the_socket_serves_all_their_keys() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("predis.sock");
    let _running = start(up(0, "memory=1073741824", &["--device", "cuda:0"]), &socket);
    let value = "v".repeat(100);
    let replies = send(&socket, &format!("MSET a {value} b {value} c {value}\r\nMGET a b c"));
    assert_eq!(replies.matches(&value).count(), 3, "{replies}");
    let info = send(&socket, "INFO device");
    assert!(info.contains("device_batches:"), "{info}");
}

#[test]
fn device_auto_falls_back_to_host_memory() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("predis.sock");
    let _running = start(up(10, "devices=0", &["--device", "auto"]), &socket);
    let info = send(&socket, "INFO device");
    assert!(info.contains("device:host"), "{info}");
}

#[test]
fn nodes_that_do_not_fit_on_the_gpu_together_are_a_usage_error() {
    let flags = ["--device", "cuda:0", "--device-memory", "512mb"];
    let output = up(20, "memory=1073741824", &flags).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("lower --device-memory or --nodes"), "{stderr}");
}
