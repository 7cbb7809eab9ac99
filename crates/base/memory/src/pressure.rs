//! Whether the process takes almost all the memory that it may use.
//!
//! The pools count what they hold. The allocator keeps more than that, and so do the system's buffers. When little is
//! left, the pools give back much of what can be had again, and take nothing large.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use system::os::NATIVE;

use crate::limit::{Limit, Source};
use crate::plan::{ALL, usable};
use crate::pool::{Known, Pool};

/// The part of the limit from which on memory is short, in hundredths.
const SHORT_FROM: u64 = 60;
/// With less memory the process does without huge pages.
const HUGE_PAGES_FROM: u64 = 1024 << 20;
/// The interval between checks, and the interval once half of the memory is taken.
const CALM: Duration = Duration::from_millis(500);
const BUSY: Duration = Duration::from_millis(25);

static IS_SHORT: AtomicBool = AtomicBool::new(false);
/// Those that can give memory back.
static POOLS: Known = Known::new();

/// Whether little is left.
pub(crate) fn is_short() -> bool {
    IS_SHORT.load(Ordering::Relaxed)
}

/// Registers a pool.
pub(crate) fn add(pool: &Pool) {
    POOLS.add(pool);
}

/// Watches this process from now on, unless it may use more than a node ever takes.
pub fn watch(limit: Limit) {
    if limit.bytes >= ALL {
        return;
    }
    if usable(limit) < HUGE_PAGES_FROM {
        // One byte in use keeps a huge page of 2 MiB, which adds up to 100 MiB under many clients.
        NATIVE.disable_huge_pages();
    }
    let watch = move || {
        loop {
            let taken = taken(limit.source).unwrap_or(0) * 100 / limit.bytes.max(1);
            let is_short = taken >= SHORT_FROM;
            IS_SHORT.store(is_short, Ordering::Relaxed);
            if is_short {
                POOLS.all().iter().for_each(Pool::relieve);
            }
            thread::sleep(if taken >= 50 { BUSY } else { CALM });
        }
    };
    // Without a thread for it, the pools still keep their limits.
    let _ = thread::Builder::new()
        .name("memory".to_owned())
        .spawn(watch);
}

/// Returns the bytes that count against a limit of this kind.
fn taken(source: Source) -> Option<u64> {
    let memory = NATIVE.process_memory(std::process::id())?;
    Some(match source {
        Source::AddressSpace => memory.mapped,
        // The program itself can be read again.
        _ => memory.resident.saturating_sub(memory.file_backed),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_takes_memory() {
        let mapped = taken(Source::AddressSpace).unwrap();
        let used = taken(Source::ControlGroup).unwrap();
        assert!(0 < used && used < mapped, "{used} of {mapped}");
    }
}
