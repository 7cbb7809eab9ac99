//! Writes the Prometheus text format or OpenMetrics. Unlike OpenMetrics, the Prometheus format includes `_total` in a
//! counter's HELP and TYPE lines, and has no `# EOF`.

use std::fmt::{Debug, Display, Write as _};
use std::iter::once;

use broker::{Client, Resource};
use model::TopicName;

use super::SERIES_MAX;

/// A page of metrics. Every name gets the prefix `hark_`.
#[derive(Debug, Default)]
pub(super) struct MetricsPage {
    text: String,
    is_open_metrics: bool,
    name: String,
    /// The client that requested the page. Samples of resources that are hidden from it are left out.
    reader: Option<Client>,
}

impl MetricsPage {
    pub(super) fn new(is_open_metrics: bool) -> Self {
        Self {
            is_open_metrics,
            ..Self::default()
        }
    }

    pub(super) fn for_reader(self, reader: &Client) -> Self {
        let reader = Some(reader.clone());
        Self { reader, ..self }
    }

    pub(super) fn counter(&mut self, name: &str, help: &str) -> &mut Self {
        self.describe("counter", name, "_total", help)
    }

    pub(super) fn gauge(&mut self, name: &str, help: &str) -> &mut Self {
        self.describe("gauge", name, "", help)
    }

    /// Adds the only sample of the current metric.
    pub(super) fn value(&mut self, number: impl Debug) {
        let _ = writeln!(self.text, "{} {number:?}", self.name);
    }

    pub(super) fn labelled(&mut self, labels: &[(&str, &dyn Display)], number: impl Debug) {
        if labels
            .iter()
            .any(|(name, value)| self.is_hidden(name, *value))
        {
            return;
        }
        let labels = (labels.iter()).map(|(name, value)| format!("{name}=\"{}\"", escaped(*value)));
        let labels = Vec::from_iter(labels).join(",");
        let _ = writeln!(self.text, "{}{{{labels}}} {number:?}", self.name);
    }

    /// Adds a sample for each of the first [`SERIES_MAX`] topics that the reader may see.
    pub(super) fn by_topic(&mut self, samples: impl IntoIterator<Item = (TopicName, usize)>) {
        let samples = samples.into_iter();
        let visible = samples.filter(|(topic, _)| !self.is_hidden("topic", topic));
        for (topic, number) in Vec::from_iter(visible.take(SERIES_MAX)) {
            self.labelled(&[("topic", &topic)], number);
        }
    }

    pub(super) fn finish(self) -> String {
        self.text + if self.is_open_metrics { "# EOF\n" } else { "" }
    }

    fn is_hidden(&self, label: &str, value: &dyn Display) -> bool {
        let Some(reader) = &self.reader else {
            return false;
        };
        match label {
            "topic" => {
                let topic = value.to_string().parse();
                topic.is_ok_and(|it| reader.is_hidden(Resource::Topic(&it)))
            }
            "group" | "queue" => reader.is_hidden(Resource::Group(&value.to_string())),
            _ => false,
        }
    }

    fn describe(&mut self, kind: &str, name: &str, suffix: &str, help: &str) -> &mut Self {
        self.name = format!("hark_{name}{suffix}");
        let suffix = if self.is_open_metrics { "" } else { suffix };
        let _ = writeln!(self.text, "# HELP hark_{name}{suffix} {help}");
        let _ = writeln!(self.text, "# TYPE hark_{name}{suffix} {kind}");
        self
    }
}

/// Escapes a label's value. The format would allow control characters, but a client may have chosen them to affect the
/// terminal of an operator. So they become text such as `\u{1b}`.
fn escaped(value: &dyn Display) -> String {
    let mut text = String::new();
    for character in value.to_string().chars() {
        match character {
            '\\' | '"' | '\n' => text.extend(character.escape_default()),
            _ if character.is_control() => {
                text.extend(once('\\').chain(character.escape_unicode()));
            }
            _ => text.push(character),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_has_no_control_characters() {
        assert_eq!(escaped(&"ä\x1b[2J\r\u{9b}"), r"ä\\u{1b}[2J\\u{d}\\u{9b}");
    }

    #[test]
    fn counter_metadata_has_the_total_suffix_except_in_open_metrics() {
        for (is_open_metrics, a, end) in [(false, "a_total", ""), (true, "a", "# EOF\n")] {
            let mut page = MetricsPage::new(is_open_metrics);
            page.counter("a", "Some");
            page.labelled(&[("x", &"\"\\\n"), ("y", &7)], 1);
            page.gauge("b", "Size").value(2.0);
            let expected = format!(
                r#"# HELP hark_{a} Some
# TYPE hark_{a} counter
hark_a_total{{x="\"\\\n",y="7"}} 1
# HELP hark_b Size
# TYPE hark_b gauge
hark_b 2.0
{end}"#
            );
            assert_eq!(page.finish(), expected);
        }
    }
}
