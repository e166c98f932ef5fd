//! `predis standalone` as a process, started the ways in which `redis-server` is.

mod configuration;
mod import;
mod instance;
mod replicas;
