//! Sizes the receive windows of a connection's streams.
//!
//! All streams share one connection window, and clients serve their streams in turn. With many uploads, those that wait
//! would fill it and stop those that are being read. So stream windows shrink while many uploads have data queued.

use model::limits::HTTP2_STREAMS_MAX;

use crate::Limits;

/// The number of full stream windows in a connection window.
const FULL_WINDOWS: usize = HTTP2_STREAMS_MAX as usize;

/// The receive windows of one connection, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Windows {
    full: usize,
    /// The stream window that was last announced to the client.
    pub(super) stream: usize,
}

impl Windows {
    pub(super) fn new(limits: &Limits) -> Self {
        let full = limits.stream_window();
        Self { full, stream: full }
    }

    pub(super) const fn connection(self) -> usize {
        self.full * FULL_WINDOWS
    }

    /// Returns whether so many unread bytes leave less than one full window for other streams.
    pub(super) const fn is_blocked_by(self, bytes: usize) -> bool {
        bytes > self.connection() - self.full
    }

    /// Returns the stream window for this number of uploads and of queued bytes.
    pub(super) fn wanted(self, uploads: usize, queued: usize) -> usize {
        if uploads <= FULL_WINDOWS || queued <= self.connection() / 16 {
            return self.full;
        }
        // A quarter, because older streams keep what they received under larger windows.
        self.connection() / 4 / uploads.next_power_of_two()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_uploads_never_fill_the_connection_window() {
        let limits = Limits::default();
        let (windows, mut queued) = (Windows::new(&limits), 0);
        // The first ones are being read. Each later one fills its window at once.
        for uploads in FULL_WINDOWS + 1..=limits.connections_max {
            queued += windows.wanted(uploads, queued);
        }
        assert!(!windows.is_blocked_by(queued), "{queued}");
        assert_eq!(windows.wanted(FULL_WINDOWS, queued), windows.full);
        assert_eq!(windows.wanted(10_000, 0), windows.full);
    }
}
