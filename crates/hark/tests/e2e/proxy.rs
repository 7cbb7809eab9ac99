//! Runs the nginx and HAProxy configurations of `deploy/` in front of a node that restarts.
//!
//! A test is skipped if its proxy is not installed.

mod clients;

use std::net::SocketAddr;

use self::clients::{ProxyClient, Transport};
use crate::fixtures::{Process, Run, free_port};
use crate::login::{PASSWORD, Secured};
use crate::until;

#[derive(Debug, Clone, Copy)]
enum Proxy {
    Nginx,
    Haproxy,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_survive_a_node_restart_behind_nginx() {
    check(Proxy::Nginx).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_survive_a_node_restart_behind_haproxy() {
    check(Proxy::Haproxy).await;
}

async fn check(proxy: Proxy) {
    if !proxy.is_installed() {
        return;
    }
    let mut it = Secured::start(&["--trusted-proxy", "127.0.0.1"]).await;
    it.add_user("app", "all * --group *");
    it.admin("topic create t").ok();
    let front = ProxyClient::new(loopback(), it.path("pki/ca.crt"));
    let _proxy = proxy.start(&it, front.address);
    until("the proxy forwards", async || {
        front.get("/readyz").await == Some(200)
    })
    .await;
    clients_have_their_own_address(&it, &front).await;
    large_requests_pass(&front).await;
    readers_and_publishers_outlast_a_restart(&mut it, &front).await;
    let log = std::fs::read_to_string(it.path("proxy.log")).unwrap();
    assert!(log.contains("/topics/t/stream"), "{log}");
    assert!(!log.contains("from=earliest"), "a query may hold a token");
}

async fn clients_have_their_own_address(it: &Secured, front: &ProxyClient) {
    for (host, transport) in (11..).zip(Transport::ALL) {
        let intruder = front.intruder([127, 0, 0, host].into());
        let logged = format!("login failed client=127.0.0.{host} ");
        until(&logged, async || {
            let ended = intruder.follow(transport, &mut None, &mut |_| {}).await;
            assert!(ended.is_err(), "{transport:?}");
            it.all_files().contains(&logged)
        })
        .await;
    }
    assert!(!it.all_files().contains(clients::FORGED_ADDRESS));
}

async fn large_requests_pass(front: &ProxyClient) {
    let query = "x".repeat(model::limits::CURSOR_IN_HEAD_BYTES_MAX);
    let path = format!("/topics/t/stream?cursor={query}");
    let refusal = front.request(reqwest::Method::GET, &path).send().await;
    assert!(refusal.unwrap().text().await.unwrap().contains("\"code\""));
    let lines = format!("{{\"message\":\"{query}\"}}\n").repeat(100);
    let publish = front.request(reqwest::Method::POST, "/topics/large/records");
    let publish = publish.header("content-type", "application/x-ndjson");
    assert_eq!(publish.body(lines).send().await.unwrap().status(), 200);
}

async fn readers_and_publishers_outlast_a_restart(it: &mut Secured, front: &ProxyClient) {
    let hark = |it: &Secured, words: &str| -> Run {
        let run = it.hark(words).login("app", PASSWORD);
        run.env("HARK_SERVER", &front.url())
    };
    let start = |it: &Secured, words: &str, output: &str| {
        let output = it.path(output);
        Process::start(&mut hark(it, words).command, Some(output.as_ref())).unwrap()
    };
    let printed = |it: &Secured, name: &str| std::fs::read_to_string(it.path(name)).unwrap();
    let readers = Transport::ALL.map(|transport| front.keep_following(transport));
    let _member = start(it, "sub t --group g", "member");
    let all_have = async |it: &Secured, expected: &[&str]| {
        until(&format!("all have {expected:?}"), async || {
            let last = expected.last().unwrap();
            readers.iter().all(|reader| *reader.borrow() == expected)
                && printed(it, "member").lines().any(|line| line == *last)
        })
        .await;
    };
    hark(it, "pub t first").ok();
    all_have(it, &["first"]).await;

    it.node.stop().await.unwrap();
    let _publisher = start(it, "pub t second", "publisher");
    until("the publisher meets the proxy's error", async || {
        printed(it, "publisher").contains("answered 50")
    })
    .await;
    it.node.up().await.unwrap();
    all_have(it, &["first", "second"]).await;

    until("gRPC publishes", async || {
        front.publish_by_grpc("third").await.is_ok()
    })
    .await;
    front.publish_by_websocket("fourth").await.unwrap();
    all_have(it, &["first", "second", "third", "fourth"]).await;
}

impl Proxy {
    const fn name(self) -> &'static str {
        match self {
            Self::Nginx => "nginx",
            Self::Haproxy => "haproxy",
        }
    }

    fn is_installed(self) -> bool {
        test_support::has_programs(&[self.name()])
    }

    fn start(self, it: &Secured, front: SocketAddr) -> Process {
        let file = it.path("proxy.conf");
        let site = self.configuration(it, front);
        let mut command = test_support::program(self.name());
        let (configuration, output) = match self {
            Self::Nginx => {
                command.args(["-e", "stderr", "-p", &it.path(""), "-c", &file]);
                let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
                let temporary = temporary.map(|name| format!("{name}_temp_path {name};"));
                let main = "daemon off; master_process off; pid nginx.pid; events {}";
                let http = format!("http {{ access_log off; {}\n{site}}}", temporary.concat());
                (format!("{main}\n{http}"), "proxy.out")
            }
            Self::Haproxy => {
                command.args(["-db", "-f", &file]);
                (site, "proxy.log")
            }
        };
        std::fs::write(&file, configuration).unwrap();
        Process::start(&mut command, Some(it.path(output).as_ref())).unwrap()
    }

    /// Returns the shipped configuration with local addresses and paths. Two of its three backends are down.
    fn configuration(self, it: &Secured, front: SocketAddr) -> String {
        let shipped = match self {
            Self::Nginx => include_str!("../../../../deploy/nginx/hark.conf"),
            Self::Haproxy => include_str!("../../../../deploy/haproxy/haproxy.cfg"),
        };
        let server = it.path("pki/server-node.example/server");
        let both = ["crt", "key"].map(|end| std::fs::read(format!("{server}.{end}")).unwrap());
        std::fs::write(format!("{server}.pem"), both.concat()).unwrap();
        shipped
            .replace("listen 443", &format!("listen {front}"))
            .replace("bind :443", &format!("bind {front}"))
            .replace("10.0.0.1:7070", &it.node.http.to_string())
            .replace("10.0.0.2:7070", &loopback().to_string())
            .replace("10.0.0.3:7070", &loopback().to_string())
            .replace("/etc/ssl/hark/server", &server)
            .replace("/var/log/nginx/hark.log", &it.path("proxy.log"))
    }
}

fn loopback() -> SocketAddr {
    ([127, 0, 0, 1], free_port().unwrap()).into()
}
