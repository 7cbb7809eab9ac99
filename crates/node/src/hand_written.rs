//! Files that people write: settings and maps of nodes.

use std::fmt;
use std::path::Path;

use serde::de::DeserializeOwned;

/// Such a file is small; whatever is larger is another file named by mistake. A map of a thousand nodes
/// has 50 KB.
const BYTES_MAX: usize = 1 << 20;

/// Reads a file as people save it, and makes of its text what `parse` does. An error says why in words
/// that go behind the name of the file.
pub fn read<T, E: fmt::Display>(
    path: &Path,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, String> {
    let text = textfile::read(path, BYTES_MAX).map_err(said)?;
    parse(&text).map_err(said)
}

/// The same for JSON.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, String> {
    read(path, |text| http_api::read_json(text.as_bytes()))
}

fn said(error: impl fmt::Display) -> String {
    http_api::plain_words(error.to_string().trim_end().to_owned())
}
