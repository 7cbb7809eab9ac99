//! Turns a panic in a task of a simulated node into a violation.
//!
//! The runtime catches such a panic, and the cluster may recover from the loss of the task. A failed assertion in the
//! product would then go unnoticed.

use std::cell::RefCell;
use std::panic::{set_hook, take_hook};
use std::sync::Once;

use crate::check::Violation;

/// No task panics.
const P1: &str = "P1";

thread_local! {
    /// The first panic since the last check. A simulation runs on one thread.
    static FIRST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Begins to record the panics on this thread.
pub(super) fn watch() {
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
pub(super) fn check() -> Result<(), Violation> {
    match FIRST_PANIC.take() {
        Some(panic) => Err(Violation::new(P1, panic)),
        None => Ok(()),
    }
}
