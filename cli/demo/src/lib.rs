//! The workload, scoring and screen of `predis demo`.
