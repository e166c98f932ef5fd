//! `predis standalone` as a process, started the ways in which `redis-server` is.

mod append_log;
mod configuration;
mod import;
mod instance;
mod replicas;
