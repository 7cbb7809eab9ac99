//! Help, usage errors, completions, and commands without a reachable server.

use crate::support::{hark, run, run_with_input, unreachable_url};

#[test]
fn no_subcommand_prints_the_help() {
    let answer = run(&mut hark(""));
    assert_eq!((answer.code, answer.stderr.as_str()), (Some(0), ""));
    answer.prints("Usage: hark");
    answer.prints("Everyday commands:");
    run(&mut hark("help exit-codes"))
        .exits(0)
        .prints("Exit codes:");
}

#[test]
fn an_invalid_command_line_exits_with_2() {
    let cases = [
        "frobnicate",
        "sub t --count 0",
        "serve --http nowhere",
        "serve --store tape",
        "topic create no/slash",
        "topic create t --retention soon",
        "sub t --consumer c",
        "pub t m --header nothing",
        "pub",
        "topic delete precious",
        "node drain a/b",
        "node remove 3",
        "node replace 3 --lose-partitions",
        "node add --site 1x0",
    ];
    for args in cases {
        let answer = run(&mut hark(args)).exits(2);
        assert_eq!(answer.stdout, "", "{args:?}");
        assert!(!answer.stderr.is_empty(), "{args:?}");
    }
}

#[test]
fn an_invalid_address_gets_a_valid_example() {
    let answer = run(&mut hark("serve --http 7070"));
    answer.warns("127.0.0.1:7070");
}

#[test]
fn boolean_variables_accept_the_usual_spellings() {
    let server = unreachable_url();
    for (value, code) in [("1", 3), ("true", 3), ("no", 3), ("perhaps", 2)] {
        let mut command = hark(&format!("sub t --server {server}"));
        let answer = run(command.env("HARK_SUB_JSON", value));
        assert_eq!(answer.code, Some(code), "{value}: {answer:?}");
    }
}

#[test]
fn a_deletion_must_be_confirmed() {
    let cases = [
        ("topic delete precious", "hark topic delete precious --yes"),
        ("node remove 011", "hark node remove 3 --yes"),
        (
            "node replace 3 --lose-partitions",
            "hark node replace 3 --lose-partitions --yes",
        ),
    ];
    for (args, printed) in cases {
        let answer = run(&mut hark(args));
        answer.warns(printed);
    }
}

#[test]
fn completions_include_commands_and_options() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let answer = run(&mut hark(&format!("completions {shell}")));
        assert_eq!(answer.code, Some(0), "{shell}");
        for word in ["serve", "completions", "retention"] {
            assert!(answer.stdout.contains(word), "{shell}: {word}");
        }
    }
}

#[test]
fn commands_without_a_server_exit_with_3_and_give_advice() {
    let server = unreachable_url();
    let cases = [
        "status",
        "verify",
        "node list",
        "node drain 0",
        "topic list",
        "group list",
        "pub t m",
        "sub t",
        "sub t --group g",
    ];
    for args in cases {
        let answer = run(hark(args).env("HARK_SERVER", &server));
        assert_eq!(answer.code, Some(3), "{args:?}: {answer:?}");
        answer.warns(&server);
        answer.warns("hark serve");
    }
    run_with_input(hark("pub t").env("HARK_SERVER", &server), "line\n").exits(3);
}

#[test]
fn a_closed_output_pipe_is_not_an_error() {
    let mut child = hark("completions bash");
    let mut child = child.stdout(std::process::Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    assert_eq!(child.wait().unwrap().code(), Some(0));
}
