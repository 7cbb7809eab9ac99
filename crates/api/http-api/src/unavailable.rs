//! What an answer lacks because a node is away.

use serde::{Deserialize, Serialize};

/// A partition that could not be read or counted. Nothing is lost: what it holds comes once it is back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnavailableAnswer {
    /// Its number.
    pub partition: u32,
    /// The number of the node that leads it; null when none does.
    pub node: Option<u16>,
    /// Why, for people.
    pub reason: String,
}
