//! Line plots as SVG.

use maud::{Html, html};

use crate::tables::grouped;

const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 260.0;
/// The edges of the plot area, in SVG units.
const LEFT: f64 = 72.0;
const RIGHT: f64 = WIDTH - 28.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = HEIGHT - 28.0;

pub(crate) struct Plot<'a> {
    pub title: &'a str,
    pub x: Axis,
    pub y: Axis,
    pub lines: Vec<Line>,
    /// Shaded x ranges.
    pub bands: Vec<(f64, f64)>,
    /// Vertical marker lines, each with an x position and a tooltip.
    pub marks: Vec<(f64, &'a str)>,
}

/// A data series. `name` is also its CSS class, and a `None` value leaves a gap.
pub(crate) struct Line {
    pub name: &'static str,
    pub points: Vec<(f64, Option<f64>)>,
}

/// An axis that spans from its first tick to `end`.
pub(crate) struct Axis {
    ticks: Vec<(f64, String)>,
    end: f64,
    is_logarithmic: bool,
}

impl Axis {
    pub(crate) fn linear(most: f64, unit: &str) -> Self {
        let end = most.max(0.01);
        let power = 10_f64.powf((end / 8.0).log10().floor());
        let mut steps = [1.0, 2.0, 5.0].into_iter().map(|times| times * power);
        let step = steps.find(|step| end / step <= 8.0).unwrap_or(10.0 * power);
        let ticks = (0..=8).map(|count| f64::from(count) * step);
        Self {
            ticks: ticks
                .filter(|at| *at <= end)
                .map(|at| (at, label(at, unit)))
                .collect(),
            end,
            is_logarithmic: false,
        }
    }

    /// Creates an axis that covers `values`, with ticks at powers of ten.
    pub(crate) fn logarithmic(values: impl Iterator<Item = f64> + Clone, unit: &str) -> Self {
        let powers = values.map(|value| value.max(0.001).log10());
        let first = powers.clone().reduce(f64::min).unwrap_or(0.0).floor() as i32;
        let last = (powers.reduce(f64::max).unwrap_or(0.0).ceil() as i32).max(first + 1);
        let ticks = (first..=last).map(|power| 10_f64.powi(power));
        Self {
            ticks: ticks.map(|at| (at, label(at, unit))).collect(),
            end: 10_f64.powi(last),
            is_logarithmic: true,
        }
    }

    pub(crate) fn named(names: &[&str]) -> Self {
        let ticks = (0_u8..)
            .zip(names)
            .map(|(at, name)| (f64::from(at), (*name).to_owned()));
        Self {
            ticks: ticks.collect(),
            end: names.len() as f64 - 1.0,
            is_logarithmic: false,
        }
    }

    /// Maps a value to an SVG coordinate between `from` and `to`.
    fn place(&self, value: f64, from: f64, to: f64) -> f64 {
        let start = self.ticks.first().map_or(0.0, |(at, _)| *at);
        let scaled = |it: f64| if self.is_logarithmic { it.ln() } else { it };
        let part = (scaled(value.clamp(start, self.end)) - scaled(start))
            / (scaled(self.end) - scaled(start));
        ((from + part * (to - from)) * 10.0).round() / 10.0
    }
}

impl Plot<'_> {
    pub(crate) fn figure(&self) -> Html {
        let x = |at| self.x.place(at, LEFT, RIGHT);
        let y = |at| self.y.place(at, BOTTOM, TOP);
        let has_values = |line: &&Line| line.points.iter().any(|(_, value)| value.is_some());
        let lines = Vec::from_iter(self.lines.iter().filter(has_values));

        html! {
            figure {
                figcaption {
                    h2 { (self.title) }
                    @for line in &lines { span class=(line.name) { (line.name) } }
                    @if !self.bands.is_empty() { span.outage { "without service" } }
                    @if !self.marks.is_empty() { span.fault { "fault" } }
                }
                svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } role="img" aria-label=(self.title) {
                    @for (from, to) in &self.bands {
                        rect.outage x=(x(*from)) y=(TOP) width=((x(*to) - x(*from)).max(1.0)) height=(BOTTOM - TOP) {}
                    }
                    @for (at, text) in &self.y.ticks {
                        line.grid x1=(LEFT) x2=(RIGHT) y1=(y(*at)) y2=(y(*at)) {}
                        text x=(LEFT - 8.0) y=(y(*at) + 4.0) text-anchor="end" { (text) }
                    }
                    @for (at, text) in &self.x.ticks {
                        line.grid x1=(x(*at)) x2=(x(*at)) y1=(BOTTOM) y2=(BOTTOM + 5.0) {}
                        text x=(x(*at)) y=(BOTTOM + 20.0) text-anchor="middle" { (text) }
                    }
                    @for (at, text) in &self.marks {
                        line.fault x1=(x(*at)) x2=(x(*at)) y1=(TOP) y2=(BOTTOM) { title { (text) } }
                    }
                    @for line in lines.iter().rev() { path class=(line.name) d=(path(line, x, y)) {} }
                }
            }
        }
    }
}

/// Returns the SVG path of a series. An isolated point becomes a zero-length segment, which round line caps make
/// visible.
fn path(line: &Line, x: impl Fn(f64) -> f64, y: impl Fn(f64) -> f64) -> String {
    let mut path = String::new();
    for stretch in line.points.split(|(_, value)| value.is_none()) {
        for (index, (at, value)) in stretch.iter().enumerate() {
            let point = format!("{} {}", x(*at), y(value.unwrap_or(0.0)));
            if index == 0 {
                path += &format!("M{point}");
            }
            path += &format!("L{point}");
        }
    }
    path
}

fn label(value: f64, unit: &str) -> String {
    if value < 1000.0 {
        format!("{}{unit}", (value * 1000.0).round() / 1000.0)
    } else {
        format!("{}{unit}", grouped(value.round() as u64))
    }
}
