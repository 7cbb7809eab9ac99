//! One line that tells a person how the run goes.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use super::run::Run;

const EVERY: Duration = Duration::from_millis(250);

/// Shows it until it is dropped; nothing where nobody looks.
pub(super) async fn show(run: &Run) {
    let bar = ProgressBar::new((run.ends.get() - run.began).as_secs());
    if let Ok(style) = ProgressStyle::with_template("{pos}/{len} s {bar:20} {msg}") {
        bar.set_style(style);
    }
    let bar = Cleared(bar);
    loop {
        bar.0.set_position(run.elapsed().as_secs());
        bar.0.set_message(message(run));
        tokio::time::sleep(EVERY).await;
    }
}

/// A line that is gone when the run ends, however it ends.
struct Cleared(ProgressBar);

impl Drop for Cleared {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

fn message(run: &Run) -> String {
    let state = run.state.borrow();
    let counts = &state.counts;
    let found = match state.findings.count() {
        0 => String::new(),
        count => format!(", {count} WRONG"),
    };
    let doing = match (run.written_at.get().is_some(), state.faults.last()) {
        (true, _) => format!(", {} read again", counts.read_again),
        (false, Some(fault)) if fault.whole_after.is_zero() => {
            format!(", {} node {}", fault.fault.done(), fault.node)
        }
        _ => String::new(),
    };
    format!(
        "{} acknowledged, {} delivered{doing}{found}",
        counts.acknowledged, counts.delivered
    )
}
