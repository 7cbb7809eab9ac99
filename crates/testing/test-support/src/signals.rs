//! Makes the signal dispositions of child processes independent of how the tests were started.

use std::process::Command;
use std::sync::{Arc, Once};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

/// Gives all later child processes the default dispositions of SIGHUP, SIGINT and SIGTERM.
///
/// `nohup` ignores SIGHUP, a shell ignores SIGINT in its background jobs, and children inherit both. They do not inherit
/// a handler, so this replaces each ignored signal by a handler that has no effect.
///
/// # Panics
/// If a handler cannot be installed.
pub fn reset_signals_for_children() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        for signal in [SIGHUP, SIGINT, SIGTERM] {
            if is_ignored_by_children(signal) {
                let handler = signal_hook::flag::register(signal, Arc::default());
                assert!(handler.is_ok(), "signal {signal}: {handler:?}");
            }
        }
    });
}

fn is_ignored_by_children(signal: i32) -> bool {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &format!("kill -{signal} $$")]);
    shell.status().is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_get_the_default_dispositions() {
        const CHILD: &str = "TEST_IGNORED_SIGNALS";
        if std::env::var_os(CHILD).is_some() {
            let ignored = || [SIGHUP, SIGINT, SIGTERM].map(is_ignored_by_children);
            assert_eq!(ignored(), [true; 3]);
            reset_signals_for_children();
            assert_eq!(ignored(), [false; 3]);
            // The test process itself must still survive a hangup.
            return signal_hook::low_level::raise(SIGHUP).unwrap();
        }
        let mut again = Command::new("sh");
        again.args(["-c", "trap '' HUP INT TERM; exec \"$0\" \"$1\""]);
        again.arg(std::env::current_exe().unwrap());
        again.arg("children_get_the_default_dispositions");
        let output = again.env(CHILD, "1").output().unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains(" 1 passed"), "{report}");
    }
}
