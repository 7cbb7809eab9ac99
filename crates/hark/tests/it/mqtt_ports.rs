//! The ports on which a node serves MQTT clients.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use crate::forming::free;
use crate::support::{Node, Running, TIMEOUT, hark, hark_serve, run, until};

/// A CONNECT of version 3.1.1, for a clean session of the client `a`.
const CONNECT: &[u8] = b"\x10\x0d\0\x04MQTT\x04\x02\0\x3c\0\x01a";
const ACCEPTED: [u8; 4] = [0x20, 2, 0, 0];
const UNAVAILABLE: [u8; 4] = [0x20, 2, 0, 3];

fn send(address: &str, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(bytes).unwrap();
    stream
}

fn read<const N: usize>(stream: &mut TcpStream) -> [u8; N] {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).unwrap();
    bytes
}

fn connack(address: &str) -> [u8; 4] {
    read(&mut send(address, CONNECT))
}

/// Requests a WebSocket, and returns the connection with the head of the response.
fn upgrade(address: &str, path: &str, headers: &str) -> (TcpStream, String) {
    let request = format!(
        "GET {path} HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
         sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n\r\n"
    );
    let mut stream = send(address, request.as_bytes());
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.extend(read::<1>(&mut stream).map(char::from));
    }
    (stream, head)
}

#[test]
fn the_client_port_and_an_extra_port_serve_mqtt() {
    let data = test_support::memory_dir().unwrap();
    let node = Node::start(data.path(), "--mqtt 0.0.0.0:0");
    let extra = node.banner["mqtt_ports"][0].as_str().unwrap();
    let extra = extra.replace("0.0.0.0", "127.0.0.1");
    assert_eq!(node.banner["mqtt"], extra);
    assert!(node.ok("status").contains(&extra));
    node.run("status").warns("there is no login");
    assert_eq!([connack(node.address()), connack(&extra)], [ACCEPTED; 2]);
}

#[test]
fn a_node_starts_with_a_warning_if_its_mqtt_port_is_in_use() {
    let data = test_support::memory_dir().unwrap();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other.local_addr().unwrap().to_string();
    let warning = format!("{taken} is in use, so MQTT clients");
    let mut check = hark_serve(&["--check", "--mqtt", &taken, "--data"]);
    run(check.arg(data.path())).exits(0).warns(&warning);
    let node = Node::start(data.path(), &format!("--mqtt {taken}"));
    node.run("status").exits(0).warns(&warning);
    assert_eq!(node.banner["mqtt"], node.address());
}

#[test]
fn the_settings_file_takes_one_port_or_a_list() {
    let cases = [
        ("", None, 0),
        ("mqtt = '127.0.0.1:0'", None, 1),
        ("mqtt = ['127.0.0.1:0', '127.0.0.1:0']", None, 2),
        ("mqtt = '127.0.0.1:0'", Some("off"), 0),
    ];
    for (setting, variable, expected) in cases {
        let dir = test_support::memory_dir().unwrap();
        std::fs::write(dir.path().join("hark.toml"), format!("[serve]\n{setting}")).unwrap();
        let mut serve = hark_serve("--peer-address=127.0.0.1:0 --output=json");
        serve.current_dir(dir.path()).arg("--config=hark.toml");
        serve.envs(variable.map(|value| ("HARK_MQTT", value)));
        let node = Node::spawn(serve);
        let ports = node.banner["mqtt_ports"].as_array().unwrap();
        assert_eq!(ports.len(), expected, "{setting}");
    }
}

#[test]
fn a_websocket_upgrade_echoes_the_subprotocol_and_carries_packets() {
    let data = test_support::memory_dir().unwrap();
    let node = Node::start(data.path(), "--mqtt off");
    for (path, name) in [("/mqtt", "mqtt"), ("/", "mqttv3.1")] {
        let offer = format!("sec-websocket-protocol: {name}");
        let (mut stream, head) =
            upgrade(node.address(), path, &format!("host: localhost\r\n{offer}"));
        assert!(
            head.starts_with("HTTP/1.1 101") && head.contains(&offer),
            "{head}"
        );
        for byte in CONNECT {
            stream.write_all(&[0x82, 0x81, 0, 0, 0, 0, *byte]).unwrap();
        }
        assert_eq!(
            (read(&mut stream), read(&mut stream)),
            ([0x82, 4], ACCEPTED)
        );
    }
    for headers in [
        "host: localhost",
        "host: other.example\r\nsec-websocket-protocol: mqtt",
        "host: localhost\r\norigin: https://other.example\r\nsec-websocket-protocol: mqtt",
    ] {
        let (_, head) = upgrade(node.address(), "/mqtt", headers);
        assert!(head.starts_with("HTTP/1.1 4"), "{head}");
    }
}

#[test]
fn a_node_that_waits_for_its_peers_is_unavailable() {
    let data = test_support::memory_dir().unwrap();
    let addresses = Vec::from_iter(free(3).iter().map(ToString::to_string));
    let mut serve = hark("serve --peer-address=127.0.0.1:0");
    for (option, address) in ["--http", "--mqtt", "--peers"].iter().zip(&addresses) {
        serve.args([option, &**address]);
    }
    let _node = Running::start(serve.arg("--data").arg(data.path()));
    for address in &addresses[..2] {
        until("it listens", || TcpStream::connect(address).is_ok());
        assert_eq!(connack(address), UNAVAILABLE);
    }
}
