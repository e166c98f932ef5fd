//! The console's static files, which are embedded in the binary.

use super::ApiError;
use axum::{
    extract::Path,
    http::header::{CACHE_CONTROL, CONTENT_TYPE},
    response::{Html, IntoResponse, Response},
};

/// The name and content of every file in `web/`.
static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// A folder name that changes with the files, so that browsers can cache what is below it for ever.
const VERSIONED_PREFIX: &str = concat!(env!("ASSETS_VERSION"), "/");

/// Returns the document of every page. It has no data: its script shows the page that the URL names, or the login.
pub(crate) fn shell() -> Html<String> {
    let links: String = FILES.iter().filter_map(|(name, _)| link_to(name)).collect();
    let document = include_str!("../../web/index.html").replace("<!-- links -->", &links);
    Html(document.replace("/assets/", &format!("/assets/{VERSIONED_PREFIX}")))
}

/// Returns the link to a file that every page needs. The browser fetches linked files in parallel, whereas it discovers imports
/// one level at a time.
fn link_to(name: &str) -> Option<String> {
    let relation = match (name.split_once('/')?.0, name.rsplit_once('.')?.1) {
        ("lib", "js") => "modulepreload",
        ("pages", "css") => "stylesheet",
        _ => return None,
    };
    Some(format!(r#"<link rel="{relation}" href="/assets/{name}">"#))
}

/// `GET /assets/{*path}`
pub(super) async fn file(Path(path): Path<String>) -> Result<Response, ApiError> {
    let (name, caching) = match path.strip_prefix(VERSIONED_PREFIX) {
        Some(name) => (name, "public, max-age=31536000, immutable"),
        None => (path.as_str(), "no-cache"),
    };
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
    Ok(([(CONTENT_TYPE, content_type), (CACHE_CONTROL, caching)], *content).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_current_version_of_a_file_is_cached() {
        let caching =
            async |path: String| file(Path(path)).await.map(|reply| reply.headers()[CACHE_CONTROL].clone());
        assert!(shell().0.contains(&format!("/assets/{VERSIONED_PREFIX}app.js")));
        assert!(
            caching(format!("{VERSIONED_PREFIX}app.js"))
                .await
                .unwrap()
                .to_str()
                .unwrap()
                .contains("immutable")
        );
        assert_eq!(caching("app.js".to_owned()).await.unwrap(), "no-cache");
        assert!(caching("0123456789abcdef/app.js".to_owned()).await.is_err());
    }

    #[test]
    fn the_document_links_the_shared_modules_and_every_style_sheet() {
        let document = shell().0;
        for (relation, name) in [("modulepreload", "lib/plot.js"), ("stylesheet", "pages/keys.css")] {
            assert!(
                document.contains(&format!(r#"rel="{relation}" href="/assets/{VERSIONED_PREFIX}{name}""#))
            );
        }
        assert!(!document.contains("pages/keys.js"));
    }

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
