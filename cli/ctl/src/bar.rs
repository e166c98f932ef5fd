//! Progress display on standard error for long-running commands.

use indicatif::{ProgressBar, ProgressStyle};
use predis_cli_common::output;
use std::{
    borrow::Cow,
    io::{IsTerminal, stderr},
    time::{Duration, Instant},
};

/// The minimum interval between progress lines when standard error is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(1);

/// Creates a progress bar, which is hidden when standard error is not a terminal.
pub(crate) fn bar(length: u64, template: &str, prefix: impl Into<Cow<'static, str>>) -> ProgressBar {
    let bar = ProgressBar::new(length);
    let style = ProgressStyle::with_template(template);
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar.set_prefix(prefix);
    bar
}

/// A progress bar that falls back to occasional lines when standard error is not a terminal.
pub(crate) struct Steps {
    bar: ProgressBar,
    lines: bool,
    /// The last line that was written, and when.
    said: Option<(String, Instant)>,
}

impl Steps {
    /// Creates the display. `quiet` turns off the fallback lines.
    pub(crate) fn new(length: u64, template: &str, quiet: bool) -> Steps {
        Steps { bar: bar(length, template, ""), lines: !quiet && !stderr().is_terminal(), said: None }
    }

    /// Updates the position and the message.
    pub(crate) fn show(&mut self, position: u64, words: String) {
        let is_news = |(said, at): &(String, Instant)| *said != words && at.elapsed() >= LINE_EVERY;
        if self.lines && self.said.as_ref().is_none_or(is_news) {
            output::say(&words);
            self.said = Some((words.clone(), Instant::now()));
        }
        self.bar.set_position(position);
        self.bar.set_message(words);
    }

    /// Removes the bar from the terminal.
    pub(crate) fn end(&self) {
        self.bar.finish_and_clear();
    }
}
