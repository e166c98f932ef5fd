//! Opens a URL in the desktop's browser.

use std::{
    env,
    io::{IsTerminal, stdout},
    os::unix::process::CommandExt,
    process::{Command, Stdio},
    thread,
};

/// Opens `url` if a person has started the demo on a desktop. A failure is ignored, because the URL is also printed.
pub(super) fn open(url: &str) {
    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    if !(stdout().is_terminal() && (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY"))) {
        return;
    }
    let mut command = Command::new("xdg-open");
    command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // In a process group of its own, the browser does not receive the Ctrl-C that stops the demo.
    if let Ok(mut child) = command.process_group(0).spawn() {
        thread::spawn(move || child.wait());
    }
}
