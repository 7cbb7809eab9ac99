//! Two gossiping brokers that name each other with `--peers`.

use std::fs::{self, File};
use std::net::TcpStream;
use std::process::Command;

use grpc_api::{StatusRequest, StatusResponse};
use hyper::http::uri::PathAndQuery;
use serde_json::json;
use tonic::transport::Endpoint;

use crate::forming::free;
use crate::http::{block_on, get, post_json};
use crate::support::{Running, hark, run, until};

struct Pair {
    serve: &'static str,
    directory: tempfile::TempDir,
    http: [String; 2],
    peer: [String; 2],
}

impl Pair {
    fn new() -> Self {
        let addresses = free(4);
        Self {
            serve: "serve --default-mode=gossip --store=sqlite",
            directory: test_support::memory_dir().unwrap(),
            http: [0, 1].map(|it| addresses[it].to_string()),
            peer: [2, 3].map(|it| addresses[it].to_string()),
        }
    }

    fn serve(&self, broker: usize) -> Command {
        let mut command = hark(self.serve);
        command.args(["--id", &broker.to_string(), "--data", &broker.to_string()]);
        command.args(["--log-level=error", "--http", &self.http[broker]]);
        command.args(["--peer-address", &self.peer[broker]]);
        command.current_dir(self.directory.path());
        command
    }

    fn start(&self, broker: usize) -> Running {
        self.listening(broker, self.serve(broker).arg("--peers").args(&self.peer))
    }

    fn listening(&self, broker: usize, command: &mut Command) -> Running {
        let running = Running::start(command);
        until("the broker listens", || {
            TcpStream::connect(&self.http[broker]).is_ok()
        });
        running
    }

    fn hark(&self, broker: usize, args: &str) -> Command {
        let mut command = hark(args);
        command.env("HARK_SERVER", &self.http[broker]);
        command
    }

    fn ok(&self, broker: usize, args: &str) -> String {
        run(&mut self.hark(broker, args)).exits(0).stdout
    }

    fn until_waiting_for(&self, broker: usize, peer: &str) {
        until("it names its peer", || {
            let body = get(&format!("http://{}/readyz", self.http[broker])).body;
            body.contains("not_registered") && body.contains(peer)
        });
    }
}

#[test]
fn a_broker_and_its_clients_wait_for_the_missing_peer_and_name_it() {
    let pair = Pair::new();
    let _first = pair.start(0);
    let [subscriber, _publisher] = ["sub news --from earliest", "pub news early"].map(|args| {
        let path = pair.directory.path().join(args);
        let running = Running::start(pair.hark(0, args).stderr(File::create(&path).unwrap()));
        until("the client says why it waits", || {
            let printed = fs::read_to_string(&path).unwrap();
            printed.contains("not ready: waiting for") && printed.contains("trying again")
        });
        running
    });
    pair.until_waiting_for(0, &pair.peer[1]);
    for command in ["ready", "status"] {
        run(&mut pair.hark(0, command))
            .exits(6)
            .warns(&pair.peer[1]);
    }
    let refusal = block_on(grpc_status(&pair.http[0])).unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::Unavailable);
    assert!(refusal.message().contains(&pair.peer[1]), "{refusal}");

    let _second = pair.start(1);
    pair.ok(1, "pub news hello");
    subscriber.until_printed("hello");
    subscriber.until_printed("early");
}

async fn grpc_status(address: &str) -> Result<tonic::Response<StatusResponse>, tonic::Status> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut grpc = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
    grpc.ready().await.unwrap();
    let path = PathAndQuery::from_static("/hark.v1.Hark/Status");
    let request = tonic::Request::new(StatusRequest::default());
    grpc.unary(request, path, tonic_prost::ProstCodec::default())
        .await
}

/// Only the first broker is a voter, so the second restarts without a majority.
#[test]
fn a_broker_restarts_and_serves_new_topics_while_the_other_is_down() {
    let pair = Pair::new();
    let both = [pair.start(0), pair.start(1)];
    pair.ok(1, "ready -t 30s");
    pair.ok(1, "pub old first");
    pair.ok(0, "sub old --group g --from earliest --count 1");
    drop(both);

    let _second = pair.start(1);
    pair.ok(1, "pub new alone");
    let read = pair.ok(1, "sub new --group h --from earliest --count 1");
    assert_eq!(read, "alone\n");
    let _first = pair.start(0);
    assert_eq!(pair.ok(0, "sub new --from earliest --count 1"), "alone\n");
}

#[test]
fn spaces_separate_peers_in_every_source() {
    for source in ["option", "variable", "file"] {
        let pair = Pair::new();
        let list = pair.peer.join(" ");
        let mut serve = pair.serve(0);
        let settings = format!("[serve]\npeers = '{list}'");
        fs::write(pair.directory.path().join("hark.toml"), settings).unwrap();
        match source {
            "option" => serve.args(["--peers", &list]),
            "variable" => serve.env("HARK_PEERS", &list),
            _ => serve.arg("--config=hark.toml"),
        };
        let _first = pair.listening(0, &mut serve);
        pair.until_waiting_for(0, &pair.peer[1]);
    }
}

#[test]
fn a_pair_in_leader_mode_says_how_to_survive_either_failure() {
    let pair = Pair {
        serve: "serve",
        ..Pair::new()
    };
    let voter = pair.start(0);
    let log = pair.directory.path().join("second.log");
    let mut second = pair.serve(1);
    second.stderr(File::create(&log).unwrap());
    let _second = pair.listening(1, second.arg("--peers").args(&pair.peer));
    until("the second broker warns", || {
        let printed = fs::read_to_string(&log).unwrap();
        printed.contains("--default-mode gossip on both")
    });

    // Each broker leads one of the partitions.
    pair.ok(1, "topic create news --partitions 2");
    pair.ok(1, "ready --in-sync -t 30s");
    drop(voter);

    for partition in 0..2 {
        let url = format!("http://{}/publish", pair.http[1]);
        let body = json!({"topic": "news", "partition": partition, "message": "late"});
        until("the error names the remedy", || {
            let refusal = post_json(&url, &body).body;
            refusal.contains("add a third one, or put the topic in gossip mode")
        });
    }

    let url = format!("http://{}/publish", pair.http[1]);
    let body = json!({"topic": "new", "message": "late"});
    until("the error for a new topic names the remedy", || {
        post_json(&url, &body).body.contains("add a third one")
    });
}
