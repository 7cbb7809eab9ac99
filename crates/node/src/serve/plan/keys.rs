//! The keys for encryption at rest, from a file or from the environment.

use std::path::PathBuf;
use std::sync::Arc;

use seglog::Sealer;
use terminal::exit::{Failure, Outcome};
use zeroize::Zeroizing;

use super::super::KEY_VARIABLE;

/// Reads the keys, if there are any: before the node writes anything, so that a mistake leaves nothing
/// behind.
pub fn read(file: Option<PathBuf>, text: Option<String>) -> Outcome<Option<Arc<Sealer>>> {
    let keys = match (file, text.map(Zeroizing::new)) {
        (None, None) => return Ok(None),
        (Some(file), None) => Sealer::from_file(&file),
        (None, Some(text)) => Sealer::from_text(&text),
        (Some(_), Some(_)) => {
            return Err(Failure::config(format!(
                "both encryption-key-file and {KEY_VARIABLE} are set; keep one"
            )));
        }
    };
    let keys = keys.map_err(|error| Failure::config(error.to_string()))?;
    Ok(Some(Arc::new(keys)))
}
