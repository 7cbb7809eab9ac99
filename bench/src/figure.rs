//! Measured quantities, their statistics and their formatting.

use std::time::Duration;

use hdrhistogram::Histogram;

use crate::meter::CpuTime;

/// The results of one run, in the units of [`Metric::unit`].
pub(crate) type Figures = Vec<(Metric, f64)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Metric {
    Rate,
    /// Latency of an acknowledgement, a delivery or a take.
    P50,
    P99,
    P999,
    /// CPU time of all servers per message.
    ServerCpu,
    /// CPU time of this program per message.
    ClientCpu,
    /// The share of the JIT compilers in the CPU time of client and servers.
    Compiler,
    /// The rate that the background publisher achieved.
    Background,
    /// The number of jobs that the workers of a queue drained.
    Backlog,
    /// The time from a consumer's assignment to its first message.
    FirstMessage,
    /// Bytes that the servers read from disk, relative to the consumed payload.
    DiskReads,
    /// Bytes that the servers write to disk, extrapolated to a day.
    DiskWrites,
    /// Bytes that the servers wrote to disk for each byte of published payload.
    WriteAmplification,
    /// The longest time without any acknowledgement.
    Outage,
    /// The number of acknowledged messages that are missing after a crash, or of messages that subscribers skipped.
    Lost,
    /// The number of deliveries that were duplicates or came after a later message.
    OutOfOrder,
    /// The number of deliveries that were still missing at the timeout.
    Undelivered,
    /// The number of publishes that were still unacknowledged at the timeout.
    Unacknowledged,
    /// The number of deliveries that repeated an earlier one.
    Duplicates,
    /// The time after which an unfinished set-up was abandoned.
    SetupTimeout,
    /// The number of subscribers whose subscription ended early.
    Disconnected,
    /// The time from the end of the publisher's schedule to the last delivery.
    CatchUp,
    Start,
    IdleMemory,
    PeakMemory,
}

impl Metric {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Rate => "rate",
            Self::P50 => "p50",
            Self::P99 => "p99",
            Self::P999 => "p99.9",
            Self::ServerCpu => "servers",
            Self::ClientCpu => "client",
            Self::Background => "background",
            Self::Backlog => "backlog",
            Self::FirstMessage => "first message",
            Self::DiskReads => "from disk",
            Self::DiskWrites => "written",
            Self::WriteAmplification => "written ÷ payload",
            Self::Outage => "outage",
            Self::Lost => "lost",
            Self::OutOfOrder => "repeated or out of order",
            Self::Undelivered => "undelivered",
            Self::Unacknowledged => "unacknowledged",
            Self::Duplicates => "duplicates",
            Self::SetupTimeout => "set-up timed out after",
            Self::Disconnected => "disconnected",
            Self::CatchUp => "catch-up",
            Self::Compiler => "JIT",
            Self::Start => "start to first ack",
            Self::IdleMemory => "idle memory",
            Self::PeakMemory => "peak memory",
        }
    }

    /// Returns the suffix for a value.
    pub(crate) const fn unit(self) -> &'static str {
        match self {
            Self::Rate => "/s",
            Self::P50 | Self::P99 | Self::P999 | Self::FirstMessage => " ms",
            Self::ServerCpu | Self::ClientCpu => " µs",
            Self::Background => " MB/s",
            Self::DiskWrites => " GB a day",
            Self::Backlog
            | Self::WriteAmplification
            | Self::Lost
            | Self::OutOfOrder
            | Self::Undelivered
            | Self::Unacknowledged
            | Self::Duplicates
            | Self::Disconnected => "",
            Self::DiskReads | Self::Compiler => " %",
            Self::Outage | Self::Start | Self::CatchUp | Self::SetupTimeout => " s",
            Self::IdleMemory | Self::PeakMemory => " MB",
        }
    }

    /// Returns whether an MQTT run with this metric has timed out.
    pub(crate) const fn is_timeout(self) -> bool {
        matches!(
            self,
            Self::Undelivered | Self::Unacknowledged | Self::SetupTimeout
        )
    }

    pub(crate) fn format(self, value: f64) -> String {
        number(value) + self.unit()
    }
}

/// Returns the rate, and the CPU time per message.
pub(crate) fn throughput(messages: u64, took: Duration, used: CpuTime) -> Figures {
    let mut figures = vec![(Metric::Rate, messages as f64 / took.as_secs_f64())];
    figures.extend(cost(messages, used));
    figures
}

/// Returns the CPU time per message.
pub(crate) fn cost(messages: u64, used: CpuTime) -> [(Metric, f64); 2] {
    [
        (Metric::ServerCpu, used.servers),
        (Metric::ClientCpu, used.client),
    ]
    .map(|(metric, time)| (metric, time.as_secs_f64() * 1e6 / messages as f64))
}

/// Returns the percentiles of a histogram of microseconds.
pub(crate) fn latency(times: &Histogram<u64>) -> [(Metric, f64); 3] {
    [
        (Metric::P50, 0.5),
        (Metric::P99, 0.99),
        (Metric::P999, 0.999),
    ]
    .map(|(metric, quantile)| (metric, times.value_at_quantile(quantile) as f64 / 1e3))
}

/// Formats the figures of a run as one line.
pub(crate) fn list(figures: &Figures) -> String {
    let texts = figures
        .iter()
        .map(|(metric, value)| format!("{} {}", metric.name(), metric.format(*value)));
    texts.collect::<Vec<_>>().join(", ")
}

/// Formats a non-negative number with three significant digits, or two below 1.
pub(crate) fn number(value: f64) -> String {
    if !value.is_normal() {
        return value.to_string();
    }
    let magnitude = value.log10().floor() as i32;
    let decimals = if magnitude < 0 { 1 } else { 2 } - magnitude;
    if let Ok(decimals) = usize::try_from(decimals) {
        return format!("{value:.decimals$}");
    }
    let step = 10_f64.powi(-decimals);
    let mut text = format!("{:.0}", (value / step).round() * step);
    for position in (1..text.len() - 2).rev().step_by(3) {
        text.insert(position, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::number;

    #[test]
    fn numbers_are_rounded_and_grouped() {
        let values = [0.0, 0.0123, 1.234, 123.4, 1234.0, 123_456.0, 999_999.0];
        let expected = ["0", "0.012", "1.23", "123", "1,230", "123,000", "1,000,000"];
        assert_eq!(values.map(number), expected);
    }
}
