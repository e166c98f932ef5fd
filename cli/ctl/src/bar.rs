//! How far long work is, on standard error. Does not know the work.

use indicatif::{ProgressBar, ProgressStyle};
use predis_cli_common::output;
use std::{
    borrow::Cow,
    io::{IsTerminal, stderr},
    time::{Duration, Instant},
};

/// How often a line is written where there is no terminal, at most.
const LINE_EVERY: Duration = Duration::from_secs(1);

/// A bar; not shown where standard error is no terminal.
pub(super) fn bar(length: u64, template: &str, prefix: impl Into<Cow<'static, str>>) -> ProgressBar {
    let bar = ProgressBar::new(length);
    let style = ProgressStyle::with_template(template);
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar.set_prefix(prefix);
    bar
}

/// A bar, or a line now and then where standard error is no terminal.
pub(super) struct Steps {
    bar: ProgressBar,
    lines: bool,
    /// What was written last, and when.
    said: Option<(String, Instant)>,
}

impl Steps {
    /// `quiet`: without a terminal nothing is written.
    pub(super) fn new(length: u64, template: &str, quiet: bool) -> Steps {
        Steps { bar: bar(length, template, ""), lines: !quiet && !stderr().is_terminal(), said: None }
    }

    /// Says how far the work is, in numbers and words.
    pub(super) fn show(&mut self, position: u64, words: String) {
        let is_news = |(said, at): &(String, Instant)| *said != words && at.elapsed() >= LINE_EVERY;
        if self.lines && self.said.as_ref().is_none_or(is_news) {
            output::say(&words);
            self.said = Some((words.clone(), Instant::now()));
        }
        self.bar.set_position(position);
        self.bar.set_message(words);
    }

    /// Takes the bar away.
    pub(super) fn end(&self) {
        self.bar.finish_and_clear();
    }
}
