//! Interaction of the binary with the C library's allocator.

use std::fs;
use std::process::Command;

use crate::support::{Node, hark, run};

const SERVE: &str = "serve --http 127.0.0.1:0 --peer-address 127.0.0.1:0 --output json --data data";

/// A preloaded library that, like libfaketime, allocates before `main` and inside `clock_gettime`, which allocators
/// call during initialization.
const LIBRARY: &str = r#"
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static void *volatile block;

__attribute__((constructor)) static void start(void) {
    free(block);
    block = malloc(100);
    if (write(2, "preloaded\n", 10) < 0) abort();
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    void *volatile scratch = malloc(100);
    free(scratch);
    return syscall(SYS_clock_gettime, clock, time);
}

__attribute__((destructor)) static void end(void) { free(block); }
"#;

#[test]
fn the_program_runs_with_a_preloaded_library() {
    let dir = tempfile::tempdir().unwrap();
    let library = dir.path().join("preload.so");
    fs::write(dir.path().join("preload.c"), LIBRARY).unwrap();
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", "preload.c", "-o"]);
    run(compile.arg(&library).current_dir(&dir)).exits(0);

    let version = run(hark("--version").env("LD_PRELOAD", &library)).exits(0);
    version.warns("preloaded");

    let mut serve = hark(SERVE);
    serve.env("LD_PRELOAD", &library).current_dir(&dir);
    Node::spawn(serve).ok("pub news hello");
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[test]
fn a_node_with_limited_memory_uses_one_malloc_arena_by_default() {
    for (setting, expected) in [
        ("unset MALLOC_ARENA_MAX", "1"),
        ("export MALLOC_ARENA_MAX=2", "2"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let script = format!("{setting}; ulimit -v 2097152; echo $$ > pid; exec \"$0\" {SERVE}");
        let mut serve = Command::new("sh");
        serve.args(["-c", &script, env!("CARGO_BIN_EXE_hark")]);
        serve.current_dir(&dir);
        let node = Node::spawn(serve);
        node.ok("pub news hello");

        let pid = fs::read_to_string(dir.path().join("pid")).unwrap();
        let environment = fs::read(format!("/proc/{}/environ", pid.trim())).unwrap();
        let expected = format!("MALLOC_ARENA_MAX={expected}");
        let mut variables = environment.split(|byte| *byte == 0);
        assert!(variables.any(|it| it == expected.as_bytes()), "{setting}");
    }
}
