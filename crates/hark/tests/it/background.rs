//! The program as `nohup`, cron or a script starts it: with ignored signals, and without a terminal or variables.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::{Node, Signal, run};

fn in_background(directory: &Path, words: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "trap '' HUP INT QUIT; exec \"$0\" \"$@\""]);
    shell.arg(env!("CARGO_BIN_EXE_hark")).args(words.split(' '));
    shell
        .env_clear()
        .current_dir(directory)
        .stdin(Stdio::null());
    shell
}

#[test]
fn a_node_survives_a_hangup_and_stops_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let hark = |words: &str| in_background(directory.path(), words);
    for (signal, stop) in [(Signal::TERM, "TERM"), (Signal::INT, "INT")] {
        let serve = "--output json serve --http 127.0.0.1:0 --peer-address 127.0.0.1:0";
        let node = Node::spawn(hark(serve));
        let client = |words: &str| run(&mut hark(&format!("--server {} {words}", node.url)));
        node.signal(Signal::HUP);
        node.signal(Signal::QUIT);
        client(&format!("pub news {stop}")).exits(0);
        client("sub news --from earliest --until end")
            .exits(0)
            .prints(stop);
        node.signal(signal);
        assert_eq!(node.wait().0, Some(0), "{stop}");
    }
}
