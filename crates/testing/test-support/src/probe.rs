//! Checks whether the machine has what a test needs beyond Rust, a C compiler and the POSIX utilities.

use std::env;
use std::ffi::OsString;
use std::net::ToSocketAddrs as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::skip;

/// Returns true if all of `programs` are installed. Otherwise skips the test, and names the missing ones. Each is a name
/// on the [`search_path`], or an absolute path.
#[must_use]
#[track_caller]
pub fn has_programs(programs: &[&str]) -> bool {
    let missing = missing(programs, &search_directories());
    if !missing.is_empty() {
        skip(&missing.join(", "));
    }
    missing.is_empty()
}

/// Returns true if `probe` succeeds. Otherwise skips the test for lack of `requirement`, such as a privilege.
#[must_use]
#[track_caller]
pub fn passes_probe(requirement: &str, probe: &mut Command) -> bool {
    let cause = match probe.stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => return true,
        Ok(output) if output.stderr.is_empty() => output.status.to_string(),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("{}: {error}", probe.get_program().display()),
    };
    skip(&format!("{requirement} ({cause})"));
    false
}

/// Returns true if the name `localhost` resolves. Otherwise skips the test: a minimal system has no `/etc/hosts`.
#[must_use]
#[track_caller]
pub fn resolves_localhost() -> bool {
    let resolves = "localhost:0".to_socket_addrs().is_ok();
    if !resolves {
        skip("localhost in /etc/hosts");
    }
    resolves
}

/// Returns a command that finds `name` on the [`search_path`], as do the programs that it starts.
pub fn program(name: &str) -> Command {
    let mut command = Command::new(name);
    command.env("PATH", search_path());
    command
}

/// Returns `PATH`, followed by the `sbin` beside each `bin`. Debian leaves those off an ordinary user's path.
pub fn search_path() -> OsString {
    env::join_paths(search_directories()).unwrap_or_default()
}

fn search_directories() -> Vec<PathBuf> {
    let path = Vec::from_iter(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    let bins = path.iter().filter(|it| it.ends_with("bin"));
    let sbins = Vec::from_iter(bins.map(|it| it.with_file_name("sbin")));
    [path, sbins].concat()
}

fn missing<'a>(programs: &[&'a str], directories: &[PathBuf]) -> Vec<&'a str> {
    // Joining an absolute path replaces the directory.
    let is_found = |name: &str| directories.iter().any(|it| is_executable(&it.join(name)));
    Vec::from_iter(programs.iter().copied().filter(|name| !is_found(name)))
}

fn is_executable(path: &Path) -> bool {
    let metadata = path.metadata();
    metadata.is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn each_program_is_checked() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name| directory.path().join(name);
        symlink("/bin/sh", at("installed")).unwrap();
        symlink("/no/such/program", at("dangling")).unwrap();
        fs::write(at("text"), "").unwrap();
        fs::create_dir(at("folder")).unwrap();
        let cases: [(&[&str], &[&str]); 4] = [
            (&["installed", "/bin/sh"], &[]),
            (&["absent", "installed"], &["absent"]),
            (&["installed", "/absent", "text"], &["/absent", "text"]),
            (&["dangling", "folder"], &["dangling", "folder"]),
        ];
        for (programs, expected) in cases {
            assert_eq!(missing(programs, &[directory.path().into()]), expected);
        }
    }

    #[test]
    fn a_missing_program_is_skipped_except_in_ci() {
        const CHILD: &str = "TEST_MISSING_PROGRAM";
        if env::var_os(CHILD).is_some() {
            return assert!(!has_programs(&["sh", "no-such-program"]));
        }
        let log = tempfile::NamedTempFile::new().unwrap();
        for (ci, passes) in [("", true), ("true", false)] {
            let mut again = Command::new(env::current_exe().unwrap());
            again.args(["--nocapture", "a_missing_program_is_skipped_except_in_ci"]);
            again.env(CHILD, "1").env("CI", ci);
            again.env(skip::SKIP_LOG, log.path());
            let output = again.env_remove("HARK_TEST_ALL").output().unwrap();
            let printed = String::from_utf8_lossy(&output.stderr);
            assert!(printed.contains("needs no-such-program\n"), "{printed}");
            assert_eq!(output.status.success(), passes, "{printed}");
        }
        assert_eq!(
            fs::read_to_string(log).unwrap(),
            "test-support probe::tests::a_missing_program_is_skipped_except_in_ci\tno-such-program\n"
        );
    }
}
