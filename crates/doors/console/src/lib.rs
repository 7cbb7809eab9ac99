//! The web console: the files in `web/`, embedded in the program. `door-http` serves them under `/ui/`.
//!
//! The files are served as they are written, so building Hark needs no Node.js. The pages use only the public HTTP API.

mod files;

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The content security policy of the console. It allows nothing inline and no other origin, and Trusted Types make the
/// browser reject every assignment of a string as markup.
pub const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

#[derive(Debug)]
pub struct File {
    pub content_type: &'static str,
    pub bytes: &'static [u8],
    /// An entity tag, with its quotes. It changes with the content.
    pub etag: String,
}

/// Returns the file at `path`, relative to `web/`. The empty path is the page itself.
pub fn file(path: &str) -> Option<&'static File> {
    static BY_PATH: LazyLock<BTreeMap<&str, File>> = LazyLock::new(|| {
        let files = files::ALL.iter();
        let files = files.map(|(path, bytes)| (*path, File::new(path, bytes)));
        files.collect()
    });
    BY_PATH.get(if path.is_empty() { "index.html" } else { path })
}

impl File {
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
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    const TOTAL_BYTES_MAX: usize = 300_000;

    #[test]
    fn every_file_is_embedded() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("web");
        let (mut on_disk, mut pending) = (BTreeSet::new(), vec![root.clone()]);
        while let Some(path) = pending.pop() {
            let name = path.strip_prefix(&root).unwrap().display().to_string();
            match std::fs::read_dir(&path) {
                Ok(entries) => pending.extend(entries.map(|entry| entry.unwrap().path())),
                // Editors and file managers leave hidden files, and only the type checker reads declarations.
                Err(_) if name.starts_with('.') || name.contains("/.") => {}
                Err(_) if name.ends_with(".d.ts") => {}
                Err(_) => drop(on_disk.insert(name)),
            }
        }
        let embedded = files::ALL.iter().map(|(path, _)| (*path).to_owned());
        assert_eq!(BTreeSet::from_iter(embedded), on_disk);
    }

    #[test]
    fn the_files_stay_small() {
        let total: usize = files::ALL.iter().map(|(_, bytes)| bytes.len()).sum();
        assert!(total < TOTAL_BYTES_MAX, "{total} bytes");
    }

    #[test]
    fn the_entity_tag_follows_the_content() {
        let etag = |bytes| File::new("a.js", bytes).etag;
        assert_eq!(etag(b"let a"), etag(b"let a"));
        assert_ne!(etag(b"let a"), etag(b"let b"));
    }
}
