//! This crate has no code. Its dependencies unify features across the workspace; see `xtask/src/features.rs`.
