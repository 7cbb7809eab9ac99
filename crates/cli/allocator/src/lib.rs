//! The allocators of the process: mimalloc for Rust, and the C library's `malloc` for SQLite and zstd.
//!
//! mimalloc must not replace `malloc` (its feature `override`): a preloaded library that allocates before mimalloc has
//! started, as libfaketime does, would crash the program.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use memory::{LimitSource, MemoryLimit};
use system::os::NATIVE;

/// The global allocator. Its speed matters, because publishing a small message makes dozens of small allocations across
/// threads.
///
/// It is declared in this crate because the crates `hark` and `serve` are compiled without optimisation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const ARENA_MAX: &str = "MALLOC_ARENA_MAX";
/// The variable that marks a restarted process. It prevents an exec loop if the dynamic linker removes [`ARENA_MAX`]
/// from the environment, as it does for a program with file capabilities.
const RESTARTED: &str = "_HARK_RESTARTED";
/// The memory limit at or above which [`limit_malloc_arenas`] does not restart the process.
///
/// Under `ulimit -v` the process restarts at any limit, because that limit also counts the unused part of each arena.
const AMPLE_BYTES: u64 = 4 << 30;

/// Sets whether new memory may use transparent huge pages. A node runs without them, because a single live byte keeps a
/// whole page of 2 MiB resident.
pub fn allow_huge_pages(is_allowed: bool) {
    NATIVE.allow_huge_pages(is_allowed);
}

/// Restarts the process with a single `malloc` arena if its memory is limited. Returns if that is unnecessary or fails.
///
/// glibc gives each thread an arena, which maps 64 MiB and keeps freed memory. Without `unsafe`, only the environment can
/// change that, and glibc reads it at startup. The process keeps its id and descriptors. Call this before reading any input.
pub fn limit_malloc_arenas() {
    let is_decided = [ARENA_MAX, RESTARTED].map(|name| env::var_os(name).is_some());
    if !cfg!(target_env = "gnu") || is_decided.contains(&true) {
        return;
    }
    let limit = MemoryLimit::now();
    if limit.bytes >= AMPLE_BYTES && limit.source != LimitSource::AddressSpace {
        return;
    }

    let mut arguments = env::args_os();
    let Ok(program) = env::current_exe() else {
        return;
    };
    let Some(name) = arguments.next() else {
        return;
    };
    // Under `ld.so hark` the executable is the dynamic linker, whose arguments cannot be recovered.
    if program
        .file_name()
        .is_none_or(|file| file.as_encoded_bytes().starts_with(b"ld-"))
    {
        return;
    }

    let mut restart = Command::new(program);
    restart.arg0(name).args(arguments);
    // If exec fails, continue with the default number of arenas.
    let _ = restart.env(ARENA_MAX, "1").env(RESTARTED, "1").exec();
}
