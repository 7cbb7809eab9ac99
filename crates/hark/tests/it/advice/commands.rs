//! Advice for commands that the node or the parser rejects.

use crate::advice::{Shell, between};
use crate::local::{Local, free_base};
use crate::support::{node, unreachable_url};

#[test]
fn refused_commands_suggest_one_that_works() {
    let (_data, node) = node();
    let shell = Shell::of(&node.url);
    shell.ok("hark topic create news --mode leader");

    // Each case: a failing command, the text around its advice, and the corrected command.
    let cases = [
        (
            "hark pub news hello --acks copies=2",
            ("use 'acks=", "'"),
            "hark pub news hello --acks {}",
        ),
        (
            "hark pub news hello --key-separator :",
            ("; use ", "\n"),
            "hark pub news hello {} greeting",
        ),
        (
            "echo hello | gzip | hark pub news",
            ("as one message with ", "\n"),
            "echo hello | gzip | hark pub news {}",
        ),
        (
            "echo hello | hark pub news --key-separator :",
            ("write KEY:MESSAGE, or ", " --key-separator"),
            "echo greeting:hello | hark pub news --key-separator : # {}",
        ),
        (
            "hark topic describe olds",
            ("; ", " it first"),
            "hark topic {} olds",
        ),
        (
            "hark topic create olds",
            ("topic 'olds' ", " already"),
            "hark topic config olds # {}",
        ),
        ("hark node drain 7", ("list them with `", "`"), "{}"),
        (
            "hark sub news --from soon",
            ("write ", ","),
            "hark sub news --count 1 --from {}",
        ),
        (
            "hark topic config news --retention soon",
            ("write 500ms, 30s, ", ","),
            "hark topic config news --retention {}",
        ),
        ("hark topic delete olds", ("to confirm, run: ", "\n"), "{}"),
    ];
    for (line, (before, after), follow) in cases {
        let advice = between(&shell.refused(line), before, after);
        shell.ok(&follow.replace("{}", &advice));
    }
}

#[test]
fn the_advice_for_an_unreachable_server_works() {
    let (_data, node) = node();
    let printed = Shell::of(&unreachable_url()).refused("hark status");
    let option = between(&printed, "name yours with ", ".").replace("URL", &node.url);
    Shell::of(&unreachable_url()).ok(&format!("hark status {option}"));
}

#[test]
fn the_advice_for_an_existing_local_cluster_works() {
    let shell = Shell::new();
    let directory = shell.at("nodes");
    let _stopped = Local(&directory);
    let base = free_base(7);
    let up =
        format!("hark local up --nodes 1 --base-port {base} --dir nodes -- --kafka off --mqtt off");
    shell.ok(&up);
    let printed = shell.refused(&up);
    shell.ok(&between(&printed, "look with `", "`"));
    shell.ok(&between(&printed, "or stop it with `", "`"));
    let printed = shell.refused("hark local up --nodes 2 --dir nodes");
    shell.ok(&between(&printed, "or remove it with `", "`"));
    let printed = shell.refused("hark local status --dir nodes");
    let again = between(&printed, "start one with `", "`");
    shell.ok(&format!(
        "{again} --nodes 1 --base-port {base} -- --kafka off --mqtt off"
    ));
}
