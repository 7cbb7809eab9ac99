//! The two sizes of a test: small for `cargo xtask test`, and full with its option `--thorough`.

/// Returns whether tests run with all their seeds and at their full sizes.
pub fn is_thorough() -> bool {
    std::env::var_os("HARK_TEST_THOROUGH").is_some_and(|value| !value.is_empty() && value != "0")
}

/// Returns `full` in a thorough run, and `small` otherwise.
pub fn scaled<T>(small: T, full: T) -> T {
    if is_thorough() { full } else { small }
}
