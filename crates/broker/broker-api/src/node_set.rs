//! A set of nodes that is cheap to clone. Cloning must be cheap because every record's receipt contains such a set.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use model::NodeId;

/// The maximum number of ids that are stored inline. They fit into the space that the heap-allocated variant needs
/// anyway.
const INLINE_MAX: usize = 11;

/// Node ids in ascending order. A set of up to eleven ids needs no allocation.
#[derive(Clone)]
pub struct NodeSet(NodeSetStorage);

#[derive(Clone)]
enum NodeSetStorage {
    Inline(u8, [NodeId; INLINE_MAX]),
    Shared(Arc<[NodeId]>),
}

impl NodeSet {
    pub const EMPTY: Self = Self(NodeSetStorage::Inline(0, [NodeId(0); INLINE_MAX]));

    pub const fn of(node: NodeId) -> Self {
        Self(NodeSetStorage::Inline(1, [node; INLINE_MAX]))
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        if self.iter().all(|id| other.binary_search(id).is_ok()) {
            other.clone()
        } else {
            self.iter().chain(other.iter()).copied().collect()
        }
    }

    /// Returns the number of nodes as a `u16`, for the `copies` field of a receipt.
    pub fn copies(&self) -> u16 {
        u16::try_from(self.len()).unwrap_or(u16::MAX)
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(ids: I) -> Self {
        let mut ids = ids.into_iter();
        let mut inline = [NodeId(0); INLINE_MAX];
        let mut len = 0_u8;
        while let Some(id) = ids.next() {
            if inline.iter().take(len.into()).any(|known| *known == id) {
                continue;
            }
            let Some(free) = inline.get_mut(usize::from(len)) else {
                let mut all: Vec<NodeId> = inline.into_iter().chain([id]).chain(ids).collect();
                all.sort_unstable();
                all.dedup();
                return Self(NodeSetStorage::Shared(all.into()));
            };
            *free = id;
            len += 1;
        }
        inline.split_at_mut(len.into()).0.sort_unstable();
        Self(NodeSetStorage::Inline(len, inline))
    }
}

impl Deref for NodeSet {
    type Target = [NodeId];

    fn deref(&self) -> &[NodeId] {
        match &self.0 {
            NodeSetStorage::Inline(len, ids) => ids.split_at(usize::from(*len)).0,
            NodeSetStorage::Shared(ids) => ids,
        }
    }
}

impl PartialEq for NodeSet {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for NodeSet {}

impl fmt::Debug for NodeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {

    use proptest::collection::vec;
    use proptest::prelude::*;
    use sorted::SortedSet;

    use super::*;

    proptest! {
        #[test]
        fn a_union_is_sorted_and_allocates_only_if_large(a in vec(0..20_u16, 0..16), b in vec(0..20_u16, 0..16)) {
            let set = |ids: &[u16]| ids.iter().copied().map(NodeId).collect::<NodeSet>();
            let expected: SortedSet<NodeId> = a.iter().chain(&b).copied().map(NodeId).collect();
            let union = set(&a).union(&set(&b));
            prop_assert_eq!(matches!(union.0, NodeSetStorage::Inline(..)), expected.len() <= INLINE_MAX);
            prop_assert_eq!(union.to_vec(), Vec::from_iter(expected));
        }
    }
}
