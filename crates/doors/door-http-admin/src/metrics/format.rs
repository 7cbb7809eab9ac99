//! Content negotiation between the Prometheus text format and OpenMetrics.

use axum::http::{HeaderMap, header};

pub(super) const PLAIN: &str = "text/plain; version=0.0.4; charset=utf-8";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The draft version that older scrapers request. The output is the same as for 1.0.0.
const OPEN_METRICS_DRAFT: &str = "application/openmetrics-text; version=0.0.1; charset=utf-8";

/// Returns the content type that the client prefers. OpenMetrics is sent only on explicit request.
pub(super) fn wanted(headers: &HeaderMap) -> &'static str {
    let accepts = headers.get_all(header::ACCEPT).iter();
    let accepts = accepts.filter_map(|accept| accept.to_str().ok());
    let mut best = (0.0, PLAIN);
    for range in accepts.flat_map(|accept| accept.split(',')) {
        if let Some((quality, format)) = offered(range)
            && quality > best.0
        {
            best = (quality, format);
        }
    }
    best.1
}

fn offered(range: &str) -> Option<(f32, &'static str)> {
    let mut parts = range.split(';').map(str::trim);
    let media = parts.next().unwrap_or_default().to_ascii_lowercase();
    let mut quality = 1.0;
    let mut version = None;
    for (name, value) in parts.filter_map(|part| part.split_once('=')) {
        match name.trim().to_ascii_lowercase().as_str() {
            "q" => quality = value.trim().parse().unwrap_or(0.0),
            "version" => version = Some(value.trim().trim_matches('"')),
            _ => {}
        }
    }
    let format = match (media.as_str(), version) {
        ("application/openmetrics-text", None | Some("1.0.0")) => OPEN_METRICS,
        ("application/openmetrics-text", Some("0.0.1")) => OPEN_METRICS_DRAFT,
        ("text/plain", None | Some("0.0.4")) | ("text/*" | "*/*", _) => PLAIN,
        _ => return None,
    };
    Some((quality, format))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_gets_the_format_that_it_prefers() {
        let plain = [
            "",
            "*/*",
            "text/plain",
            "text/plain;version=0.0.4",
            "application/json",
            "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
            "application/openmetrics-text;version=2.0.0,text/plain;q=0.1",
            "application/openmetrics-text;q=0, */*",
            "application/openmetrics-text;q=0.3, text/plain;q=0.5",
        ];
        let open_metrics = [
            "application/openmetrics-text",
            "Application/OpenMetrics-Text; Version=\"1.0.0\"",
            "text/plain;q=0.3, application/openmetrics-text;q=0.5",
            // Prometheus 2 and 3.
            "application/openmetrics-text;version=1.0.0;q=0.5,application/openmetrics-text;version=0.0.1;q=0.4,\
             text/plain;version=0.0.4;q=0.3,*/*;q=0.2",
            "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,\
             application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=1.0.0;escaping=allow-utf-8;q=0.3,\
             text/plain;version=0.0.4;q=0.2,*/*;q=0.1",
        ];
        // Prometheus before OpenMetrics 1.0.
        let draft = [
            "application/openmetrics-text; version=0.0.1,text/plain;version=0.0.4;q=0.5,*/*;q=0.1",
        ];
        for (accepts, expected) in [
            (&plain[..], PLAIN),
            (&open_metrics, OPEN_METRICS),
            (&draft, OPEN_METRICS_DRAFT),
        ] {
            for accept in accepts {
                let mut headers = HeaderMap::new();
                if !accept.is_empty() {
                    headers.insert(header::ACCEPT, accept.parse().unwrap());
                }
                assert_eq!(wanted(&headers), expected, "{accept}");
            }
        }
    }
}
