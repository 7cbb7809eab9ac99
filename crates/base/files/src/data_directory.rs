//! Files in a node's data directory that commands need to know without linking the server.

use std::path::Path;

/// Holds a token with all rights on this node.
pub const ADMIN_TOKEN: &str = "admin.token";
/// Names the storage engine. The directory would look empty to the other engine.
pub const ENGINE_MARKER: &str = "ENGINE";
/// Locked for the lifetime of the process that uses the directory.
pub const NODE_LOCK: &str = "NODE.LOCK";

pub fn is_data_directory(path: &Path) -> bool {
    [ENGINE_MARKER, NODE_LOCK]
        .iter()
        .any(|name| path.join(name).exists())
}
