//! The connections of `hark sub` with several topics, to this release and to an earlier one.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use crate::patterns::{CONSUMER_MODES, publish, sub};
use crate::support::{Node, Running, Signal, node, run, signal, until};

const TOPICS: usize = 64;
const CONNECTIONS_MAX: usize = 16;

/// A TCP proxy that counts connections.
struct Proxy {
    url: String,
    connections: Arc<AtomicUsize>,
}

impl Proxy {
    /// With `is_earlier_release`, the node rejects the parameter `topic_ids`, as an earlier release does.
    fn to(node: &Node, is_earlier_release: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let address = node.url.trim_start_matches("http://").to_owned();
        let connections = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&connections);
        thread::spawn(move || {
            for client in listener.incoming() {
                count.fetch_add(1, Ordering::SeqCst);
                let client = client.unwrap();
                let node = TcpStream::connect(&address).unwrap();
                let from = node.try_clone().unwrap();
                let to = client.try_clone().unwrap();
                thread::spawn(move || copy(&from, &to, false));
                thread::spawn(move || copy(&client, &node, is_earlier_release));
            }
        });
        Self { url, connections }
    }

    fn take_count(&self) -> usize {
        self.connections.swap(0, Ordering::SeqCst)
    }
}

fn copy(mut from: &TcpStream, mut to: &TcpStream, breaks_topic_ids: bool) {
    let mut piece = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut piece) {
        let piece = &mut piece[..length];
        let found = piece.windows(10).position(|it| it == b"topic_ids=");
        if let Some(at) = found.filter(|_| breaks_topic_ids) {
            piece[at + 8] = b'z';
        }
        if to.write_all(piece).is_err() {
            break;
        }
    }
    drop((from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both)));
}

/// Publishes one message to each of many topics, and returns their names, sorted. The names are so long
/// that their list does not fit into a URL.
fn publish_to_many(node: &Node) -> Vec<String> {
    let topics = Vec::from_iter((0..TOPICS).map(|number| format!("t.{number:0245}")));
    for topic in &topics {
        let url = format!("{}/topics/{topic}/records", node.url);
        crate::http::post(&url, "text/plain", "m").ok();
    }
    topics
}

#[test]
fn many_topics_need_few_connections() {
    let (_directory, node) = node();
    let expected = publish_to_many(&node);
    let proxy = Proxy::to(&node, false);
    let count = format!("-n {TOPICS}");
    let exec = "--exec printenv${IFS}HARK_TOPIC";
    for options in [
        format!("{count} --group a"),
        format!("{count} {exec}"),
        format!("{count} {exec} --group b"),
        "--until end".to_owned(),
        "--until end --group c --no-commit".to_owned(),
        "--until end --group c".to_owned(),
        format!("--until end {exec}"),
        format!("--until end {exec} --group d"),
    ] {
        let mut command = sub(&node, &format!("t.* -f earliest {options}"), &[]);
        if !options.contains(exec) {
            command.args(["--topic-separator", ":"]);
        }
        let printed = run(command.env("HARK_SERVER", &proxy.url)).exits(0).stdout;
        let mut topics = Vec::from_iter(printed.lines().map(|it| it.trim_end_matches(":m")));
        topics.sort_unstable();
        assert!(topics == expected, "{options}\n{printed}");
        let connections = proxy.take_count();
        assert!(connections <= CONNECTIONS_MAX, "{options}: {connections}");
    }
    for group in ["a", "b", "c", "d"] {
        assert_eq!(
            node.json(&format!("group describe {group}"))["lag"],
            0,
            "{group}"
        );
    }
}

#[test]
fn an_earlier_release_is_read_with_a_connection_for_each_topic() {
    let (_directory, node) = node();
    let topics = ["t.a", "t.b", "t.c", "t.d", "t.e", "t.new"];
    for topic in &topics[..5] {
        publish(&node, topic, "m");
    }
    let readers = CONSUMER_MODES.map(|way| {
        let mut command = sub(&node, "t.* -f earliest", way);
        let proxy = Proxy::to(&node, true);
        (
            Running::start(command.env("HARK_SERVER", &proxy.url)),
            proxy,
        )
    });
    readers.iter().for_each(|(it, _)| it.until_printed("t.a:m"));
    publish(&node, "t.new", "m");
    for ((mut reader, proxy), way) in readers.into_iter().zip(CONSUMER_MODES) {
        for topic in topics {
            reader.until_printed(&format!("{topic}:m"));
        }
        until("each topic has a connection", || {
            proxy.connections.load(Ordering::SeqCst) >= topics.len()
        });
        signal(&reader.process.0, Signal::TERM);
        assert_eq!(reader.process.0.wait().unwrap().code(), Some(0), "{way:?}");
        assert_eq!(reader.lines().len(), topics.len(), "{way:?}");
    }
}
