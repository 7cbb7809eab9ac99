//! Turns a panic into a violation, so that a failed assertion in the product is reported with its seed.
//!
//! The runtime catches a panic in a task, and the cluster may recover from the loss of the task. Without this module,
//! such a panic would go unnoticed.
//!
//! | id | invariant |
//! |---|---|
//! | P1 | nothing panics |

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Once;

use crate::check::Violation;

const P1: &str = "P1";

thread_local! {
    /// The first panic since the last check. A simulation runs on one thread.
    static FIRST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs a simulation, and returns a panic that ends it as a violation.
pub fn catch<R>(simulation: impl FnOnce() -> Result<R, Violation>) -> Result<R, Violation> {
    watch();
    let finished = catch_unwind(AssertUnwindSafe(simulation));
    finished.unwrap_or_else(|_| Err(Violation::new(P1, FIRST_PANIC.take().unwrap_or_default())))
}

/// Begins to record the panics on this thread.
pub(crate) fn watch() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = take_hook();
        set_hook(Box::new(move |panic| {
            FIRST_PANIC.with_borrow_mut(|first| {
                first.get_or_insert_with(|| panic.to_string().replace('\n', " "));
            });
            print(panic);
        }));
    });
    FIRST_PANIC.set(None);
}

/// Fails if this thread has panicked since [`watch`].
pub(crate) fn check() -> Result<(), Violation> {
    match FIRST_PANIC.take() {
        Some(panic) => Err(Violation::new(P1, panic)),
        None => Ok(()),
    }
}
