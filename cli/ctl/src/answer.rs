//! The output of a command, as text and as JSON.

use serde_json::Value;

/// The output of a command in both forms. `--json` selects which one is printed.
pub struct Answer {
    /// The human-readable form.
    pub text: String,
    /// The machine-readable form. Its field names are stable.
    pub json: Value,
}

impl Answer {
    /// Creates the output from its two forms.
    pub fn new(text: impl Into<String>, json: Value) -> Answer {
        Answer { text: text.into(), json }
    }
}
