//! Passes every kind of secret to every argument, and checks that none is printed.

use std::ffi::OsString;

use clap::CommandFactory as _;
use clap::builder::Styles;

use super::super::{Cli, refusal};
use super::*;

/// Each secret, and a part of it that no message may contain.
const SECRETS: [(&str, &str); 11] = [
    (
        "hark_q3ZxT8-Kd0VbN5mWc7YhR2uLp9GsJ4fAe6XiO1kDtHBhbm4",
        "Kd0VbN5m",
    ),
    ("hakr_q3ZxT8-Kd0VbN5mWc7YhR2uLp9Gs", "Kd0VbN5m"),
    (
        "1:9f3c1a7be04d58226c90fe1b37a4d5c8e2716b09d4f3a85c10be97f26d48a3c5",
        "e04d5822",
    ),
    (
        "9f3c1a7be04d58226c90fe1b37a4d5c8e2716bO9d4f3a85c10be97f26d48a3c5",
        "e04d5822",
    ),
    ("hark-secret-9f3c1a7be04d58226c90fe1b", "e04d5822"),
    (
        "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIJ7k/Qx2Lw9Zr+Tb5Vn0Hd3Yp8Gs/Uc1Xe6Ra4FmKtWq\n-----END PRIVATE KEY-----",
        "Tb5Vn0Hd",
    ),
    ("ann:Hunter2!", "Hunter2"),
    ("https://ann:Hunter2!@hark.example", "Hunter2"),
    ("http://ann:p@Qz:Qz,Qz@hark.example", "Qz"),
    ("ann:Qz,Qz Qz/Qz,Qz@hark.example:1", "Qz"),
    ("ann:1,Qz:Qz,'Qz'#?%@hark.example", "Qz"),
];

fn leaves(command: &Command) -> Vec<Command> {
    if !command.has_subcommands() {
        return vec![command.clone()];
    }
    let below = command
        .get_subcommands()
        .filter(|it| it.get_name() != "help");
    below.flat_map(leaves).collect()
}

/// Returns what the program can print about the secret: the parser's error, or a message that repeats the value.
fn printed(command: &mut Command, words: &[&str], secret: &str) -> String {
    let arguments = Vec::from_iter(["hark"].iter().chain(words).map(OsString::from));
    match command.try_get_matches_from_mut(&arguments) {
        Err(error) => refusal::redacted(&error, &arguments),
        Ok(matches) => {
            let mut values = ArgumentValues::default();
            values.add_matches(command, &matches);
            let failure = values.refuse_credentials().err();
            let message =
                failure.map_or_else(|| format!("cannot use {secret}: no"), |it| it.message);
            values.passwords().redact(&message).into_owned()
        }
    }
}

#[test]
fn no_argument_of_any_command_repeats_a_secret() {
    let mut root = Cli::command();
    root.build();
    let mut tried = sorted::SortedSet::new();
    for command in leaves(&root) {
        // Missing required arguments would end parsing before the value is checked.
        let mut command = command
            .styles(Styles::plain())
            .mut_args(|it| it.required(false));
        let arguments = Vec::from_iter(command.get_arguments().cloned());
        for argument in arguments.iter().filter(|it| it.get_action().takes_values()) {
            let name = argument
                .get_long()
                .unwrap_or_else(|| argument.get_id().as_str());
            // A global option is the same in each command.
            let owner =
                (!argument.is_global_set()).then(|| command.get_bin_name().map(str::to_owned));
            if !tried.insert((owner, name.to_owned())) {
                continue;
            }
            for (secret, part) in SECRETS {
                let is_valid = DATA.contains(&name) || WITH_COLONS.contains(&name);
                if is_valid && secret.starts_with("ann:") {
                    continue;
                }
                let option = format!("--{name}={secret}");
                let words = match argument.get_index() {
                    Some(_) if argument.is_last_set() => vec!["--", secret],
                    Some(index) => [vec!["1"; index - 1], vec![secret]].concat(),
                    None => vec![option.as_str()],
                };
                let printed = printed(&mut command, &words, secret);
                assert!(
                    !printed.contains(part),
                    "{} {words:?}: {printed}",
                    command.get_name()
                );
            }
        }
    }
    assert!(tried.len() > 200, "{}", tried.len());
}

#[test]
fn no_unknown_argument_repeats_a_secret() {
    let mut command = Cli::command().styles(Styles::plain());
    for (secret, part) in SECRETS {
        let option = format!("--{secret}");
        let assigned = format!("--password={secret}");
        for words in [
            &[secret][..],
            &["topic", secret],
            &["status", secret],
            &[&option],
            &[&assigned],
        ] {
            let printed = printed(&mut command, words, secret);
            assert!(
                printed.starts_with("error:") && !printed.contains(part),
                "{printed}"
            );
        }
    }
    for line in [
        "user add ann sesame",
        "--user ann sesame status",
        "status --user=ann sesame",
        "serve --first-user-file ann sesame",
    ] {
        let printed = printed(&mut command, &Vec::from_iter(line.split(' ')), "sesame");
        assert!(
            printed.contains("'***'") && !printed.contains("sesame"),
            "{printed}"
        );
    }
    for line in ["user craete", "status craete", "user list --craete"] {
        let printed = printed(&mut command, &Vec::from_iter(line.split(' ')), "");
        assert!(printed.contains("craete"), "{printed}");
    }
}

#[test]
fn the_argument_lists_name_existing_arguments_and_cover_all_secret_files() {
    let mut root = Cli::command();
    root.build();
    let commands = leaves(&root);
    let arguments = commands.iter().flat_map(Command::get_arguments);
    let names =
        Vec::from_iter(arguments.map(|it| it.get_long().unwrap_or_else(|| it.get_id().as_str())));
    for name in [&SECRET_FILES[..], &DATA, &CHECKED_LATER, &WITH_COLONS].concat() {
        assert!(names.contains(&name), "{name}");
    }
    for name in names {
        let endings = [
            "-key",
            "key-file",
            "password-file",
            "token-file",
            "secret-file",
        ];
        let is_secret = endings.iter().any(|ending| name.ends_with(ending));
        assert!(!is_secret || SECRET_FILES.contains(&name), "{name}");
    }
}
