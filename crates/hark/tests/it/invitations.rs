//! `hark node invite` and `hark serve --join`. Each machine is a directory, with a loopback address of its own.

use std::fs::{self, Permissions};
use std::io::BufReader;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::{Answer, Node, Process, finish, hark, holds, next_line, piped, run, until};

/// The machines of one test. `subnet` keeps their default peer ports apart from those of other tests.
struct Machines {
    root: TempDir,
    subnet: u8,
}

impl Machines {
    fn new(subnet: u8) -> Self {
        let root = test_support::memory_dir().unwrap();
        Self { root, subnet }
    }

    fn host(&self, machine: u8) -> String {
        format!("127.84.{}.{}", self.subnet, machine + 1)
    }

    fn home(&self, machine: u8) -> PathBuf {
        let home = self.root.path().join(machine.to_string());
        fs::create_dir_all(&home).unwrap();
        home
    }

    fn serve(&self, machine: u8, options: &str) -> Command {
        let mut command = hark(&format!("--output json serve {options}"));
        let port = if machine == 0 {
            "--port=0"
        } else {
            "--http=127.0.0.1:0"
        };
        command
            .args([port, "--data=data"])
            .current_dir(self.home(machine));
        command
    }

    fn start(&self, machine: u8, options: &str) -> Node {
        Node::spawn(self.serve(machine, options))
    }

    /// Runs `hark node invite` on the first machine.
    fn invite(&self, hub: &Node, options: &str) -> Answer {
        let mut command = hub.hark(&format!("node invite {options}"));
        run(command.current_dir(self.home(0)))
    }

    /// Invites a machine, and moves the file to it as `file`.
    fn deliver(&self, hub: &Node, machine: u8, options: &str) -> String {
        let file = self.home(machine).join("file");
        let options = format!(
            "--host {} --to {} {options}",
            self.host(machine),
            file.display()
        );
        self.invite(hub, &options).exits(0);
        fs::read_to_string(file).unwrap()
    }
}

fn until_read(node: &Node, topic: &str, message: &str) {
    until(message, || {
        node.run(&format!("last {topic}")).stdout.trim() == message
    });
}

fn key_body(path: &Path) -> String {
    let key = fs::read_to_string(path).unwrap();
    key.lines().nth(1).unwrap().to_owned()
}

#[test]
fn a_lone_node_grows_and_later_starts_need_no_options() {
    let machines = Machines::new(1);
    let first = machines.start(0, "--max-message-bytes 100000 --default-mode gossip");
    first.ok("pub old before");
    let hub = machines.deliver(&first, 1, "--name b");
    // Neither node has joined, and yet each gets an id of its own.
    let edge = machines.deliver(&first, 2, "--edge --name shop");
    let authority = machines.home(0).join("hark-cluster");
    let cluster_key = fs::read_to_string(authority.join("cluster.key")).unwrap();
    assert!(hub.contains(cluster_key.trim()) && !edge.contains(cluster_key.trim()));
    let authority_key = key_body(&authority.join("ca.key"));
    assert!(!hub.contains(&authority_key) && !edge.contains(&authority_key));
    assert!(!holds(&machines.home(0).join("data"), &authority_key));

    let others = [1, 2].map(|it| machines.start(it, "--join file"));
    assert_eq!(others.each_ref().map(Node::id), [1, 2]);
    assert_eq!(others[0].peer(), format!("{}:7946", machines.host(1)));
    assert!(others[1].banner["peer"].is_null());
    until_read(&others[1], "old", "before");
    others[0].ok("pub new after");
    let topic = first.json("topic describe new");
    assert_eq!(topic["mode"], "gossip");
    assert_eq!(
        others[0].json("topic describe new")["effective"]["max_message_bytes"],
        100_000
    );

    for node in others.into_iter().chain([first]) {
        node.stop();
    }
    fs::remove_file(machines.home(1).join("file")).unwrap();
    fs::remove_file(machines.home(2).join("file")).unwrap();
    // A service keeps its option.
    let nodes =
        [(0, ""), (1, "--join file"), (2, "")].map(|(it, options)| machines.start(it, options));
    assert!(nodes.iter().all(|it| it.banner["protected"] == true));
    assert_eq!(nodes[2].banner["node"], "shop");
    nodes[2].ok("pub old again");
    until_read(&nodes[1], "old", "again");
}

#[test]
fn one_shared_invitation_serves_all_nodes() {
    let machines = Machines::new(9);
    let init = |options: &str| run(hark(&format!("init {options}")).current_dir(machines.home(0)));
    init("").exits(0).prints("--join cluster.invite");
    init("").exits(5).warns("--if-missing");
    init("--if-missing").exits(0);

    let entries = [1, 2, 3].map(|it| format!(r#""N{it}": ["{}", 7946]"#, machines.host(it)));
    let peers = format!("{{{}}}", entries.join(","));
    let shared = machines.home(0).join("hark-cluster/cluster.invite");
    for machine in 1..=4 {
        fs::copy(&shared, machines.home(machine).join("file")).unwrap();
        fs::write(machines.home(machine).join("peers.json"), &peers).unwrap();
    }
    let start_all = |options: &str| {
        let start =
            |it| machines.start(it, &format!("--id N{it} --peers-file peers.json {options}"));
        std::thread::scope(|scope| {
            let starting = [1, 2, 3].map(|it| scope.spawn(move || start(it)));
            starting.map(|it| it.join().unwrap())
        })
    };

    let nodes = start_all("--join file");
    assert_eq!(nodes.each_ref().map(Node::id), [0, 1, 2]);
    nodes[0].ok("pub news hello");
    drop(nodes);

    let nodes = start_all("");
    assert!(nodes.iter().all(|it| it.banner["protected"] == true));
    assert_eq!(nodes[1].peer(), format!("{}:7946", machines.host(2)));
    let late = machines.start(4, &format!("--join file --peers {}", nodes[0].peer()));
    until_read(&late, "news", "hello");

    // A member keeps its keys if it gets the file of another run.
    late.stop();
    init("--dir other").exits(0);
    let refused = run(&mut machines.serve(4, "--join ../0/other/cluster.invite"));
    refused.exits(5).warns("another run of `hark init`");

    // A node with an invitation of its own keeps it.
    machines.deliver(&nodes[0], 5, "");
    machines.start(5, "--join file").stop();
    let refused = run(machines.serve(5, "").arg("--join").arg(&shared));
    refused.exits(5).warns("an invitation of its own");
}

#[test]
fn a_node_that_has_lost_its_directory_names_its_former_id() {
    let machines = Machines::new(11);
    let first = machines.start(0, "");
    machines.deliver(&first, 1, "");
    let second = machines.start(1, "--join file");
    first.ok("pub news hello");

    run(hark("init").current_dir(machines.home(0))).exits(0);
    let options = format!(
        "--join ../0/hark-cluster/cluster.invite --peers {} --peer-address {}:7946",
        second.peer(),
        machines.host(2)
    );
    let printed = machines.start(2, &options).stop();
    assert!(!printed.contains("node remove"), "{printed}");

    fs::remove_dir_all(machines.home(2).join("data")).unwrap();
    let printed = machines.start(2, &options).stop();
    assert!(printed.contains("node remove 2"), "{printed}");
    until("the former node counts as ended, and is removed", || {
        first.run("node remove 2 --yes").code == Some(0)
    });
}

#[test]
fn an_invitation_of_an_earlier_cluster_causes_a_warning() {
    let machines = Machines::new(10);
    let first = machines.start(0, "");
    let text = machines.deliver(&first, 1, "");
    let cluster = first.banner["cluster"].as_str().unwrap();
    let earlier = text.replace(cluster, &"7".repeat(cluster.len()));
    fs::write(machines.home(1).join("file"), earlier).unwrap();

    let printed = machines.start(1, "--join file").stop();
    assert!(printed.contains("from another cluster"), "{printed}");
}

#[test]
fn an_invitation_serves_one_node_and_a_refused_one_changes_nothing() {
    let machines = Machines::new(2);
    let first = machines.start(0, "");
    let text = machines.deliver(&first, 1, "");
    let write = |machine, text: &str, mode| {
        let file = machines.home(machine).join("file");
        fs::write(&file, text).unwrap();
        fs::set_permissions(file, Permissions::from_mode(mode)).unwrap();
    };
    let refused = |machine, options: &str, code, cause: &str| {
        run(&mut machines.serve(machine, options))
            .exits(code)
            .warns(cause);
    };

    // The second machine has run a node of its own.
    let own = machines.start(1, "--peer-address 127.0.0.1:0");
    own.ok("pub mine kept");
    own.stop();
    refused(1, "--join file", 5, "belongs to another cluster");
    until_read(
        &machines.start(1, "--peer-address 127.0.0.1:0"),
        "mine",
        "kept",
    );

    refused(2, "--join 10.0.0.1:7070", 78, "--peers takes addresses");
    write(2, &text, 0o644);
    refused(2, "--join file", 78, "chmod 600");
    let last_line = text.trim_end().rfind('\n').unwrap();
    for (damaged, cause) in [
        (&text[..text.len() - 9], "no complete invitation"),
        (&text[..last_line], "copy the file again"),
        (&text.replace("[serve]", "[serve]\nnew-key = 1"), "new-key"),
        (&text.replace("[serve]", "[serve]\nretention = 'x'"), "'x'"),
    ] {
        write(2, damaged, 0o600);
        refused(2, "--join file", 78, cause);
    }
    write(2, &format!("\u{feff}{}", text.replace('\n', "\r\n")), 0o600);
    run(&mut machines.serve(2, "--join file --check")).exits(0);
    assert!(!holds(&machines.home(2).join("data"), "PRIVATE KEY"));
    let second = machines.start(2, "--join file");

    write(3, &text, 0o600);
    let elsewhere = format!("--join file --advertise {}", machines.host(3));
    refused(3, &elsewhere, 5, "get another invitation");
    // The refused machine can still accept an invitation of its own.
    machines.deliver(&second, 4, "");
    fs::copy(machines.home(4).join("file"), machines.home(3).join("file")).unwrap();
    assert_eq!(machines.start(3, "--join file").id(), 2);

    run(hark("init --nodes 1").current_dir(machines.home(5))).exits(0);
    for (options, code, cause) in [
        ("--dir ../5/hark-cluster", 4, "authority of another cluster"),
        ("--dir ../6", 4, "no certificate authority"),
        ("--id 1 --edge", 5, "is a hub"),
        ("--to data/hark.db", 5, "is not an invitation"),
        ("--to missing/file", 2, "no existing directory"),
        ("--host a:1", 2, "without a scheme or a port"),
    ] {
        let host = format!("--host {} {options}", machines.host(7));
        machines.invite(&first, &host).exits(code).warns(cause);
    }
    machines
        .invite(&first, "")
        .exits(5)
        .warns("their own machine");
}

#[test]
fn a_secured_cluster_stays_secured_and_the_storage_key_stays_out_of_the_data() {
    let machines = Machines::new(3);
    let home = machines.home(0);
    run(hark("init --hosts localhost --users ann").current_dir(&home)).exits(0);
    let key = "7".repeat(64);
    let mut serve = machines.serve(
        0,
        "--tls-cert hark-cluster/server-localhost/server.crt --tls-key hark-cluster/server-localhost/server.key \
         --tls-client-ca hark-cluster/ca.crt --tls-only --require-login",
    );
    serve.env("HARK_STORAGE_KEY", &key);
    let first = Node::spawn(serve);
    let ca = format!("--ca {}/hark-cluster/ca.crt", home.display());
    let admin = format!("{ca} --token-file data/admin.token");
    machines.invite(&first, &ca).exits(77);
    machines.invite(&first, &admin).exits(2).warns("--host");
    let text = machines.deliver(&first, 1, &admin);
    let own_key = key_body(&home.join("hark-cluster/server-localhost/server.key"));
    assert!(!text.contains(&key) && !text.contains(&own_key));

    let second = machines.start(1, "--join file");
    let state = ["tls", "login", "encrypted"].map(|it| second.banner[it].to_string());
    assert_eq!(state, ["\"required\"", "\"required\"", "true"]);
    let ann = format!(
        "{ca} --client-cert {0}.crt --client-key {0}.key",
        home.join("hark-cluster/client-ann/client").display()
    );
    second.admin(&format!("pub news confidential --acks all {ca}"));
    second.run(&format!("status {ann}")).exits(77).warns("ann");
    second.stop();
    let data = machines.home(1).join("data");
    let storage_key = text.split("storage-key = \"").nth(1).unwrap();
    assert!(!holds(&data, &storage_key[..64]) && !holds(&data, "confidential"));
    let exported = run(hark("export --text --data").arg(&data)).exits(0);
    exported.prints("confidential");

    fs::remove_file(machines.home(1).join("file")).unwrap();
    let refused = run(&mut machines.serve(1, "")).exits(78);
    refused.warns("encryption key from its invitation");
    let settings = data.join("invitation/settings.toml");
    let edited = fs::read_to_string(&settings).unwrap() + "retention = \"9d\"\n";
    fs::write(&settings, edited).unwrap();
    // A second invitation has new certificates, and the same key.
    let renewed = machines.deliver(&first, 1, &format!("{admin} --id 1"));
    assert!(renewed != text && renewed.contains(&storage_key[..64]));
    assert_eq!(machines.start(1, "--join file").banner["entry"], "resumed");
    assert!(fs::read_to_string(settings).unwrap().contains("9d"));

    fs::remove_file(home.join("hark-cluster/node-1.invite")).unwrap();
    let renewal = format!("{admin} --id 1 --host {}", machines.host(1));
    let in_place = machines.invite(&first, &format!("{renewal} --to ../1/file"));
    in_place.exits(5).warns("only copy");
    machines
        .invite(&first, &renewal)
        .exits(0)
        .prints("lacks the key");
}

#[test]
fn the_first_invitation_outlasts_the_admin_token_that_it_began_with() {
    let machines = Machines::new(7);
    let first = machines.start(0, "--require-login");
    let token = fs::read_to_string(machines.home(0).join("data/admin.token")).unwrap();
    let mut invite = first.hark(&format!("node invite --host {}", machines.host(1)));
    invite.env("HARK_TOKEN", token.trim());
    let answer = run(invite.current_dir(machines.home(0))).exits(0);
    answer.warns("waiting for node 0");
    assert!(machines.home(0).join("node-1.invite").exists());
}

#[test]
fn a_lone_node_that_cannot_be_opened_runs_on() {
    let machines = Machines::new(4);
    let first = machines.start(0, "--peer-address 127.0.0.1:0");
    let refused = machines.invite(&first, "--advertise 192.0.2.1").exits(5);
    refused.warns("--peer-address");
    first.ok("pub news hello");
    assert!(first.json("status")["cluster_dir"].is_null());
    assert!(!holds(&machines.home(0).join("data"), "PRIVATE KEY"));
}

#[test]
fn concurrent_invitations_get_different_ids_and_a_wrong_address_can_be_corrected() {
    let machines = Machines::new(5);
    let first = machines.start(0, "");
    let advertised = |machine| {
        let options = format!("--name b --advertise {}", machines.host(machine));
        machines.deliver(&first, 1, &options);
        let nodes = first.json("status")["nodes"].to_string();
        assert!(nodes.contains(&machines.host(machine)), "{nodes}");
    };
    advertised(9);
    advertised(0);
    let invite = |_| {
        let mut command = first.hark("--output json node invite --host 127.0.0.1");
        piped(command.current_dir(machines.home(0)))
    };
    let answers = [(); 6].map(invite).map(|it| finish(it).exits(0));
    for id in 2..8 {
        let file = format!("node-{id}.invite");
        assert!(answers.iter().any(|it| it.stdout.contains(&file)), "{file}");
    }
    let second = machines.start(1, "--join file");
    assert_eq!(second.id(), 1);
    // A renewal keeps the address that the first invitation named.
    let renewal = "--id 1 --to ../1/file --host 127.0.0.1";
    machines.invite(&first, renewal).exits(0);
    let file = machines.home(1).join("file");
    let text = fs::read_to_string(&file).unwrap();
    fs::write(file, text.replace("advertise = \"127.0.0.1\"\n", "")).unwrap();
    let peer = second.peer().to_owned();
    second.stop();
    assert_eq!(machines.start(1, "--join file").peer(), peer);
}

#[test]
fn an_address_that_is_corrected_at_one_start_lasts() {
    let machines = Machines::new(8);
    let first = machines.start(0, "");
    machines.deliver(&first, 1, "");
    machines.start(1, "--join file").stop();

    let settings = machines.home(1).join("data/invitation/settings.toml");
    fs::write(
        &settings,
        fs::read_to_string(&settings).unwrap() + "# Mine.",
    )
    .unwrap();

    let corrected = machines.host(8);
    machines
        .start(1, &format!("--advertise {corrected}"))
        .stop();

    let mut with_variable = machines.serve(1, "");
    with_variable.env("HARK_ADVERTISE", machines.host(9));
    Node::spawn(with_variable).stop();

    assert_eq!(machines.start(1, "").peer(), format!("{corrected}:7946"));
    assert!(fs::read_to_string(settings).unwrap().contains("# Mine."));
}

#[test]
fn the_first_node_detects_its_address_again_at_each_start() {
    let machines = Machines::new(12);
    let first = machines.start(0, "");
    machines.deliver(&first, 1, "");
    first.stop();

    // The route to any loopback address starts at 127.0.0.1, so the node sees this one as lost.
    let lost = format!("advertise = \"{}\"", machines.host(9));
    for name in ["settings.toml", "issued.toml"] {
        let file = machines.home(0).join("data/invitation").join(name);
        let text = fs::read_to_string(&file).unwrap();
        let changed = text.replace("advertise = \"127.0.0.1\"", &lost);
        assert_ne!(changed, text);
        fs::write(file, changed).unwrap();
    }

    let first = machines.start(0, "");
    assert!(first.peer().starts_with("127.0.0.1:"), "{}", first.peer());
}

#[test]
fn an_invited_node_says_what_it_waits_for_and_founds_no_cluster() {
    let machines = Machines::new(6);
    let first = machines.start(0, "");
    let first_words = |machine, options: &str| {
        let options = format!("--join file --log-level error {options}");
        let mut node = Process(piped(&mut machines.serve(machine, &options)));
        let mut lines = BufReader::new(node.0.stderr.take().unwrap());
        assert!(next_line(&mut lines).contains("accepted"));
        next_line(&mut lines)
    };
    machines.deliver(&first, 1, "");
    machines.deliver(&first, 2, "");
    // It listens on another address than it advertises.
    let words = first_words(1, &format!("--peer-address {}:0", machines.host(8)));
    assert!(
        words.contains(&format!("nodes reach {}", machines.host(1))),
        "{words}"
    );
    first.stop();
    let words = first_words(2, "--bootstrap");
    let advice = "--bootstrap has no effect on an invited node, so check that its peers run";
    assert!(words.contains(advice), "{words}");
}
