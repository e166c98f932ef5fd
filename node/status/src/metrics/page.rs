//! Prometheus's text format, version 0.0.4.
//!
//! Each component keeps its own counters, and a scrape only reads and formats them, so there is no metrics registry. This module
//! does not depend on what is measured.

use super::catalog::Metric;
use std::fmt::{Display, Write};

/// The text of a `/metrics` response that is being built.
#[derive(Default)]
pub(super) struct Page(String);

/// The labels of one sample, as pairs of name and value.
pub(super) type Labels<'a> = &'a [(&'a str, &'a str)];

impl Page {
    /// Writes a counter or a gauge with its samples.
    pub(super) fn family<'a, V: Display>(
        &mut self,
        metric: &Metric,
        samples: &[(impl AsRef<[(&'a str, &'a str)]>, V)],
    ) {
        self.header(metric);
        for (labels, value) in samples {
            check_labels(metric, labels.as_ref());
            self.sample(metric.name, labels.as_ref(), value);
        }
    }

    /// Writes the HELP and TYPE lines of a family. A histogram's series follow with [`Page::series`].
    pub(super) fn header(&mut self, metric: &Metric) {
        let Metric { name, help, kind, .. } = metric;
        self.append(format_args!("# HELP {name} {help}\n# TYPE {name} {}\n", kind.name()));
    }

    /// Writes one series of a histogram. `buckets` yields each upper bound (`None` for `+Inf`) with its non-cumulative count.
    pub(super) fn series(
        &mut self,
        metric: &Metric,
        labels: Labels<'_>,
        buckets: impl Iterator<Item = (Option<f64>, u64)>,
        sum: f64,
    ) {
        check_labels(metric, labels);
        let name = metric.name;
        let mut total = 0;
        for (bound, count) in buckets {
            total += count;
            let bound = bound.map_or_else(|| "+Inf".to_owned(), |bound| bound.to_string());
            let labels: Vec<_> = labels.iter().copied().chain([("le", bound.as_str())]).collect();
            self.sample(&format!("{name}_bucket"), &labels, total);
        }
        self.sample(&format!("{name}_sum"), labels, sum);
        self.sample(&format!("{name}_count"), labels, total);
    }

    /// Returns the text of the page.
    pub(super) fn finish(self) -> String {
        self.0
    }

    fn sample(&mut self, name: &str, labels: Labels<'_>, value: impl Display) {
        self.append(format_args!("{name}"));
        for (index, (label, text)) in labels.iter().enumerate() {
            let separator = if index == 0 { '{' } else { ',' };
            let text = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            self.append(format_args!("{separator}{label}=\"{text}\""));
        }
        let close = if labels.is_empty() { "" } else { "}" };
        self.append(format_args!("{close} {value}\n"));
    }

    fn append(&mut self, text: std::fmt::Arguments<'_>) {
        self.0.write_fmt(text).expect("writing to a string cannot fail");
    }
}

/// Asserts in debug builds that a sample has the labels that the catalog, and so the reference page, lists.
fn check_labels(metric: &Metric, labels: Labels<'_>) {
    debug_assert!(
        labels.iter().map(|(name, _)| name).eq(metric.labels),
        "{} has other labels than the catalog lists: {labels:?}",
        metric.name
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::catalog::Kind;

    #[test]
    fn writes_the_text_format() {
        let mut page = Page::default();
        let counter = Metric { name: "a_total", kind: Kind::Counter, labels: &[], help: "Things." };
        let gauge = Metric { name: "b", kind: Kind::Gauge, labels: &["x", "y"], help: "Others." };
        let histogram = Metric { name: "c_seconds", kind: Kind::Histogram, labels: &["k"], help: "Times." };
        page.family(&counter, &[(&[][..], 3)]);
        page.family(&gauge, &[(&[("x", "1"), ("y", "a\"b\\c\n")][..], 0.5)]);
        page.header(&histogram);
        page.series(&histogram, &[("k", "v")], [(Some(0.1), 2), (None, 1)].into_iter(), 0.4);
        let expected = "# HELP a_total Things.\n# TYPE a_total counter\na_total 3\n\
                        # HELP b Others.\n# TYPE b gauge\nb{x=\"1\",y=\"a\\\"b\\\\c\\n\"} 0.5\n\
                        # HELP c_seconds Times.\n# TYPE c_seconds histogram\n\
                        c_seconds_bucket{k=\"v\",le=\"0.1\"} 2\nc_seconds_bucket{k=\"v\",le=\"+Inf\"} 3\n\
                        c_seconds_sum{k=\"v\"} 0.4\nc_seconds_count{k=\"v\"} 3\n";
        assert_eq!(page.finish(), expected);
    }
}
