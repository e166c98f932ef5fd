//! A data directory that was copied, beside the one it was copied from; and one whose node comes back elsewhere.

use crate::process::{LIMIT, Server, config_file, predis};
use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

/// Where nodes of one test keep what they have.
struct Place(tempfile::TempDir);

impl Place {
    fn new() -> Place {
        let place = Place(tempfile::tempdir().unwrap());
        config_file(place.0.path());
        place
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// A server on ports of its own, other ones each time.
    fn start(&self, data: &str, more: &[&str]) -> Server {
        let name = ["--name", data.trim_end_matches(|c: char| c.is_ascii_digit())];
        Server::start(&self.path("predis.toml"), &self.path(data), &[&name[..], more].concat())
    }

    fn copy(&self, from: &str, to: &str) {
        let copied = Command::new("cp").arg("-r").args([self.path(from), self.path(to)]).status().unwrap();
        assert!(copied.success());
    }
}

/// A server whose end is awaited.
fn command(data: &Path) -> Command {
    let any = "127.0.0.1:0";
    let mut command = predis(&["server", "--listen", any, "--grpc", any, "--metrics", any, "--data-dir"]);
    command.arg(data).stderr(Stdio::piped());
    command
}

/// Starts a server on a copy of a directory: it is to say that its node runs already, and where.
fn refused(copy: &Path, node: u64, original: &Server) {
    let ended = command(copy).output().unwrap();
    let said = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(2), "{said}");
    let words = format!("is already running at {}", original.grpc);
    assert!(said.contains(&format!("node {node} of cluster")) && said.contains(&words), "{said}");
}

#[test]
fn a_copy_is_refused_while_the_original_runs_wherever_that_is() {
    let place = Place::new();
    let mut one = place.start("one", &["--bootstrap"]);
    let mut two = place.start("two", &["--join", &one.grpc]);
    // Each comes back with other addresses, which the copy of its directory does not have; the other node has them.
    assert_eq!(two.stop(), 0);
    place.copy("two", "two1");
    let two = place.start("two", &[]);
    refused(&place.path("two1"), 2, &two);
    assert_eq!(one.stop(), 0);
    place.copy("one", "one1");
    let one = place.start("one", &[]);
    refused(&place.path("one1"), 1, &one);
    assert!(one.command("PING").starts_with("+PONG") && two.command("PING").starts_with("+PONG"));
}

#[test]
fn a_node_that_is_reached_by_another_name_is_no_copy_of_itself() {
    let place = Place::new();
    let mut one = place.start("one", &["--bootstrap"]);
    assert_eq!(one.stop(), 0);
    let port = one.grpc.rsplit_once(':').unwrap().1;
    let again = place.start("one", &["--grpc", &one.grpc, "--advertise", "localhost"]);
    assert_eq!(again.grpc, format!("localhost:{port}"));
}

#[test]
fn of_two_copies_that_start_together_one_goes_on() {
    let place = Place::new();
    let one = place.start("one", &["--bootstrap"]);
    let mut two = place.start("two", &["--join", &one.grpc]);
    assert_eq!(two.stop(), 0);
    place.copy("two", "two1");
    let mut both = ["two", "two1"].map(|data| command(&place.path(data)).spawn().unwrap());
    let until = Instant::now() + LIMIT;
    let ended = loop {
        let ended: Vec<usize> = (0..2).filter(|at| both[*at].try_wait().unwrap().is_some()).collect();
        if !ended.is_empty() {
            break ended;
        }
        assert!(Instant::now() < until, "both go on");
        // A process that ends tells nobody but its parent, when that asks.
        thread::sleep(Duration::from_millis(20));
    };
    thread::sleep(Duration::from_secs(2));
    let goes_on = both.iter_mut().filter_map(|child| child.try_wait().unwrap().is_none().then_some(child));
    let goes_on: Vec<_> = goes_on.collect();
    assert_eq!((ended.len(), goes_on.len()), (1, 1));
    for child in goes_on {
        child.kill().unwrap();
    }
    let [first, second] = both;
    let said = [first, second].map(|child| child.wait_with_output().unwrap().stderr);
    let said = String::from_utf8_lossy(&said[ended[0]]).into_owned();
    assert!(
        said.contains("another process has started as node 2") || said.contains("is already running"),
        "{said}"
    );
}
