//! Benchmark results, as a table or as JSON.

use serde::Serialize;
use terminal::output::Table;
use traffic::histogram::LatencyHistogram;

use super::machine::HardwareLimits;

/// A quantile and its label.
pub(super) type Quantile = (f64, &'static str);

pub(super) const P50: Quantile = (0.5, "p50");
pub(super) const P99: Quantile = (0.99, "p99");
pub(super) const P999: Quantile = (0.999, "p99.9");
pub(super) const MAX: Quantile = (1.0, "max");

#[derive(Debug, Serialize)]
pub(crate) struct Report {
    version: &'static str,
    /// True if a debug build produced the results, which makes them meaningless.
    debug_build: bool,
    cores: usize,
    results: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    name: String,
    value: f64,
    unit: &'static str,
    shown: String,
    /// A comparison with the baseline, or a note, printed next to the value.
    beside: String,
}

impl Report {
    pub(super) fn new(limits: &HardwareLimits) -> Self {
        let mut report = Self {
            version: env!("CARGO_PKG_VERSION"),
            debug_build: cfg!(debug_assertions),
            cores: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
            results: Vec::new(),
        };
        report.rate("machine: 1 MiB write + fdatasync", limits.large_writes, "");
        report.millis(
            "machine: 4 KiB write + fdatasync, p50",
            limits.small_write_ms,
            "",
        );
        report.rate("machine: memory copy", limits.memory_copy, "");
        report
    }

    pub(super) fn rate(&mut self, name: &str, bytes_per_second: f64, beside: &str) {
        let shown = super::rate(bytes_per_second);
        self.push(name, bytes_per_second, "bytes/s", shown, beside);
    }

    pub(super) fn millis(&mut self, name: &str, millis: f64, beside: &str) {
        let digits = if millis < 10.0 { 3 } else { 0 };
        let shown = format!("{millis:.digits$} ms");
        self.push(name, millis, "ms", shown, beside);
    }

    /// Adds a row for each of these quantiles, named `NAME, p50` and so on.
    pub(super) fn quantiles(
        &mut self,
        name: &str,
        times: &LatencyHistogram,
        quantiles: &[Quantile],
        beside: &str,
    ) {
        for (quantile, label) in quantiles {
            self.millis(
                &format!("{name}, {label}"),
                times.quantile_ms(*quantile),
                beside,
            );
        }
    }

    pub(super) fn bytes(&mut self, name: &str, bytes: f64, beside: &str) {
        let shown = terminal::units::Size(bytes as u64).to_string();
        self.push(name, bytes, "bytes", shown, beside);
    }

    pub(super) fn count(&mut self, name: &str, count: u64) {
        self.push(name, count as f64, "", count.to_string(), "");
    }

    pub(super) fn table(&self) -> Table {
        let mut table = Table::new(&["WHAT", "RESULT", "BESIDE"]);
        for row in &self.results {
            table.row([&row.name, &row.shown, &row.beside]);
        }
        table
    }

    fn push(&mut self, name: &str, value: f64, unit: &'static str, shown: String, beside: &str) {
        let name = name.to_owned();
        let beside = beside.to_owned();
        self.results.push(Row {
            name,
            value,
            unit,
            shown,
            beside,
        });
    }
}
