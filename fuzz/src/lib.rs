//! Helpers for the fuzz targets: seed inputs and a memory limit.

#![cfg(feature = "targets")]

use libfuzzer_sys::fuzzer_mutate;
use peak_alloc::PeakAlloc;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// A decoder may allocate `BYTES_MAX` plus `TIMES_MAX` times its input size. The fixed part covers small inputs that
/// expand legitimately, such as a cursor for all partitions of a large topic.
const BYTES_MAX: usize = 512 << 10;
const TIMES_MAX: usize = 64;

/// Runs `read` and panics if its peak memory use is out of proportion to the size of `input`.
pub fn in_proportion<T>(input: &[u8], read: impl FnOnce() -> T) -> T {
    MEMORY.reset_peak_usage();
    let before = MEMORY.current_usage();
    let read = read();
    let taken = MEMORY.peak_usage().saturating_sub(before);
    let most = BYTES_MAX + TIMES_MAX * input.len();
    assert!(
        taken <= most,
        "{} bytes take {taken} bytes of memory",
        input.len()
    );
    read
}

/// Registers a function that generates valid seed inputs, so that no corpus has to be stored.
#[macro_export]
macro_rules! begin_with {
    ($valid:expr) => {
        ::libfuzzer_sys::fuzz_mutator!(|data: &mut [u8],
                                        size: usize,
                                        max_size: usize,
                                        seed: u32| {
            static VALID: ::std::sync::LazyLock<Vec<Vec<u8>>> = ::std::sync::LazyLock::new($valid);
            $crate::mutate(data, size, max_size, seed, &VALID)
        });
    };
}

/// Applies libFuzzer's mutation, or occasionally replaces the input with a valid one.
pub fn mutate(
    data: &mut [u8],
    size: usize,
    max_size: usize,
    seed: u32,
    valid: &[Vec<u8>],
) -> usize {
    let turn = seed as usize;
    let begins_anew = size <= 1 || turn.is_multiple_of(256);
    let chosen = valid.get(turn / 256 % valid.len().max(1));
    match chosen.filter(|it| begins_anew && it.len() <= max_size) {
        Some(chosen) => {
            data[..chosen.len()].copy_from_slice(chosen);
            chosen.len()
        }
        None => fuzzer_mutate(data, size, max_size),
    }
}

/// Returns the bytes of each line of a file in `tests/golden/`.
pub fn golden_samples(text: &str) -> Vec<Vec<u8>> {
    let bytes = |hex: &str| -> Vec<u8> {
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(byte).collect()
    };
    let samples = text.lines().filter_map(|line| line.split(' ').nth(1));
    samples.map(bytes).collect()
}
