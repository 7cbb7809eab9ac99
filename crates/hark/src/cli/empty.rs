//! Treats empty environment variables as unset.
//!
//! A compose file with `HARK_RACK: ${RACK}` sets an empty variable if `RACK` is undefined. So does systemd's
//! `Environment=HARK_RACK=`.

use std::ffi::{OsStr, OsString};

use clap::Command;

/// Detaches each option from its environment variable if that variable is empty. Also removes the empty elements from a
/// variable that holds a list.
pub(super) fn without_empty(command: Command) -> Command {
    without(command, &|name| std::env::var_os(name))
}

fn without(command: Command, value: &dyn Fn(&OsStr) -> Option<OsString>) -> Command {
    let command = command.mut_args(|option| {
        let name = option.get_env().map(OsStr::to_owned);
        let Some(text) = name.and_then(|name| value(&name)) else {
            return option;
        };

        match option.get_value_delimiter() {
            _ if text.is_empty() => option.env(None::<&'static str>),
            // A list such as `${A},${B}` has an empty element if only one variable is set.
            Some(delimiter) => match without_empty_elements(&text, delimiter) {
                None => option,
                Some(rest) if rest.is_empty() => option.env(None::<&'static str>),
                // clap needs a static string. Leaking is harmless, because it happens only at startup. The
                // help must not show the list, which may contain a password.
                Some(rest) => {
                    let rest: &'static str = rest.leak();
                    option
                        .env(None::<&'static str>)
                        .default_value(rest)
                        .hide_default_value(true)
                }
            },
            None => option,
        }
    });

    command.mut_subcommands(|below| without(below, value))
}

/// Removes the empty elements of a list. Returns `None` if the list has no empty element.
fn without_empty_elements(text: &OsStr, delimiter: char) -> Option<String> {
    let elements = text.to_str()?.split(delimiter);
    let kept = Vec::from_iter(elements.clone().filter(|it| !it.trim().is_empty()));
    let has_gaps = kept.len() < elements.count();
    has_gaps.then(|| kept.join(&delimiter.to_string()))
}

#[cfg(test)]
mod tests {
    use clap::{Arg, CommandFactory as _};

    use super::super::Cli;
    use super::super::all_arguments;
    use super::*;

    fn variables(command: &Command) -> Vec<OsString> {
        let names = all_arguments(command).into_iter().filter_map(Arg::get_env);
        names.map(OsStr::to_owned).collect()
    }

    #[test]
    fn an_empty_variable_counts_as_unset_for_every_option() {
        let all = variables(&Cli::command());
        assert!(all.len() > 50, "{all:?}");
        let left = without(Cli::command(), &|_| Some(OsString::new()));
        assert_eq!(variables(&left), [""; 0]);
        let left = without(Cli::command(), &|name| {
            (name == "HARK_RACK").then(OsString::new)
        });
        assert_eq!(variables(&left).len(), all.len() - 1);
        assert_eq!(variables(&without(Cli::command(), &|_| None)), all);
    }

    #[test]
    fn empty_list_elements_are_removed() {
        let cases = [
            ("a,b", None),
            ("a,", Some("a")),
            (",a,, b", Some("a, b")),
            (", ,", Some("")),
        ];
        for (text, expected) in cases {
            let left = without_empty_elements(OsStr::new(text), ',');
            assert_eq!(left.as_deref(), expected, "{text}");
        }
    }
}
