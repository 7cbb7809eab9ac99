//! The files of the console, and the parts of the API that exist for browsers.

use crate::node::{Node, assert_status, node, node_with};

const BROWSER: &str = "accept: text/html,application/xhtml+xml,*/*;q=0.8\r\n";

/// Sends `request`, such as `GET /`, with these header lines.
async fn send(node: &Node, request: &str, headers: &str) -> String {
    node.exchange(request, &format!("{headers}\r\n")).await
}

async fn check(node: &Node, rows: &[(&str, &str, u16, &str)]) {
    for (request, headers, status, text) in rows {
        let response = send(node, request, headers).await;
        assert_status(&response, *status);
        assert!(response.contains(text), "{request} {headers}: {response}");
    }
}

async fn add_user(node: &Node) {
    let user = serde_json::json!({"name": "root", "password": "secret", "admin": true});
    assert_eq!(node.post("/admin/users", user).await.0, 201);
}

#[tokio::test(start_paused = true)]
async fn browsers_get_the_console_and_programs_get_text() {
    let java = "accept: text/html, image/gif, */*; q=0.2\r\nuser-agent: Java/17.0.2\r\n";
    let rows = [
        ("GET /", BROWSER, 302, "location: ui/\r\n"),
        ("GET /?utm=1", BROWSER, 302, "location: ui/\r\n"),
        ("GET /", "accept: */*\r\n", 200, "This is Hark"),
        ("GET /", "", 200, "http://localhost/ui/"),
        ("GET /", java, 200, "This is Hark"),
        ("GET /ui", "", 302, "location: ui/\r\n"),
        ("GET /ui/", "", 200, "<title>Hark</title>"),
        ("GET /ui/", "", 200, "policy: default-src 'none';"),
        ("GET /ui/main.js", "", 200, "content-type: text/javascript"),
        ("HEAD /ui/main.js", "", 200, "nosniff"),
        ("GET /ui/missing.js", "", 404, "not_found"),
        ("GET /ui/../Cargo.toml", "", 400, "invalid_path"),
        ("POST /ui/", "", 405, "allow: GET,HEAD"),
    ];
    check(&node().await, &rows).await;
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_file_is_not_sent_again() {
    let node = node().await;
    let response = send(&node, "GET /ui/main.js", "").await;
    assert!(response.contains("cache-control: no-cache"), "{response}");
    let etag = response.lines().find_map(|it| it.strip_prefix("etag: "));
    let current = format!("if-none-match: \"old\", W/{}\r\n", etag.unwrap());
    let stale = "if-none-match: \"old\"\r\n";
    let rows = [
        ("GET /ui/main.js", current.as_str(), 304, "etag"),
        ("GET /ui/main.js", stale, 200, "import"),
    ];
    check(&node, &rows).await;
}

#[tokio::test(start_paused = true)]
async fn the_console_can_be_turned_off() {
    let node = node_with(|it| it.options.serves_console = false).await;
    check(&node, &[("GET /ui/", BROWSER, 404, "not_found")]).await;
    let index = send(&node, "GET /", BROWSER).await;
    assert!(index.contains("This is Hark") && !index.contains("/ui/"));
}

#[tokio::test(start_paused = true)]
async fn the_files_need_no_login_and_scripts_get_no_password_dialog() {
    let node = node().await;
    add_user(&node).await;
    let wrong = "authorization: Basic cm9vdDp4\r\n";
    let rows = [
        ("GET /", BROWSER, 302, "location: ui/"),
        ("GET /ui/", "", 200, "<title>"),
        ("GET /whoami", "", 401, "www-authenticate: Basic"),
        ("GET /whoami", wrong, 401, "www-authenticate: Basic"),
    ];
    check(&node, &rows).await;
    for login in ["", wrong] {
        let headers = format!("{login}x-requested-with: fetch\r\n");
        let response = send(&node, "GET /whoami", &headers).await;
        assert!(response.contains("www-authenticate: Bearer"), "{response}");
        assert!(!response.contains("authenticate: Basic"), "{response}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_console_works_behind_a_proxy_that_rewrites_the_host() {
    let from = |site| format!("origin: https://hark.example\r\nsec-fetch-site: {site}\r\n");
    let own = from("same-origin");
    let sibling = from("same-site");
    let rows = [
        ("GET /whoami", own.as_str(), 200, "servers"),
        ("GET /whoami", sibling.as_str(), 403, "cross_origin"),
    ];
    check(&node().await, &rows).await;
}
