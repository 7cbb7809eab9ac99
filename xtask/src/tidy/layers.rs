//! The law of the layers: which crate may know which, and which library lives where.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{read, shown};
use crate::cargo_command;

/// Our crates from the bottom up, with the ones of ours that each may depend on. `test-support`
/// may serve the tests of all of them.
const LAW: &[(&str, &str)] = &[
    ("model", ""),
    ("wire", "model"),
    ("system", "model"),
    ("simdisk", "model system"),
    ("memory", "model system"),
    ("compress", "model wire system memory"),
    ("overlay", "model"),
    ("catalog", "model wire overlay"),
    ("replica", "model catalog"),
    ("groups", "model wire"),
    ("redact", ""),
    ("login", "model wire catalog redact"),
    ("files", "system"),
    ("tls", "model files"),
    ("statedb", "files"),
    ("seglog", "model wire system files statedb"),
    ("control", "model wire catalog statedb"),
    ("peer", "model wire memory catalog files tls"),
    (
        "broker",
        "redact model wire system memory compress overlay catalog replica groups login files statedb seglog",
    ),
    ("listener", "model wire system memory compress tls"),
    ("grpc-api", ""),
    ("http-api", "model"),
    (
        "door",
        "model wire memory login tls broker listener http-api",
    ),
    (
        "door-http",
        "redact model wire memory compress files login broker listener door http-api",
    ),
    (
        "door-grpc",
        "redact model wire memory broker listener door http-api grpc-api",
    ),
    ("envelope", ""),
    ("hark-client", "redact model wire tls http-api envelope"),
    ("terminal", "redact model system files http-api hark-client"),
    (
        "node",
        "redact model wire system memory overlay catalog files seglog control peer login tls broker listener door http-api door-http door-grpc hark-client terminal",
    ),
    ("harness", "model system http-api hark-client terminal"),
    (
        "pubsub",
        "model wire system compress files seglog broker http-api envelope hark-client terminal node",
    ),
    (
        "local",
        "redact model files http-api hark-client terminal node harness",
    ),
    ("fleet", "redact terminal node"),
    ("analysis", ""),
    (
        "measure",
        "model wire system overlay files broker http-api hark-client terminal node harness local analysis",
    ),
    (
        "hark",
        "redact model catalog login control peer broker http-api door-http hark-client terminal node pubsub local fleet measure",
    ),
    (
        "sim",
        "model wire simdisk memory catalog login seglog control peer broker",
    ),
    ("test-support", ""),
    ("e2e", "hark-client harness"),
    ("xtask", ""),
];

/// Libraries that only these crates may name outside their tests.
const HOMES: &[(&str, &str)] = &[
    (
        "tokio",
        "memory control peer broker listener door door-http door-grpc hark-client terminal node harness pubsub local measure hark sim e2e",
    ),
    ("openraft", "control"),
    ("foca", "peer"),
    ("rustls", "peer tls"),
    ("tokio-rustls", "peer listener"),
    ("rcgen", "peer"),
    ("chacha20poly1305", "peer"),
    ("axum", "door-http"),
    ("prost", "grpc-api door-grpc"),
    ("tonic", ""),
    ("hyper", "listener door door-http door-grpc"),
    ("h2", "listener"),
    ("hyper-util", "listener door-http"),
    ("rusqlite", "statedb seglog control broker"),
    (
        "rustix",
        "system memory files seglog node harness pubsub test-support",
    ),
    ("aes-gcm", "seglog envelope"),
    ("hpke", "envelope"),
    ("maud", "analysis"),
    (
        "serde",
        "http-api door-http hark-client terminal node harness pubsub local fleet analysis measure hark",
    ),
    (
        "serde_json",
        "http-api door-http hark-client terminal node harness pubsub local fleet analysis measure hark e2e xtask",
    ),
    ("clap", "terminal node pubsub local fleet measure hark"),
    ("reqwest", "hark-client node harness pubsub measure e2e"),
    ("anyhow", "e2e xtask"),
    ("zstd", "compress"),
    ("snap", "compress"),
    ("lz4_flex", "compress"),
    ("flate2", "compress"),
];

/// Crates whose purity the compiler holds: no file, socket, clock, task or thread can be named.
const NO_STD: &[&str] = &[
    "base/model",
    "base/wire",
    "machines/overlay",
    "machines/catalog",
    "machines/replica",
    "machines/groups",
];

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let metadata = metadata(root)?;
    let mut found = Vec::new();
    let packages = metadata
        .get("packages")
        .and_then(Value::as_array)
        .context("cargo metadata has no packages")?;
    for package in packages {
        let name = text(&package["name"]);
        let Some((_, allowed)) = LAW.iter().find(|(known, _)| *known == name) else {
            found.push(format!("{name}: not in the law of the layers"));
            continue;
        };
        if text(&package["description"]).is_empty() {
            found.push(format!("{name}: has no description"));
        }
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let in_tests_only = text(&dependency["kind"]) == "dev";
            found.extend(broken(
                name,
                allowed,
                text(&dependency["name"]),
                in_tests_only,
            ));
        }
    }
    for name in NO_STD {
        let path = root.join("crates").join(name).join("src/lib.rs");
        if !read(&path)?.contains("#![no_std]") {
            found.push(format!("{}: must be no_std", shown(root, &path)));
        }
    }
    Ok(found)
}

/// What is wrong with one dependency, if anything.
fn broken(name: &str, allowed: &str, dependency: &str, in_tests_only: bool) -> Option<String> {
    let ours = LAW.iter().any(|(known, _)| *known == dependency);
    let unlawful = ours && !lists(allowed, dependency) && !in_tests_only;
    let homeless = HOMES
        .iter()
        .find(|(library, _)| *library == dependency)
        .is_some_and(|(_, homes)| !lists(homes, name) && !in_tests_only);
    (unlawful || homeless).then(|| format!("{name}: must not depend on {dependency}"))
}

fn lists(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|listed| listed == name)
}

fn metadata(root: &Path) -> Result<Value> {
    let output = cargo_command()
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .current_dir(root)
        .output()
        .context("start cargo metadata")?;
    ensure!(output.status.success(), "cargo metadata failed");
    serde_json::from_slice(&output.stdout).context("read cargo metadata")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{LAW, broken};

    fn allowed(name: &str) -> &'static str {
        LAW.iter().find(|(known, _)| *known == name).unwrap().1
    }

    #[test]
    fn the_law_says_no() {
        let cases = [
            ("wire", "seglog", false, true),
            ("wire", "model", false, false),
            ("seglog", "tokio", false, true),
            ("seglog", "test-support", true, false),
            ("broker", "axum", false, true),
            ("door-http", "axum", false, false),
            ("door-http", "seglog", false, true),
        ];
        for (name, dependency, in_tests, expected) in cases {
            let found = broken(name, allowed(name), dependency, in_tests);
            assert_eq!(found.is_some(), expected, "{name} -> {dependency}");
        }
    }

    #[test]
    fn arrows_point_down() {
        for (place, (name, allowed)) in LAW.iter().enumerate() {
            for dependency in allowed.split_whitespace() {
                let below = LAW[..place].iter().any(|(known, _)| *known == dependency);
                assert!(below, "{name} -> {dependency} does not point down");
            }
        }
    }
}
