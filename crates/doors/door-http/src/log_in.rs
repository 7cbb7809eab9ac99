//! Extracts the credentials of an HTTP request.

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::Response;
use door::{Door, IncomingClient};
use listener_http::Connection;
use listener_http::client_headers::{forwarded_for, proof, user_agent};
use login::LoginProof;

use crate::error::TOKEN_CHALLENGE;
use crate::route::HEALTH_PATHS;

/// Routes whose clients may be unable to set headers: browsers, and the senders of webhooks. These routes accept a
/// token in the query (RFC 6750, section 2.3).
const QUERY_TOKEN_ROUTES: [&str; 3] = [
    "/topics/{topic}/stream",
    "/topics/{topic}/ws",
    "/topics/{topic}/records",
];
const PARAMETER: &str = "access_token=";
const X_REQUESTED_WITH: HeaderName = HeaderName::from_static("x-requested-with");

/// Returns the client to authenticate, or `None` if the request needs no login. Also removes an access token from the
/// query.
pub(crate) fn visitor(
    door: &Door,
    request: &mut Parts,
    route: &str,
    from: &Connection,
) -> Option<IncomingClient> {
    // CORS preflight requests carry no credentials. No route handles OPTIONS, so this exposes nothing.
    if HEALTH_PATHS.contains(&route) || request.method == Method::OPTIONS {
        return None;
    }
    let headers = &request.headers;
    let mut visitor = door.visitor(
        from,
        proof(headers),
        user_agent(headers),
        forwarded_for(headers),
    );
    if QUERY_TOKEN_ROUTES.contains(&route)
        && let Some(proof) = take_token(&mut request.uri)
    {
        visitor.proof = proof;
    }
    Some(visitor)
}

pub(crate) fn take_token(uri: &mut Uri) -> Option<LoginProof> {
    let parameters = uri.query().filter(|it| it.contains(PARAMETER))?.split('&');
    let (tokens, others): (Vec<&str>, _) = parameters.partition(|it| it.starts_with(PARAMETER));
    let proof = match tokens[..] {
        [] => return None,
        [token] => LoginProof::of_token(token.strip_prefix(PARAMETER)?),
        _ => LoginProof::Malformed("a request has one 'access_token'"),
    };
    *uri = format!("{}?{}", uri.path(), others.join("&"))
        .parse()
        .ok()?;
    Some(proof)
}

/// Returns whether the request comes from a page with its own login form, which says so with `X-Requested-With`.
pub(crate) fn has_own_form(headers: &HeaderMap) -> bool {
    headers.contains_key(X_REQUESTED_WITH)
}

/// Removes the `Basic` challenge from a 401 response. Otherwise a browser would open its own login dialog, and remember
/// the password.
pub(crate) fn withdraw_password_challenge(response: &mut Response) {
    if response.status() == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static(TOKEN_CHALLENGE);
        let headers = response.headers_mut();
        headers.insert(header::WWW_AUTHENTICATE, challenge);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_never_see_a_token() {
        let rows = [
            ("/s", "/s", false),
            (
                "/s?from=0&x_access_token=t",
                "/s?from=0&x_access_token=t",
                false,
            ),
            ("/s?access_token=t", "/s?", true),
            (
                "/s?a=1&access_token=t&b=2&access_token=",
                "/s?a=1&b=2",
                true,
            ),
        ];
        for (before, after, has_token) in rows {
            let mut uri = Uri::from_static(before);
            assert_eq!(take_token(&mut uri).is_some(), has_token, "{before}");
            assert_eq!(uri, after);
        }
    }
}
