use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use super::*;
use crate::testing::{client_of, serve};
use crate::{Backoff, CallError, Client, Request};

const HAPROXY_503: &str =
    "<h1>503 Service Unavailable</h1>\nNo server is available to handle this request.";
const ENVOY_503: &str = "upstream connect error or disconnect/reset before headers";

/// A status, header lines that end with CRLF, and a body.
type Response = (u16, &'static str, &'static str);

const SUCCESS: Response = (200, "", "7");
const BAD_GATEWAY: Response = (502, "", "");

/// A server that sends its responses in order, and then repeats the last one.
struct ScriptedServer {
    url: String,
    /// The request lines received so far.
    requests: Arc<Mutex<Vec<String>>>,
}

impl ScriptedServer {
    fn start(responses: &[Response]) -> Self {
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let seen = Arc::clone(&requests);
        let mut script = responses.to_vec();
        let address = serve(move |request| {
            seen.lock().push(request.head[0].clone());
            let (status, headers, body) = script[0];
            script.drain(..usize::from(script.len() > 1));
            request.respond(status, headers, body);
        });
        let url = format!("http://{address}");
        Self { url, requests }
    }
}

fn client(responses: &[Response]) -> Client {
    client_of(ScriptedServer::start(responses).url)
}

/// Sends a request, and retries for up to a minute.
async fn call(client: &Client, method: fn(&[&str]) -> Request) -> Result<u8, CallError> {
    let backoff = Backoff::lasting(Duration::from_secs(60));
    client.call_with(&method(&["a"]), backoff).await
}

#[tokio::test]
async fn reads_are_retried_and_changes_only_if_they_were_not_forwarded() {
    let gateway_json = r#"{"error":{"code":"BadGateway","message":"no"}}"#;
    // Columns: the status, the body, and whether a write is retried.
    let rows = [
        (502, "", false),
        (502, gateway_json, false),
        (503, ENVOY_503, false),
        (503, HAPROXY_503, true),
        (503, "no healthy upstream", true),
        (504, "", false),
        (408, "", true),
        (429, "", true),
        (520, "", false),
        (521, "", true),
        (522, "", false),
        (523, "", true),
        (524, "", false),
    ];
    let check = async |(status, body, is_retried): (u16, &'static str, bool)| {
        let client = || client(&[(status, "", body), SUCCESS]);
        assert_eq!(call(&client(), Request::get).await, Ok(7), "{status}");
        match call(&client(), Request::post).await {
            Ok(_) => assert!(is_retried, "{status} {body}"),
            Err(error) => {
                assert!(!is_retried && error.may_have_executed(), "{error}");
                assert!(error.to_string().contains("outcome is unknown"), "{error}");
            }
        }
    };
    futures_util::future::join_all(rows.map(check)).await;
}

#[tokio::test]
async fn a_write_reports_an_unknown_outcome_even_if_its_retry_is_refused() {
    for (method, is_unknown) in [
        (Request::patch as fn(&[&str]) -> _, true),
        (Request::get, false),
    ] {
        let error = call(&client(&[(504, "", ""), (403, "", "")]), method).await;
        let message = error.unwrap_err().to_string();
        assert!(message.contains("403"), "{message}");
        assert_eq!(message.contains("outcome is unknown"), is_unknown);
    }
}

#[tokio::test]
async fn web_pages_and_redirects_from_a_proxy_are_explained_and_not_retried() {
    let html = "content-type: Text/HTML; charset=utf-8\r\n";
    let sign_in = "location: https://ann:secret@sso.example/in?state=secret\r\n";
    let rows = [
        (
            200,
            html,
            "<TITLE>\n Sign\u{1b} in </TITLE>",
            "sign-in page",
        ),
        (200, "", "\n<!doctype html>", "web page"),
        (301, "location: /other\r\n", "", "/other: hark follows no"),
        (302, sign_in, "", "to https://sso.example/in: "),
        (308, "", "", "follows no redirects"),
        (
            400,
            html,
            "The plain HTTP request was sent to HTTPS port",
            "https://",
        ),
        (
            400,
            "",
            "Client sent an HTTP request to an HTTPS server.",
            "https://",
        ),
        (400, "", "", "proxy's log"),
        (401, "", "", "NAME:PASSWORD@HOST"),
        (
            403,
            html,
            "<title>Blocked</title>",
            "(\"Blocked\"): the proxy refuses",
        ),
        (404, "", r#"{"message":"no Route matched"}"#, "path prefix"),
        (405, "", "", "PATCH"),
        (407, "", "", "forward proxy"),
        (413, "", "", "client_max_body_size"),
        (414, "", "", "too long"),
        (431, "", "", "too long"),
        (500, "", "", "proxy's log"),
        (526, "", "", "certificate"),
    ];
    for (status, headers, body, expected) in rows {
        let error = call(&client(&[(status, headers, body), SUCCESS]), Request::get).await;
        let message = error.unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
        assert!(!message.contains("secret") && !message.contains('\u{1b}'));
    }
}

#[test]
fn retry_after_is_seconds_or_a_date() {
    let rows = [
        ("3", Some(3)),
        ("Wed, 21 Oct 2026 07:28:09 GMT", Some(9)),
        ("Wed, 21 Oct 2026 07:27:00 GMT", None),
        ("-1", None),
        ("99999999999999999999", None),
        ("soon", None),
    ];
    for (value, expected) in rows {
        let mut headers = HeaderMap::new();
        headers.insert(DATE, "Wed, 21 Oct 2026 07:28:00 GMT".parse().unwrap());
        headers.insert(RETRY_AFTER, value.parse().unwrap());
        assert_eq!(retry_after(&headers), expected.map(Duration::from_secs));
    }
}

#[tokio::test]
async fn retry_after_is_obeyed_if_there_is_time() {
    let after =
        async |status, header| call(&client(&[(status, header, ""), SUCCESS]), Request::get).await;
    let second = "retry-after: 1\r\n";
    let hour = "retry-after: 3600\r\n";
    let begun = Instant::now();
    assert_eq!(after(429, second).await, Ok(7));
    assert!(begun.elapsed() >= Duration::from_secs(1));
    let message = after(429, hour).await.unwrap_err().to_string();
    assert!(message.contains("wait 3600 s"), "{message}");
    // The long `Retry-After` of a maintenance page is ignored.
    assert_eq!(after(503, hour).await, Ok(7));
}

#[tokio::test]
async fn nodes_behind_one_proxy_differ_by_their_path_prefix() {
    let proxy = ScriptedServer::start(&[BAD_GATEWAY, SUCCESS]);
    let client = client_of(format!("{0}/one,{0}/two/", proxy.url));
    assert_eq!(call(&client, Request::get).await, Ok(7));
    let expected = ["GET /one/a HTTP/1.1", "GET /two/a HTTP/1.1"];
    assert_eq!(*proxy.requests.lock(), expected);
}

#[tokio::test]
async fn a_retry_does_not_wait_for_nodes_that_only_the_proxy_reaches() {
    let client = client(&[BAD_GATEWAY, SUCCESS]);
    let hidden = ScriptedServer::start(&[SUCCESS]);
    client.servers.lock().learn(Some("c"), [hidden.url]);
    assert_eq!(call(&client, Request::get).await, Ok(7));
    assert!(hidden.requests.lock().is_empty());
}

#[tokio::test]
async fn requests_fail_over_to_a_node_that_is_reachable_without_the_proxy() {
    let denied = r#"{"error":{"code":"not_authorized","message":"no"}}"#;
    let whoami = r#"{"admin":false,"login":"off","cluster":"c","time":0,"servers":[]}"#;
    let node = ScriptedServer::start(&[(403, "", denied), (200, "", whoami), SUCCESS]);
    let client = client(&[BAD_GATEWAY]);
    client.servers.lock().learn(Some("c"), [node.url]);
    client.ask::<u8>(&Request::get(&["a"])).await.unwrap_err();
    client.learn().await;
    assert_eq!(call(&client, Request::get).await, Ok(7));
}

#[tokio::test]
async fn polls_become_shorter_than_the_timeout_of_the_proxy() {
    let proxy = serve(|request| {
        std::thread::sleep(Duration::from_millis(600));
        request.respond(504, "", "");
    });
    let client = client_of(proxy);
    let wait = Duration::from_secs(60);
    assert_eq!(client.poll_wait(wait), wait);
    let error = client.ask::<u8>(&Request::get(&["poll"]).waits(wait)).await;
    assert!(matches!(error, Err(CallError::Proxy(_))));
    assert!(client.poll_wait(wait) < wait / 2);
    assert_eq!(client.poll_wait(Duration::ZERO), Duration::ZERO);
}
