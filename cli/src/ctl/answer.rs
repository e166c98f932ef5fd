//! What a command answers: the same for people and for programs.

use serde_json::Value;

/// An answer in both forms.
pub(crate) struct Answer {
    /// For people.
    pub(crate) text: String,
    /// For programs: names of fields stay as they are.
    pub(crate) json: Value,
}

impl Answer {
    /// An answer.
    pub(crate) fn new(text: impl Into<String>, json: Value) -> Answer {
        Answer { text: text.into(), json }
    }
}
