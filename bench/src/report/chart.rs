//! Draws the ratios as an SVG bar chart, with a column for each cluster size.

use std::collections::BTreeSet;

use super::{Report, Row};
use crate::figure::{Metric, number};
use crate::run::{Kind, Peer};

const MARGIN: f64 = 16.0;
const LABELS_WIDTH: f64 = 300.0;
/// The indentation of the label of a synced peer, whose bars are below those of its defaults.
const INDENT: f64 = 16.0;
const COLUMN_WIDTH: f64 = 280.0;
const ROW_HEIGHT: f64 = 17.0;
/// The length of a bar for a ratio of 2.
const DOUBLING_WIDTH: f64 = 30.0;
/// Longer bars are cut off, and end in a point.
const BAR_WIDTH_MAX: f64 = 4.0 * DOUBLING_WIDTH;
/// A peer that takes less than this share of Hark's background load gets a remark.
const SUSTAINED_SHARE: f64 = 0.8;
/// The chart has its own background, so it stays readable if the page's theme differs from the system's.
const STYLE: &str = "<style>
text{font:12px -apple-system,'Segoe UI',Helvetica,Arial,sans-serif;fill:#1f2328}
.title{font-weight:600;font-size:13px}.page{fill:#fff}.stripe{fill:#f6f8fa}
.axis{stroke:#818b98}.grid{stroke:#818b98;opacity:.25}.ahead{fill:#2f81f7}.behind{fill:#e8710a}
@media(prefers-color-scheme:dark){text{fill:#e6edf3}.page{fill:#0d1117}.stripe{fill:#161b22}}
</style>";

#[derive(Debug)]
struct Canvas {
    elements: Vec<String>,
    /// The cluster size of each column.
    columns: BTreeSet<u16>,
    /// The top of the current line.
    y: f64,
}

/// Hark's ratio to one kind of a row's peer.
#[derive(Debug, Clone, Copy)]
struct Bar {
    row: Row,
    peer: Kind,
    ratio: f64,
    /// The peer's background load in MB/s, if it did not sustain that of Hark.
    lighter_background: Option<f64>,
}

pub(crate) fn svg(report: &Report) -> String {
    let mut canvas = Canvas {
        elements: Vec::new(),
        columns: report.samples.iter().map(|(run, _)| run.nodes).collect(),
        y: MARGIN,
    };
    canvas.legend();
    for peer in Peer::ALL {
        let mut rows = report.rows(peer);
        rows.sort_by_key(|row| row.run.load);
        let bars = rows.into_iter().flat_map(|row| bars(report, row));
        let (rates, costs): (Vec<_>, Vec<_>) = bars.partition(|bar| bar.row.metric == Metric::Rate);
        let name = peer.kind();
        canvas.section(
            &format!("Hark ÷ {name}: throughput, higher is better"),
            &rates,
        );
        let subject = match peer {
            Peer::Kafka | Peer::Nats => "time and memory",
            Peer::RabbitMq | Peer::Mosquitto => "time",
        };
        canvas.section(
            &format!("Hark ÷ {name}: {subject}, lower is better"),
            &costs,
        );
    }
    let width = canvas.width();
    let height = canvas.y + MARGIN;
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' viewBox='0 0 {width} {height}' \
         role='img'>\n<title>Hark's benchmark results divided by those of other brokers</title>\n{STYLE}\n\
         <rect class='page' width='{width}' height='{height}' rx='6'/>\n{}\n</svg>\n",
        canvas.elements.join("\n")
    )
}

fn bars(report: &Report, row: Row) -> impl Iterator<Item = Bar> {
    row.peer.kinds().iter().filter_map(move |&peer| {
        let ratio = report.ratio(row, peer)?;
        let background = |run| Some(report.summary(run, Metric::Background)?.median);
        let sustained = background(row.run).unwrap_or_default() * SUSTAINED_SHARE;
        Some(Bar {
            row,
            peer,
            ratio,
            lighter_background: background(row.run.with_kind(peer)).filter(|it| *it < sustained),
        })
    })
}

impl Canvas {
    fn legend(&mut self) {
        for (x, class) in [(MARGIN, "ahead"), (MARGIN + 120.0, "behind")] {
            self.shape(x, 11.0, 0.0, class);
            self.text(x + 16.0, "", &format!("Hark is {class}"));
        }
        self.text(
            LABELS_WIDTH,
            "",
            "Log scale. Hark syncs before an ack, as do RabbitMQ and the peers marked “synced”.",
        );
        self.y += ROW_HEIGHT;
    }

    fn section(&mut self, title: &str, bars: &[Bar]) {
        if bars.is_empty() {
            return;
        }
        self.y += ROW_HEIGHT;
        self.text(MARGIN, "class='title'", title);
        for nodes in self.columns.clone() {
            let name = format!("{nodes} node{}", if nodes == 1 { "" } else { "s" });
            self.text(
                self.axis(nodes),
                "class='title' text-anchor='middle'",
                &name,
            );
        }
        self.y += ROW_HEIGHT + 4.0;
        let top = self.y;
        let mut drawn = BTreeSet::new();
        let labels = bars.iter().map(|bar| bar.row.label());
        for (index, label) in labels.filter(|it| drawn.insert(it.clone())).enumerate() {
            let bars = Vec::from_iter(bars.iter().copied().filter(|bar| bar.row.label() == label));
            self.load(&label, &bars, index % 2 == 0);
        }
        self.scale(top);
    }

    /// Draws the line of one load, and a second one if the synced peer was measured.
    fn load(&mut self, label: &str, bars: &[Bar], is_striped: bool) {
        let (defaults, synced): (Vec<Bar>, Vec<Bar>) =
            bars.iter().partition(|bar| bar.peer == bar.row.peer.kind());
        self.line(MARGIN, label, &defaults, is_striped);
        if let Some(bar) = synced.first() {
            self.line(
                MARGIN + INDENT,
                &format!("÷ {}", bar.peer),
                &synced,
                is_striped,
            );
        }
    }

    fn line(&mut self, x: f64, label: &str, bars: &[Bar], is_striped: bool) {
        if is_striped {
            let y = self.y;
            let width = self.width();
            self.elements.push(format!(
                "<rect class='stripe' y='{y}' width='{width}' height='{ROW_HEIGHT}'/>"
            ));
        }
        self.text(x, "", label);
        for bar in bars {
            self.bar(*bar);
        }
        self.y += ROW_HEIGHT;
    }

    fn bar(&mut self, bar: Bar) {
        let Bar { row, ratio, .. } = bar;
        let x = self.axis(row.run.nodes);
        let (width, tip) = extent(ratio);
        let is_ahead = (ratio > 1.0) == (row.metric == Metric::Rate);
        self.shape(x, width, tip, if is_ahead { "ahead" } else { "behind" });
        let remark = match bar.lighter_background {
            _ if row.is_partial => " (peer timed out)".to_owned(),
            Some(rate) => format!(" (at {rate:.0} MB/s)"),
            None => String::new(),
        };
        let text = number(ratio) + &remark;
        if ratio > 1.0 {
            self.text(x - 5.0, "text-anchor='end'", &text);
        } else {
            self.text(x + 5.0, "", &text);
        }
    }

    /// Draws the vertical lines from `top`, and their values below.
    fn scale(&mut self, top: f64) {
        for nodes in self.columns.clone() {
            for (ratio, name) in [
                (0.0625, "1/16"),
                (0.25, "1/4"),
                (1.0, "1"),
                (4.0, "4"),
                (16.0, "16"),
            ] {
                let x = self.axis(nodes) + extent(ratio).0;
                let y = self.y;
                let class = if name == "1" { "axis" } else { "grid" };
                self.elements
                    .push(format!("<path class='{class}' d='M{x} {top}V{y}'/>"));
                self.text(x, "text-anchor='middle' opacity='.7'", name);
            }
        }
        self.y += ROW_HEIGHT;
    }

    fn shape(&mut self, x: f64, width: f64, tip: f64, class: &str) {
        let y = self.y + 3.0;
        let back = 0.0 - tip;
        self.elements.push(format!(
            "<path class='{class}' d='M{x} {y}h{width:.1}l{tip} 5.5l{back} 5.5H{x}z'/>"
        ));
    }

    fn text(&mut self, x: f64, attributes: &str, text: &str) {
        let y = self.y + 13.0;
        self.elements
            .push(format!("<text x='{x}' y='{y}' {attributes}>{text}</text>"));
    }

    /// Returns the position of the ratio 1 in the column for a cluster size.
    fn axis(&self, nodes: u16) -> f64 {
        LABELS_WIDTH + (self.columns.range(..nodes).count() as f64 + 0.5) * COLUMN_WIDTH
    }

    fn width(&self) -> f64 {
        LABELS_WIDTH + self.columns.len() as f64 * COLUMN_WIDTH + MARGIN
    }
}

/// Returns the signed widths of a bar and of its tip, which is zero unless the bar is cut off.
fn extent(ratio: f64) -> (f64, f64) {
    let width = ratio.log2() * DOUBLING_WIDTH;
    if width.abs() > BAR_WIDTH_MAX {
        (BAR_WIDTH_MAX.copysign(width), 7_f64.copysign(width))
    } else {
        (width, 0.0)
    }
}

#[cfg(test)]
mod tests {
    use super::{Metric, Report, extent, svg};
    use crate::run::{Kind, Load, Run};

    #[test]
    fn reciprocal_ratios_get_bars_of_equal_length() {
        let expected = [(30.0, 0.0), (-30.0, 0.0), (120.0, 7.0), (-120.0, -7.0)];
        assert_eq!([2.0, 0.5, 100.0, 0.01].map(extent), expected);
    }

    #[test]
    fn a_synced_peer_gets_a_bar_below_that_of_its_defaults() {
        let sample = |(kind, rate)| {
            let run = Run::servers(kind, 1).with_load(Load::Produce);
            (run, vec![(Metric::Rate, rate)])
        };
        let samples = [
            (Kind::HarkKafka, 2.0),
            (Kind::Kafka, 4.0),
            (Kind::KafkaSynced, 1.0),
        ];
        let report = Report {
            samples: samples.map(sample).into(),
            ..Report::default()
        };
        let text = svg(&report);
        let places = [">produce", ">0.50<", ">÷ Kafka, synced<", ">2.00<"].map(|it| text.find(it));
        assert!(
            places.iter().all(Option::is_some) && places.is_sorted(),
            "{text}"
        );
    }

    #[test]
    fn a_bar_names_a_background_load_that_the_peer_did_not_sustain() {
        let sample = |(kind, rate)| {
            let run = Run::servers(kind, 1).with_load(Load::Beside);
            (run, vec![(Metric::P50, 1.0), (Metric::Background, rate)])
        };
        let samples = [
            (Kind::Hark, 20.0),
            (Kind::Nats, 19.0),
            (Kind::NatsSynced, 3.0),
        ];
        let report = Report {
            samples: samples.map(sample).into(),
            ..Report::default()
        };
        let text = svg(&report);
        assert!(
            text.contains(">1.00<") && text.contains(">1.00 (at 3 MB/s)<"),
            "{text}"
        );
    }

    #[test]
    fn a_higher_rate_is_drawn_as_ahead_and_a_higher_latency_as_behind() {
        for (load, metric, class) in [
            (Load::Produce, Metric::Rate, "'ahead'"),
            (Load::Delivery, Metric::P50, "'behind'"),
        ] {
            let sample =
                |kind, value| (Run::servers(kind, 1).with_load(load), vec![(metric, value)]);
            let report = Report {
                samples: vec![sample(Kind::HarkKafka, 2.0), sample(Kind::Kafka, 1.0)],
                ..Report::default()
            };
            // The legend has the other occurrence.
            assert_eq!(svg(&report).matches(class).count(), 2);
        }
    }
}
