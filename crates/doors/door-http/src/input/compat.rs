//! Compatibility with the `hark` command of the first release.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use http_api::TopicAnswer;

/// True if a request looks like one from the first release's `hark` command. That command sends no user agent, and
/// fails on topic settings that it does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstReleaseClient(bool);

impl FirstReleaseClient {
    pub(crate) fn new(headers: &HeaderMap) -> Self {
        let accepts_all = headers.get(header::ACCEPT).is_some_and(|it| it == "*/*");
        Self(accepts_all && !headers.contains_key(header::USER_AGENT))
    }

    /// Hides a default `min_isr` from the first release's `hark` command. An explicitly set value is still shown,
    /// because only a newer command can have set it.
    pub fn shown(self, mut answer: TopicAnswer) -> TopicAnswer {
        if self.0 && answer.config.min_isr.is_none() {
            answer.effective.min_isr = None;
        }
        answer
    }
}

impl<S: Send + Sync> FromRequestParts<S> for FirstReleaseClient {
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
    fn only_the_command_of_the_first_release_is_detected() {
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
            let expected = FirstReleaseClient(expected);
            assert_eq!(FirstReleaseClient::new(&headers), expected, "{headers:?}");
        }
    }
}
