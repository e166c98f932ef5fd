//! The source of the demo's requests: the generator, or the beginning of a trace.
//!
//! A workload is read twice: once to count its requests and measure its working set, and again during the run. Value
//! sizes are capped at [`MAX_VALUE_BYTES`].

use crate::{
    generator::Generator,
    journal::{Journal, Severity},
    season::Season,
};
use indicatif::ProgressBar;
use predis_replay::footprint::Footprint;
use predis_shard::Cost;
use predis_trace::{Request, Trace, TraceError};
use std::path::{Path, PathBuf};

/// Larger objects of a trace are stored as if they had this size.
pub(crate) const MAX_VALUE_BYTES: u64 = 4096;

/// A description of the requests to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Workload {
    /// Generated requests.
    Generated {
        /// The generator's seed.
        seed: u64,
    },
    /// The requests of a trace.
    Trace {
        /// The trace file.
        path: PathBuf,
    },
}

/// What a workload amounts to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Survey {
    /// How many requests there are.
    pub(crate) requests: u64,
    /// What it would cost to keep every object, in bytes as a node counts them.
    pub(crate) footprint_bytes: u64,
}

impl Workload {
    /// How it is named in reports.
    pub(crate) fn name(&self) -> String {
        match self {
            Workload::Generated { .. } => "generator".to_owned(),
            Workload::Trace { path } => path.display().to_string(),
        }
    }

    /// Counts the first `limit` requests; at least one.
    pub(crate) fn survey(&self, limit: u64, seconds: f64) -> Result<Survey, TraceError> {
        let mut footprint = Footprint::new(Cost::Memory);
        let mut requests = 0;
        let mut source = self.open(limit, seconds)?;
        while let Some(request) = source.next()? {
            footprint.count(&request);
            requests += 1;
        }
        if requests == 0
            && let Source::Trace(lines) = &source
        {
            return Err(lines.trace.empty());
        }
        Ok(Survey { requests, footprint_bytes: footprint.total() })
    }

    /// Returns the first `requests` requests, spread over `seconds` seconds.
    pub fn open(&self, requests: u64, seconds: f64) -> Result<Source, TraceError> {
        match self {
            Workload::Generated { seed } => {
                let catalogue = Generator::new(*seed, requests, seconds);
                Ok(Source::Generated(Box::new(Season::new(catalogue, requests))))
            }
            Workload::Trace { path } => Ok(Source::Trace(Box::new(Lines::open(path, requests, seconds)?))),
        }
    }

    /// Returns the same requests as [`Workload::open`], and then continues at the same rate without end. A trace repeats.
    pub(crate) fn open_endless(&self, requests: u64, seconds: f64) -> Result<Source, TraceError> {
        match self {
            Workload::Generated { seed } => {
                let catalogue = Generator::new(*seed, requests, seconds).endless();
                Ok(Source::Generated(Box::new(Season::new(catalogue, requests))))
            }
            Workload::Trace { path } => Ok(Source::Trace(Box::new(Lines {
                repeats: Some(path.clone()),
                ..Lines::open(path, requests, seconds)?
            }))),
        }
    }
}

/// An open workload, which yields requests in order.
pub enum Source {
    /// Generated requests.
    Generated(Box<Season<Generator>>),
    /// Requests read from a trace.
    Trace(Box<Lines>),
}

impl Source {
    /// The next one.
    pub(crate) fn next(&mut self) -> Result<Option<Request>, TraceError> {
        let next = match self {
            Source::Generated(generator) => generator.next(),
            Source::Trace(lines) => lines.next()?,
        };
        Ok(next.map(|request| Request { size_bytes: request.size_bytes.min(MAX_VALUE_BYTES), ..request }))
    }

    /// Says so when the last request was the first of another workload.
    pub(crate) fn note_change(&self, journal: &Journal) {
        if let Source::Generated(season) = self
            && season.has_just_changed()
        {
            journal.note(Severity::Plain, "the workload changes: searches and reports instead of tickets");
        }
    }

    /// Whether the generator scans just now.
    pub(crate) fn is_scanning(&self) -> bool {
        match self {
            Source::Generated(season) => season.catalogue().is_scanning(),
            Source::Trace(_) => false,
        }
    }
}

/// The beginning of a trace. Its own times are left aside: its requests are spread evenly.
pub struct Lines {
    trace: Trace,
    /// The file to open again after every `requests` requests, if the trace repeats.
    repeats: Option<PathBuf>,
    batch: Vec<Request>,
    at: usize,
    issued: u64,
    requests: u64,
    seconds: f64,
}

impl Lines {
    fn open(path: &Path, requests: u64, seconds: f64) -> Result<Lines, TraceError> {
        let trace = Trace::open(path, &ProgressBar::hidden())?;
        Ok(Lines { trace, repeats: None, batch: Vec::new(), at: 0, issued: 0, requests, seconds })
    }

    fn next(&mut self) -> Result<Option<Request>, TraceError> {
        if self.issued > 0 && self.issued.is_multiple_of(self.requests) {
            let Some(path) = &self.repeats else { return Ok(None) };
            self.trace = Trace::open(path, &ProgressBar::hidden())?;
            self.batch.clear();
            self.at = 0;
        }
        if self.at == self.batch.len() {
            self.trace.next_batch(&mut self.batch)?;
            self.at = 0;
        }
        let Some(request) = self.batch.get(self.at) else { return Ok(None) };
        let time_ms = (self.seconds * 1000.0 * self.issued as f64 / self.requests as f64) as u64;
        self.at += 1;
        self.issued += 1;
        Ok(Some(Request { time_ms, ..request.clone() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(mut source: Source) -> Vec<Request> {
        std::iter::from_fn(|| source.next().unwrap()).collect()
    }

    #[test]
    fn a_survey_sees_what_will_be_asked() {
        let workload = Workload::Generated { seed: 1 };
        let survey = workload.survey(5000, 10.0).unwrap();
        let requests = all(workload.open(survey.requests, 10.0).unwrap());
        let mut footprint = Footprint::new(Cost::Memory);
        requests.iter().for_each(|request| footprint.count(request));
        assert_eq!(survey, Survey { requests: 5000, footprint_bytes: footprint.total() });
    }

    #[test]
    fn a_trace_is_cut_to_its_beginning_and_spread_evenly() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "time,key,size\n7,a,10\n7,b,100000\n9,c,1\n9,d,1\n").unwrap();
        let workload = Workload::Trace { path: file.path().to_owned() };
        let survey = workload.survey(3, 6.0).unwrap();
        let cost = |bytes| Cost::Memory.of(1, bytes, false);
        let footprint_bytes = cost(10) + cost(MAX_VALUE_BYTES as usize) + cost(1);
        assert_eq!(survey, Survey { requests: 3, footprint_bytes });
        let requests = all(workload.open(3, 6.0).unwrap());
        let times: Vec<u64> = requests.iter().map(|request| request.time_ms).collect();
        let sizes: Vec<u64> = requests.iter().map(|request| request.size_bytes).collect();
        assert_eq!((times, sizes), (vec![0, 2000, 4000], vec![10, MAX_VALUE_BYTES, 1]));
        assert_eq!(workload.survey(100, 1.0).unwrap().requests, 4, "a short trace is taken whole");
    }

    #[test]
    fn an_endless_workload_continues_at_the_same_rate() {
        let take = |mut source: Source, count| {
            (0..count).map(|_| source.next().unwrap().unwrap()).collect::<Vec<_>>()
        };
        let generated = Workload::Generated { seed: 1 };
        let requests = take(generated.open_endless(5000, 10.0).unwrap(), 15_000);
        assert_eq!(requests[..5000], all(generated.open(5000, 10.0).unwrap()));
        assert!((28_000..32_000).contains(&requests[14_999].time_ms));

        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "time,key,size\n7,a,1\n7,b,1\n9,c,1\n").unwrap();
        let trace = Workload::Trace { path: file.path().to_owned() };
        let requests = take(trace.open_endless(2, 2.0).unwrap(), 5);
        let seen: Vec<_> = requests.iter().map(|request| (request.time_ms, request.key[0])).collect();
        assert_eq!(seen, [(0, b'a'), (1000, b'b'), (2000, b'a'), (3000, b'b'), (4000, b'a')]);
    }

    #[test]
    fn a_trace_without_requests_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "time,key,size\n").unwrap();
        let workload = Workload::Trace { path: file.path().to_owned() };
        assert!(workload.survey(3, 6.0).unwrap_err().to_string().contains("is empty"));
    }
}
