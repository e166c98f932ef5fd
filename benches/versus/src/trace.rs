//! A trace in memory, reduced to numbered objects with a size each.

use anyhow::ensure;
use indicatif::ProgressBar;
use predis_types::{Rng, SplitMix64};
use std::{collections::HashMap, path::Path, str::FromStr};

/// The largest value that is replayed. Larger objects of a trace are cut to this size.
pub(crate) const MAX_VALUE_BYTES: usize = 16 << 20;

/// The range from which the objects of a trace without sizes get theirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueSizes {
    pub(crate) min_bytes: usize,
    pub(crate) max_bytes: usize,
}

impl FromStr for ValueSizes {
    type Err = String;

    fn from_str(text: &str) -> Result<ValueSizes, String> {
        let (min, max) = text.split_once('-').unwrap_or((text, text));
        match (min.parse(), max.parse()) {
            (Ok(min_bytes @ 1..), Ok(max_bytes @ ..=MAX_VALUE_BYTES)) if min_bytes <= max_bytes => {
                Ok(ValueSizes { min_bytes, max_bytes })
            }
            _ => Err(format!(
                "--value-size {text}: must be a size from 1 to {MAX_VALUE_BYTES}, or a range such as 100-4000"
            )),
        }
    }
}

/// The requests of a trace.
pub(crate) struct Trace {
    /// The file's name without its extensions.
    pub(crate) name: String,
    /// The number of the object that each request reads.
    pub(crate) requests: Vec<usize>,
    /// The size of each object's value.
    pub(crate) sizes_bytes: Vec<usize>,
}

impl Trace {
    /// Reads a trace, and keeps the first `1 / part` of it. If no object is larger than a byte, the trace has no sizes, and
    /// each object gets a seeded random size from `value_sizes`.
    pub(crate) fn read(path: &Path, value_sizes: ValueSizes, part: usize) -> anyhow::Result<Trace> {
        let mut source = predis_trace::Trace::open(path, &ProgressBar::hidden())?;
        let mut numbers: HashMap<Vec<u8>, usize> = HashMap::new();
        let mut requests = Vec::new();
        let mut sizes_bytes = Vec::new();
        let mut batch = Vec::new();
        loop {
            source.next_batch(&mut batch)?;
            if batch.is_empty() {
                break;
            }
            for request in &batch {
                requests.push(*numbers.entry(request.key.to_vec()).or_insert_with(|| {
                    sizes_bytes.push(request.size_bytes.clamp(1, MAX_VALUE_BYTES as u64) as usize);
                    sizes_bytes.len() - 1
                }));
            }
        }
        ensure!(!requests.is_empty(), source.empty());
        if sizes_bytes.iter().all(|size| *size == 1) {
            let mut rng = SplitMix64::new(1);
            let choices = (value_sizes.max_bytes - value_sizes.min_bytes + 1) as u64;
            sizes_bytes.fill_with(|| value_sizes.min_bytes + rng.below(choices) as usize);
        }
        requests.truncate(requests.len().div_ceil(part));
        // Objects are numbered by their first request, so those of the dropped requests are at the end.
        sizes_bytes.truncate(requests.iter().max().map_or(0, |last| last + 1));
        let file_name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = file_name.split('.').next().unwrap_or_default().to_owned();
        Ok(Trace { name, requests, sizes_bytes })
    }

    /// Returns the total size of all objects.
    pub(crate) fn footprint_bytes(&self) -> usize {
        self.sizes_bytes.iter().sum()
    }

    /// Divides the requests into pipelines of up to `depth` requests. No object is twice in one pipeline, because its second
    /// read would miss although a client would have stored it after the first.
    pub(crate) fn pipelines(&self, depth: usize) -> impl Iterator<Item = &[usize]> {
        let mut rest = &self.requests[..];
        std::iter::from_fn(move || {
            let limit = depth.min(rest.len());
            let length = (1..limit).find(|&at| rest[..at].contains(&rest[at])).unwrap_or(limit);
            rest.split_off(..length).filter(|pipeline| !pipeline.is_empty())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZES: ValueSizes = ValueSizes { min_bytes: 100, max_bytes: 200 };

    fn read(rows: &str, part: usize) -> Trace {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("web.csv");
        std::fs::write(&path, format!("time,key,size\n{rows}")).unwrap();
        Trace::read(&path, SIZES, part).unwrap()
    }

    #[test]
    fn a_trace_keeps_its_own_sizes() {
        let rows = "1,a,10\n2,b,20\n3,a,10\n4,c,1\n";
        let trace = read(rows, 1);
        assert_eq!(trace.name, "web");
        assert_eq!(trace.requests, [0, 1, 0, 2]);
        assert_eq!(trace.sizes_bytes, [10, 20, 1]);
        assert_eq!(read(rows, 2).footprint_bytes(), 30);
    }

    #[test]
    fn a_trace_without_sizes_gets_them_from_the_range() {
        let sizes = read("1,a,1\n2,b,1\n3,c,1\n", 1).sizes_bytes;
        assert!(sizes.iter().all(|size| (100..=200).contains(size)), "{sizes:?}");
        assert_ne!(sizes[0], sizes[1]);
    }

    #[test]
    fn a_pipeline_ends_before_a_repeated_object() {
        let trace =
            Trace { name: String::new(), requests: vec![0, 1, 0, 0, 1, 2, 3], sizes_bytes: vec![1; 4] };
        let pipelines: Vec<&[usize]> = trace.pipelines(3).collect();
        assert_eq!(pipelines, [&[0, 1][..], &[0], &[0, 1, 2], &[3]]);
    }

    #[test]
    fn value_sizes_are_a_size_or_an_ascending_range() {
        assert_eq!("100-200".parse(), Ok(SIZES));
        assert_eq!("7".parse(), Ok(ValueSizes { min_bytes: 7, max_bytes: 7 }));
        for text in ["0", "200-100", "4kb", "-", "1-99999999999"] {
            assert!(text.parse::<ValueSizes>().is_err(), "{text}");
        }
    }
}
