//! Renders a report as one self-contained HTML page without scripts. `maud` escapes all text.

use maud::{DOCTYPE, Html, html};

use crate::plot::{Axis, Line, Plot};
use crate::timeline::Point;
use crate::{Report, Section, Verdict};

const STYLE: &str = include_str!("report.css");
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";
const ROWS_MAX: usize = 2_000;
/// The number of points between two ticks of the percentile plot, such as 99 % and 99.9 %.
const POINTS_PER_NINE: u8 = 12;

impl Report {
    pub fn html(&self) -> String {
        let class = match self.verdict {
            Verdict::Correct => "correct",
            Verdict::Wrong => "wrong",
            Verdict::Partial | Verdict::Unchecked => "unchecked",
        };
        let topic = self.runs.first().map_or("", |run| &run.topic);

        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta http-equiv="Content-Security-Policy" content=(POLICY);
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { "Hark report: " (topic) }
                    style { (Html::from_already_escaped_const(STYLE)) }
                }
                body {
                    h1 { "Hark report: " (topic) }
                    p.verdict.(class) { (self.headline()) }
                    dl { @for (name, text) in self.summary() { dt { (name) } dd { (text) } } }
                    @if !self.timeline.is_empty() {
                        (self.throughput().figure())
                        (self.latency().figure())
                        (self.percentiles().figure())
                    }
                    @for section in self.sections(ROWS_MAX) { (table(&section)) }
                }
            }
        };
        page.into_string()
    }

    fn throughput(&self) -> Plot<'_> {
        let lines = vec![
            self.line("acknowledged", |it| {
                self.acknowledgement_ms
                    .and(Some(it.acknowledged_per_second))
            }),
            self.line("delivered", |it| {
                self.delivery_ms.and(Some(it.delivered_per_second))
            }),
        ];
        let most = values(&lines).fold(1.0, f64::max);
        self.over_time(
            "Messages per second, delivered to each receiver",
            Axis::linear(most * 1.1, ""),
            lines,
        )
    }

    fn latency(&self) -> Plot<'_> {
        let lines = vec![
            self.line("acknowledged", |it| it.acknowledgement_p99_ms),
            self.line("delivered", |it| it.delivery_p99_ms),
        ];
        let y = Axis::logarithmic(values(&lines), " ms");
        self.over_time("Latency over time, 99th percentile", y, lines)
    }

    /// Plots latency by percentile. Each tick adds a nine (90 %, 99 %, …), which emphasises the tail.
    fn percentiles(&self) -> Plot<'_> {
        let names = ["0 %", "90 %", "99 %", "99.9 %", "99.99 %"];
        let nines = (0..=4 * POINTS_PER_NINE).map(|it| f64::from(it) / f64::from(POINTS_PER_NINE));
        let lines = ["acknowledged", "delivered"].into_iter().zip(&self.waits);
        let lines = Vec::from_iter(lines.map(|(name, waits)| {
            let point = |at| (at, waits.quantile(1.0 - 0.1_f64.powf(at)));
            let points = nines.clone().map(point).collect();
            Line { name, points }
        }));
        Plot {
            title: "Latency by percentile",
            x: Axis::named(&names),
            y: Axis::logarithmic(values(&lines), " ms"),
            lines,
            bands: Vec::new(),
            marks: Vec::new(),
        }
    }

    fn line(&self, name: &'static str, value: impl Fn(&Point) -> Option<f64>) -> Line {
        let point = |it: &Point| (seconds(it.at_ms), value(it));
        let points = self.timeline.iter().map(point).collect();
        Line { name, points }
    }

    fn over_time(&self, title: &'static str, y: Axis, lines: Vec<Line>) -> Plot<'_> {
        let outages = self.outages.iter();
        let faults = self.faults.iter();
        let bands = outages.map(|it| (seconds(it.from_ms), seconds(it.to_ms)));
        let marks = faults.map(|it| (seconds(it.at_ms), it.what.as_str()));
        let last = self.timeline.last();
        let last = last.map_or(0, |it| it.at_ms + self.step_ms / 2);
        Plot {
            title,
            x: Axis::linear(seconds(last.min(self.duration_ms)), " s"),
            y,
            lines,
            bands: bands.collect(),
            marks: marks.collect(),
        }
    }
}

fn table(section: &Section) -> Html {
    let is_wrong = |row: &[String]| {
        let mut cells = section.header.iter().zip(row);
        cells.any(|(name, cell)| *name == "result" && cell.starts_with("WRONG"))
    };
    html! {
        h2 { (section.title) }
        div.table {
            table {
                tr { @for name in &section.header { th { (name) } } }
                @for row in &section.rows {
                    tr.wrong[is_wrong(row)] { @for cell in row { td { (cell) } } }
                }
            }
        }
    }
}

fn values(lines: &[Line]) -> impl Iterator<Item = f64> + Clone {
    let points = lines.iter().flat_map(|line| &line.points);
    points.filter_map(|(_, value)| *value)
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}
