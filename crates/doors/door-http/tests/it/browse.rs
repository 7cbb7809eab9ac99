//! `/topics/{topic}/browse`: parameters, the shape of responses, and large pages.

use serde_json::{Value, json};

use crate::node::{assert_error, cursor, messages, node, node_with, waiting_polls};
use crate::slow::READ_AGAIN;

fn text<'a>(response: &'a Value, field: &str) -> &'a str {
    response[field].as_str().unwrap()
}

#[tokio::test(start_paused = true)]
async fn browsing_pages_backwards_and_follows_new_records_from_the_head() {
    let node = node().await;
    for number in 0..3 {
        node.publish("t", &number.to_string()).await;
    }
    let first = node.get_ok("/topics/t/browse?max=2").await;
    assert_eq!(messages(&first), ["2", "1"]);
    let body = json!({"cursor": first["next"], "max": 2});
    let second = node.post_ok("/topics/t/browse", body).await;
    assert_eq!(messages(&second), ["0"]);
    assert_eq!(second.get("next"), Some(&Value::Null));

    let path = format!("/topics/t/browse?since={}", text(&first, "head"));
    let waiting = node.spawn_get(&path);
    waiting_polls(&node, 1).await;
    node.publish("t", "3").await;
    assert_eq!(messages(&waiting.await.unwrap().1), ["3"]);
    node.publish("t", "4").await;
    let newest = node.get_ok(&format!("{path}&max=1")).await;
    assert_eq!(messages(&newest), ["4"]);
    assert_eq!(newest["skipped"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_search_matches_beyond_the_truncation_limit() {
    let node = node().await;
    let message = json!({
        "topic": "t", "key": "customer", "message": "a€ Ärger", "headers": {"Trace": "abcdef"}, "timestamp": 7,
    });
    node.post_ok("/publish", message).await;
    let record = json!({
        "partition": 0, "offset": 0, "timestamp": 7, "key": "cus", "message": "a", "headers": {"Trace": "abc"},
        "size": 11, "truncated": true,
    });
    for (search, parts, is_found) in [
        ("ärger", "message", true),
        ("ärger", "key,headers", false),
        ("TOMER", "key", true),
        ("trace", "headers", true),
        ("DEF", "key,headers", true),
        ("def", "key,message", false),
        ("customer", "exact-key", true),
        ("custom", "exact-key", false),
        ("a€ Ärger", ".text", false),
    ] {
        let body = json!({"search": search, "search_in": parts, "truncate": 3});
        let page = node.post_ok("/topics/t/browse", body).await;
        let expected = json!(Vec::from_iter(is_found.then_some(&record)));
        assert_eq!(page["records"], expected, "{search} {parts}");
        assert_eq!(page["scanned"], 1, "{search} {parts}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_selects_an_element_with_a_dot_or_with_brackets() {
    let node = node().await;
    node.publish("t", r#"{"items":[{"sku":"a"},{"sku":"b"}]}"#)
        .await;
    for (path, count) in [
        (".items.1.sku", 1),
        (".items[1].sku", 1),
        (".items[0].sku", 0),
    ] {
        let body = json!({"search": "b", "search_in": path});
        let page = node.post_ok("/topics/t/browse", body).await;
        assert_eq!(page["records"].as_array().unwrap().len(), count, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn bad_parameters_are_rejected() {
    let node = node().await;
    node.publish("t", "0").await;
    node.publish("t", "1").await;
    let page = node.get_ok("/topics/t/browse?max=1").await;
    let polled = node.get_ok("/poll?topic=t&from=0").await;
    let next = text(&page, "next");
    let head = text(&page, "head");
    let long = "x".repeat(1025);
    for (query, code) in [
        ("max=0".to_owned(), "invalid_query"),
        ("order=hlc".to_owned(), "invalid_query"),
        ("search=a&search_in=body".to_owned(), "invalid_query"),
        ("from=soon".to_owned(), "invalid_from"),
        ("partition=7".to_owned(), "unknown_partition"),
        (format!("search={long}"), "invalid_query"),
        (format!("cursor={next}&from=0"), "invalid_query"),
        (format!("cursor={next}&order=oldest"), "invalid_query"),
        (format!("since={head}&order=oldest"), "invalid_query"),
        (format!("cursor={head}"), "invalid_cursor"),
        (format!("since={next}"), "invalid_cursor"),
        (format!("cursor={}", cursor(&polled)), "invalid_cursor"),
    ] {
        let (_, response) = node.get(&format!("/topics/t/browse?{query}")).await;
        assert_eq!(response["error"]["code"], code, "{query}");
    }
    let missing = node.get("/topics/missing/browse").await;
    assert_error(&missing, 404, "unknown_topic");
}

#[tokio::test(start_paused = true)]
async fn an_evicted_page_is_read_again_from_the_topic_and_its_predecessor() {
    let node = node_with(|it| it.limits.memory.answers = 9_400_000).await;
    for number in 0..8 {
        if number == 4 {
            node.post_ok("/admin/topics/t/mode", json!({"mode": "gossip"}))
                .await;
        }
        let message = number.to_string().repeat(1_000_000);
        node.publish_raw("t", message).await;
    }
    let start = || node.open("/topics/t/browse?truncate=900000");
    let slow = start().await;
    let other = start().await;
    // The second page is shorter, because the first one holds most of the memory.
    for (response, records_min) in [(other, 1), (slow, 8)] {
        let page: Value = response.json().await.unwrap();
        let records = page["records"].as_array().unwrap();
        assert!(records.len() >= records_min, "{}", records.len());
        for (record, number) in records.iter().zip((0..8).rev()) {
            assert!(text(record, "message") == number.to_string().repeat(900_000));
            assert_eq!(record["size"], 1_000_000);
            assert_eq!(record["truncated"], true);
        }
    }
    assert!(node.metric(READ_AGAIN).await > 0);
}
