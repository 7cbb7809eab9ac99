//! Divides a total evenly among nodes.

/// An even division of items among nodes: every node gets the quotient, and some nodes get one more to cover the
/// remainder.
#[derive(Debug, Clone, Copy)]
pub(super) struct EvenDivision {
    each: usize,
    /// The number of nodes that may still get `each + 1`.
    larger: usize,
}

impl EvenDivision {
    /// Computes the shares for nodes with these loads, after `more` items are added.
    pub(super) fn new(loads: impl Iterator<Item = usize> + Clone, more: usize) -> Self {
        let total = loads.clone().fold(more, usize::saturating_add);
        let nodes = loads.clone().count().max(1);
        let each = total / nodes;
        let have_larger = loads.filter(|load| *load > each).count();
        Self {
            each,
            larger: (total % nodes).saturating_sub(have_larger),
        }
    }

    /// Returns the amount by which one more item would put a node with `load` over its share, or 0 if it fits.
    pub(super) const fn excess(&self, load: usize) -> usize {
        if load == self.each && self.larger > 0 {
            return 0;
        }
        (load + 1).saturating_sub(self.each)
    }

    pub(super) const fn give(&mut self, load: usize) {
        if load == self.each {
            self.larger = self.larger.saturating_sub(1);
        }
    }
}
