//! Builds the test programs, and lists their tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::options::Options;
use crate::cargo_command;
use crate::metadata::name_and_version;

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Program {
    /// Nextest's binary id: `PACKAGE` for a library, `PACKAGE::NAME` for an integration test, else `PACKAGE::KIND/NAME`.
    pub(super) id: String,
    pub(super) package: String,
    pub(super) path: PathBuf,
    pub(super) directory: PathBuf,
}

#[derive(Debug)]
pub(super) struct Test<'a> {
    pub(super) program: &'a Program,
    pub(super) name: String,
}

pub(super) fn build(root: &Path, options: &Options) -> Result<Vec<Program>> {
    let mut cargo = cargo_command();
    cargo.args([
        "test",
        "--no-run",
        "--message-format=json-render-diagnostics",
    ]);
    cargo.args(&options.packages).args(&options.targets);
    cargo.current_dir(root).stderr(Stdio::inherit());
    let output = cargo.output().context("start cargo")?;
    ensure!(output.status.success(), "the tests do not build");
    let messages = String::from_utf8(output.stdout)?;
    let mut programs = Vec::from_iter(messages.lines().filter_map(Program::parse));
    programs.sort_unstable();
    Ok(programs)
}

pub(super) fn list<'a>(programs: &'a [Program], filters: &[String]) -> Result<Vec<Test<'a>>> {
    let mut tests = Vec::new();
    for program in programs {
        let names = program.list(filters)?;
        tests.extend(names.into_iter().map(|name| Test { program, name }));
    }
    Ok(tests)
}

impl Program {
    /// Returns a command with the directory and the variables that Cargo gives a test.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(&self.directory).stdin(Stdio::null());
        command.env("CARGO_MANIFEST_DIR", &self.directory);
        command.env("CARGO_PKG_NAME", &self.package);
        command
    }

    /// Returns the test program that a message of Cargo announces, if any.
    fn parse(message: &str) -> Option<Self> {
        let message: Value = serde_json::from_str(message).ok()?;
        let text = |pointer| message.pointer(pointer)?.as_str();
        message.pointer("/profile/test")?.as_bool()?.then_some(())?;
        let (package, _) = name_and_version(text("/package_id")?)?;
        let name = text("/target/name")?;
        let id = match text("/target/kind/0")? {
            "lib" => package.to_owned(),
            "test" => format!("{package}::{name}"),
            kind => format!("{package}::{kind}/{name}"),
        };
        Some(Self {
            id,
            package: package.to_owned(),
            path: text("/executable")?.into(),
            directory: Path::new(text("/manifest_path")?).parent()?.to_owned(),
        })
    }

    fn list(&self, filters: &[String]) -> Result<Vec<String>> {
        let mut command = self.command();
        command.args(["--list", "--format=terse"]).args(filters);
        let output = command.stderr(Stdio::inherit()).output();
        let output = output.with_context(|| format!("start {}", self.path.display()))?;
        ensure!(output.status.success(), "{} cannot list its tests", self.id);
        let lines = String::from_utf8(output.stdout)?;
        let names = lines.lines().filter_map(|it| it.strip_suffix(": test"));
        Ok(names.map(String::from).collect())
    }
}

impl std::fmt::Display for Test<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.program.id, self.name)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn test_programs_get_the_ids_of_nextest() {
        for (package, kind, is_test, expected) in [
            ("a/wire#0.3.0", "lib", true, Some("wire")),
            ("a/ui#web-ui@0.3.0", "test", true, Some("web-ui::it")),
            ("a/hark#0.3.0", "bin", true, Some("hark::bin/it")),
            ("a/hark#0.3.0", "bin", false, None),
        ] {
            let message = json!({
                "package_id": format!("path+file:///{package}"),
                "manifest_path": "/a/Cargo.toml",
                "target": { "kind": [kind], "name": "it" },
                "profile": { "test": is_test },
                "executable": "/program",
            });
            let id = Program::parse(&message.to_string()).map(|it| it.id);
            assert_eq!(id.as_deref(), expected);
        }
    }
}
