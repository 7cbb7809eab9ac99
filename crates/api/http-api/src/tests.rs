use super::*;

fn line(text: &str) -> Result<PublishLine<'_>, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}

#[test]
fn a_line_accepts_the_same_fields_as_a_publish() {
    let text = r#"{"topic":"t","message":"m","key":"k","headers":{"a":"1"},"partition":2,
        "timestamp":3,"message_encoding":"utf8","key_encoding":"base64"}"#;
    let whole: PublishRequest = serde_json::from_str(text).unwrap();
    let line = line(text).unwrap();
    assert_eq!(line.topic.as_deref(), Some(whole.topic.as_str()));
    assert_eq!(line.message.as_deref(), whole.message.as_deref());
    assert_eq!(line.key.as_deref(), whole.key.as_deref());
    assert_eq!(
        (&line.headers, line.partition),
        (&whole.headers, whole.partition)
    );
    assert_eq!(
        (line.timestamp, line.key_encoding),
        (whole.timestamp, whole.key_encoding)
    );
    assert_eq!(line.message_encoding, whole.message_encoding);
}

#[test]
fn text_without_escapes_is_borrowed() {
    let plain = line(r#"{"message":"plain"}"#).unwrap();
    assert!(matches!(
        plain.message,
        Some(std::borrow::Cow::Borrowed("plain"))
    ));
    let escaped = line(r#"{"message":"a\nb"}"#).unwrap();
    assert_eq!(escaped.message.as_deref(), Some("a\nb"));
}

#[test]
fn a_message_may_be_any_json_and_keeps_its_text() {
    let cases = [
        (
            r#"{"b" : [1, 2.50, {}], "a b": "c \" d"}"#,
            r#"{"b":[1,2.50,{}],"a b":"c \" d"}"#,
        ),
        ("[ ]", "[]"),
        (
            "[1 , 12345678901234567890123]",
            "[1,12345678901234567890123]",
        ),
        ("true", "true"),
        ("-5", "-5"),
        ("21.5", "21.5"),
        (r#""{ }""#, "{ }"),
    ];
    for (json, expected) in cases {
        let text = format!(r#"{{"topic":"t","message": {json} }}"#);
        assert_eq!(line(&text).unwrap().message.as_deref(), Some(expected));
        let text = text.replace("message", "message\":null,\"key");
        let whole: PublishRequest = serde_json::from_str(&text).unwrap();
        assert_eq!(whole.key.as_deref(), Some(expected));
    }
}

#[test]
fn invalid_lines_are_rejected() {
    assert_eq!(line(r#"{"message":null,"key":"k"}"#).unwrap().message, None);
    let cases = [
        (r#"{"key":"k"}"#, "missing field `message`"),
        (r#"{"message":1e99}"#, "put it in quotes"),
        (r#"{"message":"a","message":"b"}"#, "duplicate field"),
        (r#"{"message":"a","extra":1}"#, "unknown field `extra`"),
        (r#"{"message":"a","partition":-1}"#, "invalid value"),
        (
            r#"{"message":"a","partition":99999999999}"#,
            "invalid value",
        ),
        (
            r#"{"message":"a","headers":{"x":"1","x":"2"}}"#,
            "named twice",
        ),
        (
            r#"{"message":"a","headers":{"x":[],"x":"2"}}"#,
            "named twice",
        ),
        (
            r#"{"message":"a","headers":{"x":5}}"#,
            "a header's value: a string",
        ),
    ];
    for (text, expected) in cases {
        let error = line(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn headers_keep_order_and_repeats() {
    let text = r#"{"z":"1","a":["x",null,{"base64":"/w=="}],"e":""}"#;
    let headers: Headers = serde_json::from_str(text).unwrap();
    let names = headers.0.iter();
    let names: Vec<_> = names
        .map(|(name, values)| (name.as_str(), values.len()))
        .collect();
    assert_eq!(names, [("z", 1), ("a", 3), ("e", 1)]);
    assert_eq!(serde_json::to_string(&headers).unwrap(), text);
}

#[test]
fn the_maximum_number_of_headers_keeps_its_order() {
    let names = (0..model::limits::RECORD_HEADERS_MAX).rev();
    let entries: Vec<String> = names.map(|n| format!("\"{n}\":\"{n}\"")).collect();
    let text = format!("{{{}}}", entries.join(","));
    let headers: Headers = serde_json::from_str(&text).unwrap();
    assert_eq!(serde_json::to_string(&headers).unwrap(), text);
}

#[test]
fn headers_are_bounded() {
    let max = model::limits::RECORD_HEADERS_MAX;
    let list = |count: usize| vec!["null"; count].join(",");
    let most = format!("{{\"a\":[{}],\"b\":null}}", list(max - 1));
    let headers: Headers = serde_json::from_str(&most).unwrap();
    assert_eq!(serde_json::to_string(&headers).unwrap(), most);
    // The input is cut off: parsing must fail at the first excess value, before it reaches the end.
    for more in [
        format!("{{\"a\":[{},null", list(max)),
        format!("{{\"a\":[{}],\"b\":null", list(max)),
    ] {
        let error = serde_json::from_str::<Headers>(&more).unwrap_err();
        assert!(error.to_string().contains("at most"), "{error}");
    }
}

#[test]
fn a_config_change_distinguishes_absent_from_null() {
    let change: ConfigRequest =
        serde_json::from_str(r#"{"retention_ms":null,"segment_bytes":7}"#).unwrap();
    assert_eq!(change.retention_ms, Some(None));
    assert_eq!(change.segment_bytes, Some(Some(7)));
    assert_eq!(change.retention_bytes, None);
    assert_eq!(
        serde_json::to_string(&change).unwrap(),
        r#"{"retention_ms":null,"segment_bytes":7}"#
    );
}

/// A node of a later release may send fields that this release does not know.
#[test]
fn unknown_settings_in_a_response_are_ignored() {
    let all = TopicConfig {
        retention_policy: Some(RetentionPolicyName::Consumed),
        retention_ms: Some(1),
        retention_bytes: Some(2),
        segment_bytes: Some(3),
        max_message_bytes: Some(4),
        min_isr: Some(5),
        cleanup: Some(CleanupName::Compact),
        integrity: Some(IntegrityName::Signed),
        stamp: Some(StampName::Publisher),
    };
    let answer = TopicAnswer {
        mqtt_filter: None,
        name: "t".to_owned(),
        id: String::new(),
        mode: ModeName::Leader,
        replication_factor: 1,
        created: 0,
        config: all,
        effective: TopicConfig::default(),
        partitions: Vec::new(),
        unavailable: Vec::new(),
        publishers: Vec::new(),
        records: None,
        bytes: None,
        predecessors: Vec::new(),
        health: None,
        allowed: None,
        node_names: NodeNameMap::default(),
    };
    let mut later = serde_json::to_value(&answer).unwrap();
    later["config"]["colour"] = "red".into();
    later["effective"]["colour"] = "red".into();
    later["colour"] = "red".into();
    assert_eq!(
        serde_json::from_value::<TopicAnswer>(later).unwrap(),
        answer
    );
}

#[test]
fn socket_frames_round_trip() {
    let frames = [
        r#"{"receipt":{"topic":"t","partition":0,"offset":1,"timestamp":2,"mode":"leader","epoch":0,"copies":1}}"#,
        r#"{"gap":{"partition":0,"from":1,"to":2,"reason":"deleted"},"cursor":"c"}"#,
        r#"{"error":{"code":"c","message":"m"}}"#,
    ];
    for text in frames {
        let frame: SocketFrame<'_> = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&frame).unwrap(), text);
    }
}

#[test]
fn request_lists_are_bounded() {
    fn refusal<T: serde::de::DeserializeOwned>(begin: &str, entry: &str, count: usize) -> String {
        let list = vec![entry; count].join(",");
        let read = serde_json::from_str::<T>(&format!("{{{begin}:[{list}]}}"));
        read.err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    }
    type Read = fn(&str, &str, usize) -> String;
    let cases: [(Read, &str, &str, usize); 3] = [
        (
            refusal::<SubscribeRequest>,
            r#""topics""#,
            r#""t""#,
            100_000,
        ),
        (
            refusal::<UnsubscribeRequest>,
            r#""topics""#,
            r#""t""#,
            100_000,
        ),
        (
            refusal::<BrokerMap>,
            r#""version":1,"brokers""#,
            r#"{"peer":"a:1","http":"http://a:2"}"#,
            1024,
        ),
    ];
    for (read, begin, entry, most) in cases {
        assert_eq!(read(begin, entry, most), "");
        let refusal = read(begin, entry, most + 1);
        let expected = format!("has more than {most} entries");
        assert!(refusal.contains(&expected), "{refusal}");
    }
}

/// The limits protect clients that parse responses.
#[test]
fn response_lists_are_bounded() {
    let read = |count: usize| {
        let numbers = vec!["1"; count].join(",");
        let text = format!(r#"{{"topic":"t","nodes":[],"homes":[{numbers}]}}"#);
        serde_json::from_str::<TopicSubscribersAnswer>(&text).map(|answer| answer.homes.len())
    };
    assert_eq!(read(1 << 16).unwrap(), 1 << 16);
    let refusal = read((1 << 16) + 1).unwrap_err().to_string();
    assert!(
        refusal.contains("'homes' has more than 65536 entries"),
        "{refusal}"
    );
}

/// A name with an empty list adds no header but still uses memory, so it counts toward the limit.
#[test]
fn header_names_are_bounded() {
    let headers = |count: usize| {
        let names = (0..count).map(|name| format!(r#""{name}":[]"#));
        let names = names.collect::<Vec<_>>().join(",");
        line(&format!(r#"{{"message":"m","headers":{{{names}}}}}"#)).map(|line| line.headers)
    };
    assert_eq!(headers(1024), Ok(Headers::default()));
    let refusal = headers(1025).unwrap_err();
    assert!(refusal.contains("at most 1024 headers"), "{refusal}");
}
