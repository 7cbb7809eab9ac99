//! Tests must pass on a machine with only Rust and a C compiler, so they find other programs through `test-support`.

use std::path::Path;

use anyhow::Result;

use super::{files, read, shown};

/// The programs that such a machine has.
const ALWAYS_INSTALLED: [&str; 7] = ["/bin/sh", "cat", "cc", "cp", "mkfifo", "nohup", "sh"];

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for path in files(&root.join("crates"), "rs")? {
        let name = shown(root, &path);
        if !name.contains("/tests") {
            continue;
        }
        for (number, line) in (1..).zip(read(&path)?.lines()) {
            if bypasses_probes(line) {
                found.push(format!(
                    "{name}:{number}: check for the program with test_support::has_programs, and start it with test_support::program"
                ));
            }
        }
    }
    Ok(found)
}

fn bypasses_probes(line: &str) -> bool {
    let started = line.split("Command::new(\"").skip(1);
    let mut started = started.filter_map(|rest| rest.split('"').next());
    // As a probe, `command -v a b` succeeds if either exists. `$(command -v a)` only prints a path.
    line.replace("$(command -v", "").contains("command -v")
        || started.any(|name| !ALWAYS_INSTALLED.contains(&name))
}

#[cfg(test)]
mod tests {
    #[test]
    fn unchecked_programs_and_shell_probes_are_found() {
        for (line, expected) in [
            (r#"run(Command::new("curl").arg(url));"#, true),
            (r#"std::process::Command::new("kill")"#, true),
            (r#"shell.ok("command -v ssh sshd");"#, true),
            (r#"Command::new("sh").arg("-c")"#, false),
            (r#"shell.begin("$(command -v sshd) -D");"#, false),
            (r#"program("ip")"#, false),
        ] {
            assert_eq!(super::bypasses_probes(line), expected, "{line}");
        }
    }
}
