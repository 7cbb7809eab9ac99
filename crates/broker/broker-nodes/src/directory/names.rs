//! Finds nodes by id or name.

use std::collections::HashMap;
use std::sync::Arc;

use broker_api::error::{NodeError, NodeNameError};
use catalog::Catalog;
use model::NodeId;
use sorted::SortedMap;

const QUOTED_CHARS_MAX: usize = 64;

/// A snapshot of the names of the cluster's nodes. Names need not be unique, and may look like numbers.
#[derive(Debug, Clone)]
pub struct NodeNames {
    catalog: Arc<Catalog>,
    names: SortedMap<NodeId, String>,
}

/// The interpretation of a digit string that is neither a node's plain decimal id nor a node's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeIdSyntax {
    /// The digits are never read as a binary id, so that a request cannot remove the wrong node.
    Strict,
    /// Tries decimal with leading zeros, then binary.
    Lenient,
}

impl NodeNames {
    pub(super) const fn new(catalog: Arc<Catalog>, names: SortedMap<NodeId, String>) -> Self {
        Self { catalog, names }
    }

    pub fn of(&self, node: NodeId) -> Option<&str> {
        self.names.get(&node).map(String::as_str)
    }

    /// Formats a node for a message: `1`, or `1 (B)` if it has a name.
    pub fn label(&self, node: NodeId) -> String {
        match self.of(node) {
            Some(name) => format!("{node} ({name})"),
            None => node.to_string(),
        }
    }

    /// Returns the names that can be shown instead of ids: unique names that do not parse as another node's id.
    pub fn unambiguous(&self) -> SortedMap<NodeId, String> {
        let mut uses = HashMap::<&str, usize>::new();
        for name in self.names.values() {
            *uses.entry(name).or_default() += 1;
        }
        let is_other_id = |node: NodeId, name: &str| {
            let id = name.parse::<NodeId>().ok().filter(|id| *id != node);
            id.is_some_and(|id| self.is_taken(id) || id.to_string() != name)
        };
        let names = self.names.iter();
        let names = names.filter(|(node, name)| {
            uses.get(name.as_str()) == Some(&1) && !is_other_id(**node, name)
        });
        SortedMap::from_iter(names.map(|(node, name)| (*node, name.clone())))
    }

    /// Returns the node with this id or name. An id takes precedence over a name, and an exact name over one that
    /// differs in case. A number that matches no node is still returned as an id, and the caller handles the unknown
    /// node.
    pub fn resolve(&self, text: &str, syntax: NodeIdSyntax) -> Result<NodeId, NodeError> {
        let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
        let padded = text.parse().ok().filter(|_| is_digits).map(NodeId);
        let decimal = padded.filter(|id| id.to_string() == text);
        let argument = text.parse::<NodeId>().ok();
        let binary = argument.filter(|_| text.starts_with("0b"));
        if let Some(id) = binary.or_else(|| decimal.filter(|id| self.is_taken(*id))) {
            return Ok(id);
        }
        if let Some(id) = self.find_name(text)? {
            return Ok(id);
        }
        let number = match syntax {
            NodeIdSyntax::Strict => decimal,
            NodeIdSyntax::Lenient => {
                let mut readings = padded.into_iter().chain(argument);
                readings
                    .find(|id| self.is_taken(*id))
                    .or(padded)
                    .or(argument)
            }
        };
        number.ok_or_else(|| self.unknown(text).into())
    }

    /// Resolves like [`Self::resolve`], but refuses an id that the cluster never had. The id of a removed node is
    /// accepted, so that removing a node does not break the readers that prefer it.
    pub fn resolve_known(&self, text: &str, syntax: NodeIdSyntax) -> Result<NodeId, NodeError> {
        let id = Some(self.resolve(text, syntax)?).filter(|id| self.is_taken(*id));
        id.ok_or_else(|| self.unknown(text).into())
    }

    fn is_taken(&self, id: NodeId) -> bool {
        self.catalog.node(id).is_some() || self.catalog.is_removed(id)
    }

    fn find_name(&self, text: &str) -> Result<Option<NodeId>, NodeError> {
        let similar = self
            .names
            .iter()
            .filter(|(_, name)| name.eq_ignore_ascii_case(text));
        let has_exact = similar.clone().any(|(_, name)| name == text);
        let matching = similar.filter(|(_, name)| !has_exact || *name == text);
        let nodes: Vec<NodeId> = matching.map(|(node, _)| *node).collect();
        if nodes.len() > 1 {
            let name = text.to_owned();
            return Err(NodeNameError::Ambiguous { name, ids: nodes }.into());
        }
        Ok(nodes.first().copied())
    }

    /// Returns the error for a `text` that matches no node. The error lists the cluster's nodes.
    pub fn unknown(&self, text: &str) -> NodeNameError {
        let name = text.chars().take(QUOTED_CHARS_MAX).collect();
        let nodes = self.catalog.nodes().map(|node| node.id);
        let nodes = nodes
            .map(|id| (id, self.of(id).map(str::to_owned)))
            .collect();
        NodeNameError::Unknown { name, nodes }
    }
}
