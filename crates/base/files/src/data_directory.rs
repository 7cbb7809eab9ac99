//! The names of the files in a node's data directory, for CLI commands that do not link the server.

use std::path::Path;

/// Holds a token with all rights on this node.
pub const ADMIN_TOKEN: &str = "admin.token";
/// The file that names the directory's storage engine. Without it, a node that is configured for a different engine
/// would treat the directory as empty.
pub const ENGINE_MARKER: &str = "ENGINE";
/// Locked for the lifetime of the process that uses the directory.
pub const NODE_LOCK: &str = "NODE.LOCK";

pub fn is_data_directory(path: &Path) -> bool {
    [ENGINE_MARKER, NODE_LOCK]
        .iter()
        .any(|name| path.join(name).exists())
}
