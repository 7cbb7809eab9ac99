//! The operating system interfaces of a node: clocks, random bytes, [platform-specific calls](os), and the [`Disk`]
//! trait.

mod calendar;
mod disk;
mod open_files;
pub mod os;
pub mod panics;

use std::time::{SystemTime, UNIX_EPOCH};

use model::{Clock, Entropy, Instant, Timestamp, Uptime};

pub use calendar::rfc3339;
pub use disk::{Disk, DiskFile, DiskSpace};
pub use open_files::raise_open_file_limit;

/// The operating system's clocks. Monotonic time starts at zero when this value is created.
#[derive(Debug, Clone, Copy)]
pub struct SystemClock {
    origin: std::time::Instant,
}

impl SystemClock {
    pub fn new() -> Self {
        Self {
            origin: std::time::Instant::now(),
        }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Instant {
        Instant::ZERO.after(self.origin.elapsed())
    }

    /// A time before 1970 reads as 1970.
    fn wall(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        let millis = since.map_or(0, |since| since.as_millis());
        Timestamp::from_millis(i64::try_from(millis).unwrap_or(i64::MAX)).unwrap_or_default()
    }

    fn uptime(&self) -> Option<Uptime> {
        os::NATIVE.uptime()
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct OsEntropy;

impl Entropy for OsEntropy {
    /// # Panics
    /// If the operating system has no random source, because no ids could be generated.
    fn fill(&self, bytes: &mut [u8]) {
        #[expect(
            clippy::expect_used,
            reason = "a kernel without a random source cannot run a node"
        )]
        getrandom::fill(bytes).expect("the operating system gives random bytes");
    }
}
