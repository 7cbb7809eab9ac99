//! `Dockerfile`, `compose.yaml` and `examples/containers.sh`.

use sorted::SortedSet;

use crate::deploy::docker;
use crate::deploy::shell::{HARK, Shell};

const NODES: [&str; 4] = ["a", "b", "c", "d"];

/// Builds a fake Rust image whose `cargo` installs the binary under test, which avoids a release build.
const BUILDER: &str = r#"
strip -o hark "$PROGRAM"
printf '#!/bin/sh\ntest -f Cargo.lock && install -D /hark target/dist/hark\n' >cargo
chmod +x cargo
"$ROOT"/deploy/licenses >licenses
printf 'FROM hark-test-base\nENV HARK_LICENSES=/licenses\nCOPY hark licenses /\nCOPY cargo /usr/bin/\n' >Dockerfile
docker build --quiet --force-rm --label $NAME --tag "$RUST_IMAGE" .
"#;

const COMPOSE: &str = r#"#!/bin/sh
if docker compose version >/dev/null 2>&1; then exec docker compose "$@"; else exec docker-compose "$@"; fi
"#;

#[test]
fn four_containers_lose_no_message_in_kills_disconnects_and_restarts() {
    let Some(shell) = up() else {
        return;
    };
    let limits = "docker inspect $(./compose ps -q a) --format '{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}'";
    assert_eq!(shell.ok(limits), "7070:7070 true");
    a_message_reaches_d_also_without_a(&shell);
    kafka_clients_are_given_addresses_that_they_can_reach(&shell);
    subscriptions_are_listed_by_name(&shell);
    faults_lose_nothing(&shell);
    nodes_meet_again_at_new_addresses(&shell);
    by_default_both_sides_of_a_split_accept_messages(&shell);
}

#[test]
fn the_example_runs_in_containers_and_removes_them() {
    let Some(shell) = with_builder("example") else {
        return;
    };
    let printed = shell.ok("\"$ROOT\"/examples/containers.sh");
    for text in ["compose kill a\n", "chat: [D]\n", "\n== Done: "] {
        assert!(printed.contains(text), "{text}:\n{printed}");
    }
    assert_eq!(shell.ok("docker ps -aq --filter ancestor=$HARK_IMAGE"), "");
}

#[test]
fn the_image_is_saved_to_a_file_that_docker_loads() {
    let Some(shell) = with_builder("image") else {
        return;
    };
    let file = shell.ok("\"$ROOT\"/deploy/image dist 2>log || { cat log; false; }");
    shell.ok(&format!(
        "docker rmi $HARK_IMAGE && docker load --input '{file}'"
    ));
    let version = shell.ok("docker run --rm $HARK_IMAGE --version");
    assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");
}

/// Returns a shell in which Compose builds the image `$HARK_IMAGE` from the program under test.
fn with_builder(test: &str) -> Option<Shell> {
    let probe = "docker compose version || docker-compose version";
    let mut shell = docker::shell(test)?.probed("Docker Compose", probe)?;
    test_support::has_programs(&["curl", "strip"]).then_some(())?;
    let name = shell.ok("echo $NAME");
    shell.set("PROGRAM", HARK);
    shell.set("RUST_IMAGE", format!("{name}-rust"));
    shell.set("HARK_IMAGE", &name);
    shell.at_end(
        "docker rmi $HARK_IMAGE || true; docker image prune --force --filter label=$NAME; docker rmi $RUST_IMAGE",
    );
    shell.ok(BUILDER);
    Some(shell)
}

fn up() -> Option<Shell> {
    let mut shell = with_builder("compose")?;
    shell.set("COMPOSE_PROJECT_NAME", shell.ok("echo $NAME"));
    shell.set("COMPOSE_FILE", shell.ok("echo \"$ROOT\"/compose.yaml"));
    for node in NODES {
        let port = crate::fixtures::free_port().unwrap();
        shell.set(&format!("HARK_PORT_{}", node.to_uppercase()), port);
    }
    shell.set("HARK_SERVER", shell.ok("echo localhost:$HARK_PORT_A"));
    shell.set("HARK_DEFAULT_MODE", "leader");
    shell.write("compose", COMPOSE);
    shell.at_end("docker rm -f $NAME-{1..5} || true; ./compose down --volumes --timeout 1");
    shell.ok(
        r#"chmod +x compose; default=$(sed -n 's/^ARG RUST_IMAGE=//p' "$ROOT"/Dockerfile)
        env -u RUST_IMAGE ./compose config | grep -F "RUST_IMAGE: $default""#,
    );
    shell.ok("./compose up --build --detach");
    until_whole(&shell);
    shell.until("test $(docker inspect --format '{{.State.Health.Status}}' $(./compose ps -q a b c d) | grep -cx healthy) = 4");
    Some(shell)
}

fn until_whole(shell: &Shell) {
    shell.ok("for port in $HARK_PORT_{A..D}; do hark ready --in-sync --timeout 2m --server localhost:$port; done");
    shell.until("hark status --output json | grep -o '\"role\":\"voter\"' | wc -l | grep -x 3");
    shell.until("hark status --output json | grep '\"voters_changing\":false'");
}

fn a_message_reaches_d_also_without_a(shell: &Shell) {
    let publish = |port: &str, message: &str| {
        let body = format!(r#"{{"topic": "chat", "message": "{message}"}}"#);
        let options = "-fsS --retry 20 --retry-delay 1 -X POST -H 'Content-Type: application/json'";
        shell.ok(&format!(
            "curl {options} -d '{body}' http://localhost:{port}/publish"
        ));
        shell.until(&format!("grep '{message}' on-d && grep '{message}' from-a"));
    };
    let _on_d =
        shell.begin("curl -sN \"localhost:$HARK_PORT_D/topics/chat/stream?from=earliest\" >on-d");
    // This consumer is given only node A, so it must discover the other nodes' published ports.
    let _from_a = shell.begin("hark sub chat --from earliest >from-a 2>/dev/null");
    publish("$HARK_PORT_A", "hello world");
    shell.ok("./compose kill a");
    let read = shell.ok("hark sub chat --from earliest -n 1 -t 60 --server localhost:$HARK_PORT_D");
    assert_eq!(read, "hello world");
    publish("$HARK_PORT_B", "without a");
    shell.ok("./compose start a");
    until_whole(shell);
}

fn kafka_clients_are_given_addresses_that_they_can_reach(shell: &Shell) {
    // Sends a `Metadata` request, and prints the hosts in the response. Each is followed by the zero bytes of its port.
    let hosts = |host: &str, port: &str| {
        format!(
            r#"exec 3<>/dev/tcp/{host}/{port}; printf "\0\0\0\016\0\3\0\1\0\0\0\0\377\377\0\0\0\0" >&3; (timeout 1 cat <&3 || true) | tr "\0\1\11" "_::" | LC_ALL=C grep -aoE ":(127.0.0.1|[a-d])__" | tr -d :_ | xargs"#
        )
    };
    let on_host = hosts("127.0.0.1", "$HARK_PORT_A");
    shell.until(&format!(
        "({on_host}) | grep -x '127.0.0.1 127.0.0.1 127.0.0.1 127.0.0.1'"
    ));
    let inside = hosts("a", "9092");
    shell.until(&format!(
        "docker run --rm --network ${{NAME}}_default hark-test-base bash -c '{inside}' | grep -x 'a b c d'"
    ));
}

fn subscriptions_are_listed_by_name(shell: &Shell) {
    for topic in ["news", "chat"] {
        shell.ok(&format!(
            r#"curl -fsS -d '{{"topic": "{topic}"}}' localhost:$HARK_PORT_B/subscribe"#
        ));
    }
    shell
        .until(r#"test "$(./compose exec -T a hark subscribers | xargs)" = 'chat: [B] news: [B]'"#);
}

fn by_default_both_sides_of_a_split_accept_messages(shell: &Shell) {
    shell.ok("env -u HARK_DEFAULT_MODE ./compose up --detach");
    until_whole(shell);
    shell.ok("hark pub news first && hark topic list | grep -E '^news +gossip'");
    shell.until(r#"test "$(hark subscribers | xargs)" = 'chat: [B] news: [B]'"#);
    shell.ok("docker network disconnect ${NAME}_default $(./compose ps -q d)");
    shell.ok("./compose exec -T d hark pub news alone && hark pub news together");
    shell.ok("docker network connect --alias d ${NAME}_default $(./compose ps -q d)");
    shell.until("test $(hark sub news --from earliest --until end | wc -l) = 3");
}

fn faults_lose_nothing(shell: &Shell) {
    let verify = shell.begin_verify();
    let faults = [
        ("./compose kill b", "./compose start b"),
        (
            "docker network disconnect ${NAME}_default $(./compose ps -q d)",
            "docker network connect --alias d ${NAME}_default $(./compose ps -q d)",
        ),
        (
            "c=$(./compose ps -q c); ./compose stop c; test $(docker inspect --format '{{.State.ExitCode}}' $c) = 0",
            "./compose start c",
        ),
    ];
    for (fault, repair) in faults {
        shell.ok(fault);
        shell.until("hark status | grep -w down");
        let before = shell.ok("grep -c acknowledged verify.log");
        shell.until(&format!(
            "test $(grep -c acknowledged verify.log) -gt $(({before} + 40))"
        ));
        shell.ok(repair);
        until_whole(shell);
        shell.until("hark status >status && ! grep -wE 'down|suspect' status");
    }
    let report = shell.end_verify(verify);
    assert_eq!(
        report["receivers"].as_array().unwrap().len(),
        9,
        "it has read through all nodes"
    );
}

fn nodes_meet_again_at_new_addresses(shell: &Shell) {
    let addresses = || {
        let format = "'{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}'";
        let all = shell.ok(&format!(
            "docker inspect --format {format} $(./compose ps -q a b c d)"
        ));
        SortedSet::from_iter(all.lines().map(str::to_owned))
    };
    let before = addresses();
    shell.ok("./compose kill");
    shell.ok("for n in {1..5}; do docker run --detach --rm --name $NAME-$n --network ${NAME}_default hark-test-base sleep 600; done");
    shell.ok("./compose up --detach --force-recreate");
    until_whole(shell);
    let after = addresses();
    assert!(
        after.len() == 4 && after.is_disjoint(&before),
        "{before:?} {after:?}"
    );
    shell.ok("hark pub chat again");
    let read = shell
        .ok("hark sub chat --from earliest --until end --server localhost:$HARK_PORT_D | uniq");
    assert_eq!(read, "hello world\nwithout a\nagain");
}
