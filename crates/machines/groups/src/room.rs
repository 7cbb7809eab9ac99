//! The limits that the coordinators of a node share.

use crate::Error;

/// The number of groups and bytes that a coordinator may still add. The host refreshes the allowance before each
/// request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GrowthAllowance {
    pub groups: usize,
    /// The bytes that a request may add if it creates its group.
    pub new_group_bytes: usize,
    /// The bytes that a request may add to an existing group. This is more than `new_group_bytes`, so that a flood of
    /// new groups does not block the existing ones.
    pub bytes: usize,
}

impl GrowthAllowance {
    pub(crate) const UNLIMITED: Self = Self {
        groups: usize::MAX,
        new_group_bytes: usize::MAX,
        bytes: usize::MAX,
    };

    pub(crate) fn take(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes = self.bytes.checked_sub(bytes).ok_or(Error::OutOfMemory)?;
        Ok(())
    }
}
