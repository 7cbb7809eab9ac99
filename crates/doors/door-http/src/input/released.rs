//! Commands of earlier releases.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use http_api::TopicAnswer;

/// Whether a request comes from the `hark` command of the first release. It names no agent, and refuses an answer with
/// settings of topics that it does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OfFirstRelease(bool);

impl OfFirstRelease {
    pub(crate) fn new(headers: &HeaderMap) -> Self {
        let accepts_all = headers.get(header::ACCEPT).is_some_and(|it| it == "*/*");
        Self(accepts_all && !headers.contains_key(header::USER_AGENT))
    }

    /// The answer as the client understands it. A setting that somebody chose stays: only newer commands can have.
    pub(crate) fn shown(self, mut answer: TopicAnswer) -> TopicAnswer {
        if self.0 && answer.config.min_isr.is_none() {
            answer.effective.min_isr = None;
        }
        answer
    }
}

impl<S: Send + Sync> FromRequestParts<S> for OfFirstRelease {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::new(&parts.headers))
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn other_clients_are_told_apart() {
        let cases = [
            (Some("*/*"), None, true),
            (Some("*/*"), Some("curl/8.5.0"), false),
            (None, None, false),
        ];
        for (accept, agent, expected) in cases {
            let mut headers = HeaderMap::new();
            for (name, value) in [(header::ACCEPT, accept), (header::USER_AGENT, agent)] {
                let value = value.map(HeaderValue::from_static);
                value.map(|value| headers.insert(name, value));
            }
            let expected = OfFirstRelease(expected);
            assert_eq!(OfFirstRelease::new(&headers), expected, "{headers:?}");
        }
    }
}
