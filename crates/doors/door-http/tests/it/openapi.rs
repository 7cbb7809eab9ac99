//! Requests as a client generated from `/openapi.json` sends them.

use serde_json::Value;

use crate::node::node;

/// Returns the query that a generated client sends if its caller sets nothing.
fn defaults(operation: &Value) -> Vec<String> {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let pairs = parameters.filter_map(|it| {
        let pair = format!("{}={}", it["name"], it["schema"].get("default")?);
        Some(pair.replace('"', ""))
    });
    pairs.collect()
}

#[tokio::test(start_paused = true)]
async fn every_described_default_is_accepted() {
    let node = node().await;
    node.publish("t", "m").await;
    let document = node.get_ok("/openapi.json").await;
    let mut checked = 0;
    for (path, operations) in document["paths"].as_object().unwrap() {
        let inputs: &[&str] = match path.as_str() {
            "/poll" => &[
                "topic=t&from=earliest",
                "topic=t*&from=earliest",
                "topic=t&group=g&consumer=c",
            ],
            "/topics/{topic}/batches" => &["from=earliest"],
            "/admin/acls" => &["principal=ann&operation=read&resource=topic&pattern=t"],
            _ => &[""],
        };
        let path = path.replace("{topic}", "t").replace("{node}", "7");
        let path = path.replace("{user}", "ann");
        for (method, operation) in operations.as_object().unwrap() {
            let query = defaults(operation).join("&");
            if query.is_empty() {
                continue;
            }
            assert!(
                operation["requestBody"].is_null(),
                "{path} refuses a query beside a body"
            );
            for input in inputs {
                let mut statuses = Vec::new();
                for target in [format!("{path}?{input}"), format!("{path}?{input}&{query}")] {
                    let request = node.request(method.to_uppercase().parse().unwrap(), &target);
                    statuses.push(request.send().await.status());
                }
                assert_eq!(statuses[0], statuses[1], "{method} {path}?{input}&{query}");
                checked += usize::from(statuses[1] != 400);
            }
        }
    }
    assert!(checked >= 10, "{checked}");
}

/// Generators for TypeScript require a field that has a default, and refuse the fields of a bare object.
#[tokio::test(start_paused = true)]
async fn bodies_have_fields_without_defaults() {
    let document = node().await.get_ok("/openapi.json").await;
    let paths = document["paths"].as_object().unwrap().values();
    let operations = paths.flat_map(|it| it.as_object().unwrap().values());
    let bodies = operations.map(|it| &it["requestBody"]["content"]["application/json"]["schema"]);
    for body in bodies.filter(|it| it["type"] == "object") {
        assert!(body["properties"].is_object(), "{body}");
        assert!(!body.to_string().contains("\"default\":"), "{body}");
    }
    assert!(!document["components"].to_string().contains("\"default\":"));
}
