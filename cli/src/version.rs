//! The version and the commit of this binary, as `build.rs` has found them.

/// The text of `--version`: the number, and the commit in parentheses if it is known.
pub(crate) const VERSION: &str = env!("BUILD_VERSION");

/// Returns the abbreviated commit, if it is known.
pub(crate) fn commit() -> Option<&'static str> {
    Some(env!("BUILD_COMMIT")).filter(|commit| !commit.is_empty())
}
