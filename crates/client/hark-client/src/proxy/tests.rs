use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use super::*;
use crate::{Backoff, CallError, Client, Request};

const HAPROXY_503: &str =
    "<h1>503 Service Unavailable</h1>\nNo server is available to handle this request.";
const ENVOY_503: &str = "upstream connect error or disconnect/reset before headers";

/// A server that sends its responses in order, and then repeats the last one.
struct ScriptedServer {
    url: String,
    /// The request lines received so far.
    requests: Arc<Mutex<Vec<String>>>,
}

impl ScriptedServer {
    fn start(responses: Vec<String>) -> Self {
        Self::with_delay(Duration::ZERO, responses)
    }

    fn with_delay(delay: Duration, responses: Vec<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let seen = Arc::clone(&requests);
        std::thread::spawn(move || {
            for (n, mut stream) in listener.incoming().flatten().enumerate() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                seen.lock().extend(head.into_iter().take(1));
                std::thread::sleep(delay);
                let _ = stream.write_all(responses[n.min(responses.len() - 1)].as_bytes());
            }
        });
        Self { url, requests }
    }

    fn client(&self) -> Client {
        Client::new(&self.url.as_str().into()).unwrap()
    }

    fn count(&self) -> usize {
        self.requests.lock().len()
    }
}

/// Builds a response. Each line in `headers` must end with CRLF.
fn response(status: u16, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n{body}"
    )
}

fn success() -> String {
    response(200, "", "7")
}

fn long_backoff() -> Backoff {
    Backoff::lasting(Duration::from_secs(30))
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
    let check = async |(status, body, is_retried): (u16, &str, bool)| {
        let client = || ScriptedServer::start(vec![response(status, "", body), success()]).client();
        let (read, change) = (Request::get(&["a"]), Request::post(&["a"]));
        assert_eq!(
            client().call_with(&read, long_backoff()).await,
            Ok(7),
            "{status}"
        );
        match client().call_with::<u8>(&change, long_backoff()).await {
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
async fn an_unknown_outcome_outlasts_later_attempts() {
    let responses = || vec![response(504, "", ""), response(403, "", "")];
    for (request, is_unknown) in [
        (Request::patch(&["a"]), true),
        (Request::get(&["a"]), false),
    ] {
        let client = ScriptedServer::start(responses()).client();
        let error = client.call_with::<u8>(&request, long_backoff()).await;
        let message = error.unwrap_err().to_string();
        assert!(message.contains("403"), "{message}");
        assert_eq!(message.contains("outcome is unknown"), is_unknown);
    }
}

#[tokio::test]
async fn permanent_answers_are_explained_and_not_retried() {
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
        let proxy = ScriptedServer::start(vec![response(status, headers, body), success()]);
        let error = proxy.client().call::<u8>(&Request::get(&["a"])).await;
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
    let call = async |status, seconds| {
        let refusal = response(status, &format!("retry-after: {seconds}\r\n"), "");
        let client = ScriptedServer::start(vec![refusal, success()]).client();
        client
            .call_with::<u8>(&Request::get(&["a"]), long_backoff())
            .await
    };
    let begun = Instant::now();
    assert_eq!(call(429, 1).await, Ok(7));
    assert!(begun.elapsed() >= Duration::from_secs(1));
    let message = call(429, 3600).await.unwrap_err().to_string();
    assert!(message.contains("wait 3600 s"), "{message}");
    // The long `Retry-After` of a maintenance page is ignored.
    assert_eq!(call(503, 3600).await, Ok(7));
}

#[tokio::test]
async fn nodes_behind_one_proxy_differ_by_their_path_prefix() {
    let proxy = ScriptedServer::start(vec![response(502, "", ""), success()]);
    let client = Client::new(&format!("{0}/one,{0}/two/", proxy.url).into()).unwrap();
    let answer = client
        .call_with(&Request::get(&["a"]), long_backoff())
        .await;
    assert_eq!(answer, Ok(7));
    let expected = ["GET /one/a HTTP/1.1", "GET /two/a HTTP/1.1"];
    assert_eq!(*proxy.requests.lock(), expected);
}

#[tokio::test]
async fn a_retry_does_not_wait_for_nodes_that_only_the_proxy_reaches() {
    let proxy = ScriptedServer::start(vec![response(502, "", ""), success()]);
    let (client, hidden) = (proxy.client(), ScriptedServer::start(vec![success()]));
    client.servers.lock().learn(Some("c"), [hidden.url.clone()]);
    let answer = client
        .call_with(&Request::get(&["a"]), long_backoff())
        .await;
    assert_eq!((answer, hidden.count()), (Ok(7), 0));
}

#[tokio::test]
async fn requests_fail_over_to_a_node_that_is_reachable_without_the_proxy() {
    let denied = r#"{"error":{"code":"not_authorized","message":"no"}}"#;
    let whoami = r#"{"admin":false,"login":"off","cluster":"c","time":0,"servers":[]}"#;
    let overview = [response(403, "", denied), response(200, "", whoami)];
    let node = ScriptedServer::start([&overview[..], &[success()]].concat());
    let client = ScriptedServer::start(vec![response(502, "", "")]).client();
    client.servers.lock().learn(Some("c"), [node.url.clone()]);
    let request = Request::get(&["a"]);
    client.ask::<u8>(&request).await.unwrap_err();
    client.learn().await;
    assert_eq!(client.call_with(&request, long_backoff()).await, Ok(7));
}

#[tokio::test]
async fn polls_become_shorter_than_the_timeout_of_the_proxy() {
    let proxy = ScriptedServer::with_delay(Duration::from_secs(1), vec![response(504, "", "")]);
    let (client, wait) = (proxy.client(), Duration::from_secs(60));
    assert_eq!(client.poll_wait(wait), wait);
    let error = client.ask::<u8>(&Request::get(&["poll"]).waits(wait)).await;
    assert!(matches!(error, Err(CallError::Proxy(_))));
    assert!(client.poll_wait(wait) < wait / 2);
    assert_eq!(client.poll_wait(Duration::ZERO), Duration::ZERO);
}
