//! The conformance suite of [`Platform`]. The tests of `seglog` run the storage engines on both implementations.

use std::os::unix::fs::MetadataExt as _;
use std::process::{Command, Stdio};

use test_support::{eventually, has_programs};

use super::*;

const PLATFORMS: [&dyn Platform; 2] = [NATIVE, PORTABLE];

#[test]
fn allocation_keeps_the_length() {
    for platform in PLATFORMS {
        let file = tempfile::tempfile().unwrap();
        platform.allocate(&file, 0, 1 << 20).unwrap();
        platform.sync_data(&file).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 0, "{platform:?}");
    }
}

#[test]
fn a_placeholder_file_occupies_disk_blocks() {
    for platform in PLATFORMS {
        let file = tempfile::tempfile().unwrap();
        platform.occupy(&file, 1 << 20).unwrap();
        let bytes = file.metadata().unwrap().blocks() * 512;
        assert!(bytes >= 1 << 20, "{platform:?}: {bytes}");
    }
}

#[test]
fn portable_allocation_reports_missing_space() {
    let file = tempfile::tempfile().unwrap();
    let error = PORTABLE.allocate(&file, 0, 1 << 60).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
}

#[test]
fn the_memory_size_of_the_machine_is_detected() {
    for platform in PLATFORMS {
        assert!(platform.machine_memory().unwrap() > 64 << 20);
    }
}

#[test]
fn a_process_is_seen_until_it_exits() {
    // The portable implementation runs `ps`.
    for platform in [NATIVE]
        .into_iter()
        .chain(has_programs(&["/bin/ps"]).then_some(PORTABLE))
    {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let pid = child.id();
        let start = platform.process_start(pid);
        assert!(start.is_some(), "{platform:?}");
        assert!(platform.process_time(pid).unwrap() < Duration::from_secs(10));
        let memory = platform.process_memory(std::process::id()).unwrap();
        assert!(memory.file_backed < memory.resident, "{memory:?}");
        assert!(memory.resident < memory.mapped, "{memory:?}");
        assert_eq!(platform.process_start(pid), start, "{platform:?}");

        drop(child.stdin.take());
        let is_zombie = || platform.process_start(pid).is_none();
        eventually("the child exits", Duration::from_secs(20), is_zombie);
        child.wait().unwrap();
        assert_eq!(platform.process_start(pid), None, "{platform:?}");
    }
}

#[test]
fn an_ignored_hangup_is_detected() {
    const UNDER_NOHUP: &str = "TEST_UNDER_NOHUP";
    let is_ignored = NATIVE.ignores_hangup();
    assert_eq!(PORTABLE.ignores_hangup(), is_ignored);
    if std::env::var_os(UNDER_NOHUP).is_some() {
        return assert!(is_ignored);
    }
    let mut again = Command::new("nohup");
    again.arg(std::env::current_exe().unwrap());
    again.arg("an_ignored_hangup_is_detected");
    let output = again.env(UNDER_NOHUP, "1").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains(" 1 passed"), "{report}");
}
