//! The limits that the coordinators of a node share.

use crate::Error;

/// The number of groups and bytes that a coordinator may still add. The host refreshes the allowance before each
/// request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GrowthAllowance {
    pub groups: usize,
    /// The bytes for a group that does not exist yet.
    pub new_group_bytes: usize,
    /// The bytes for an existing group. This allowance is larger, so that a flood of new groups does not block the existing
    /// ones.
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
