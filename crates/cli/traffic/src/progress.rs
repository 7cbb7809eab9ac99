//! A one-line progress display, drawn only on a terminal.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

const EVERY: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct ProgressDisplay(pub ProgressBar);

impl ProgressDisplay {
    /// Creates a bar. `position` is the `indicatif` template for its counter.
    pub fn new(length: Option<u64>, position: &str) -> Self {
        let bar = length.map_or_else(ProgressBar::no_length, ProgressBar::new);
        let picture = length.map_or("{spinner}", |_| "{bar:20}");
        Self(styled(bar, &format!("{position} {picture} {{wide_msg}}")))
    }

    /// Redraws the bar periodically with the position and text that `now` returns, until the future is dropped.
    pub async fn show(self, now: impl Fn() -> (u64, String)) {
        loop {
            let (position, text) = now();
            self.0.set_position(position);
            self.0.set_message(text);
            tokio::time::sleep(EVERY).await;
        }
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

/// Gives a bar this `indicatif` template.
pub fn styled(bar: ProgressBar, template: &str) -> ProgressBar {
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style),
        Err(_) => bar,
    }
}

pub fn byte_bar(what: &str, bytes: u64) -> ProgressBar {
    let template = "{msg:12} {wide_bar} {bytes}/{total_bytes} {binary_bytes_per_sec} {eta}";
    styled(ProgressBar::new(bytes), template).with_message(what.to_owned())
}

pub fn count_bar(what: &str, count: u64) -> ProgressBar {
    let template = "{msg:12} {wide_bar} {pos}/{len} {eta}";
    styled(ProgressBar::new(count), template).with_message(what.to_owned())
}
