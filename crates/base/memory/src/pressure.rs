//! Detects memory pressure: the process is close to its memory limit.
//!
//! The pools do not see allocator overhead or kernel buffers, so a thread samples the real usage. Under pressure the
//! pools evict holders and lower their limit for large reservations.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use system::os::NATIVE;

use crate::limit::{LimitSource, MemoryLimit};
use crate::plan::ALL;
use crate::pool::{Pool, PoolRegistry};

/// The usage, in percent of the limit, at which memory pressure begins.
const PRESSURE_PERCENT: u64 = 60;
/// The sampling intervals below and above 50 % usage.
const SLOW_INTERVAL: Duration = Duration::from_millis(500);
const FAST_INTERVAL: Duration = Duration::from_millis(25);

static UNDER_PRESSURE: AtomicBool = AtomicBool::new(false);
static POOLS: PoolRegistry = PoolRegistry::new();

pub(crate) fn is_under_pressure() -> bool {
    UNDER_PRESSURE.load(Ordering::Relaxed)
}

pub(crate) fn add(pool: &Pool) {
    POOLS.add(pool);
}

/// Starts the thread that samples memory usage. Does nothing if the limit is 4 GiB or more, which is enough for the
/// maximum sizes of the pools.
pub fn watch(limit: MemoryLimit) {
    if limit.bytes >= ALL {
        return;
    }
    let watch = move || {
        loop {
            let taken = taken(limit.source).unwrap_or(0) * 100 / limit.bytes.max(1);
            let is_under_pressure = taken >= PRESSURE_PERCENT;
            UNDER_PRESSURE.store(is_under_pressure, Ordering::Relaxed);
            if is_under_pressure {
                POOLS.all().iter().for_each(Pool::relieve);
            }
            thread::sleep(if taken >= 50 {
                FAST_INTERVAL
            } else {
                SLOW_INTERVAL
            });
        }
    };
    // If the thread cannot start, the pools still enforce their own limits.
    let _ = thread::Builder::new()
        .name("memory".to_owned())
        .spawn(watch);
}

/// Returns the bytes that count against a limit of this kind.
fn taken(source: LimitSource) -> Option<u64> {
    let memory = NATIVE.process_memory(std::process::id())?;
    Some(match source {
        LimitSource::AddressSpace => memory.mapped,
        // The kernel can evict file-backed pages, such as the executable.
        _ => memory.resident.saturating_sub(memory.file_backed),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_use_of_this_process_is_measured() {
        let mapped = taken(LimitSource::AddressSpace).unwrap();
        let used = taken(LimitSource::ControlGroup).unwrap();
        assert!(0 < used && used < mapped, "{used} of {mapped}");
    }
}
