//! The console's static files, which are embedded in the binary.

use super::ApiError;
use axum::{
    extract::Path,
    http::header::CONTENT_TYPE,
    response::{Html, IntoResponse, Response},
};

/// The name and content of every file in `web/`.
static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// Returns the document of every page. It has no data: its script shows the page that the URL names, or the login.
pub(crate) fn shell() -> Html<&'static str> {
    Html(include_str!("../../web/index.html"))
}

/// `GET /assets/{*name}`
pub(super) async fn file(Path(name): Path<String>) -> Result<Response, ApiError> {
    let (_, content) = FILES
        .iter()
        .find(|(known, _)| *known == name)
        .ok_or_else(|| ApiError::not_found("there is no such file"))?;
    let content_type = match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    Ok(([(CONTENT_TYPE, content_type)], *content).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_file_loads_anything_from_another_site() {
        assert!(FILES.iter().any(|(name, _)| *name == "lib/plot.js"));
        for (name, content) in FILES {
            let text = str::from_utf8(content).unwrap();
            for reference in
                ["from \"http", "import(\"http", "src=\"http", "href=\"http", "url(http", "@import \"http"]
            {
                assert!(!text.contains(reference), "{name} contains {reference}");
            }
        }
    }
}
