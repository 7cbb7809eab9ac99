//! The web console: the files in `web/`, embedded in the program. `door-http` serves them under `/ui/`.
//!
//! `build.rs` bundles the JavaScript modules into one script, so building Hark needs no Node.js. The pages use only the
//! public HTTP API.

use std::sync::LazyLock;

/// The content security policy of the console. It forbids inline content and other origins. It also enables Trusted
/// Types, so that the browser rejects every assignment of a string as markup.
pub const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

#[rustfmt::skip]
const FILES: [(&str, &[u8]); 7] = [
    ("index.html", include_bytes!("../web/index.html")),
    ("icon.svg", include_bytes!("../web/icon.svg")),
    ("main.js", include_bytes!(concat!(env!("OUT_DIR"), "/main.js"))),
    ("style.css", include_bytes!(concat!(env!("OUT_DIR"), "/style.css"))),
    ("vendor/hooks.js", include_bytes!("../web/vendor/hooks.js")),
    ("vendor/preact.js", include_bytes!("../web/vendor/preact.js")),
    ("vendor/uplot.js", include_bytes!("../web/vendor/uplot.js")),
];

#[derive(Debug)]
pub struct Asset {
    pub content_type: &'static str,
    pub bytes: &'static [u8],
    /// An entity tag, with its quotes. It changes with the content.
    pub etag: String,
}

/// Returns the file at `path` below `/ui/`. The empty path is the page itself.
pub fn file(path: &str) -> Option<&'static Asset> {
    static BY_PATH: LazyLock<[(&str, Asset); FILES.len()]> =
        LazyLock::new(|| FILES.map(|(path, bytes)| (path, Asset::new(path, bytes))));
    let path = if path.is_empty() { "index.html" } else { path };
    BY_PATH.iter().find(|it| it.0 == path).map(|it| &it.1)
}

impl Asset {
    fn new(path: &str, bytes: &'static [u8]) -> Self {
        let content_type = match path.rsplit_once('.') {
            Some((_, "html")) => "text/html; charset=utf-8",
            Some((_, "js")) => "text/javascript; charset=utf-8",
            Some((_, "css")) => "text/css; charset=utf-8",
            Some((_, "svg")) => "image/svg+xml",
            _ => "text/plain; charset=utf-8",
        };
        let etag = format!("\"{:x}-{:08x}\"", bytes.len(), crc32c::crc32c(bytes));
        Self {
            content_type,
            bytes,
            etag,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOTAL_BYTES_MAX: usize = 350_000;

    #[test]
    fn the_embedded_files_fit_their_size_limit() {
        let total: usize = FILES.iter().map(|(_, bytes)| bytes.len()).sum();
        assert!(total < TOTAL_BYTES_MAX, "{total} bytes");
    }

    #[test]
    fn the_entity_tag_changes_with_the_content() {
        let etag = |bytes| Asset::new("a.js", bytes).etag;
        assert_eq!(etag(b"let a"), etag(b"let a"));
        assert_ne!(etag(b"let a"), etag(b"let b"));
    }
}
