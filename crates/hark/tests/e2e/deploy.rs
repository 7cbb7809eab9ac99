//! Tests of `deploy/`, the container image and `hark fleet` with real Docker, sshd, systemd and Prometheus.

mod compose;
mod docker;
mod fleet;
mod kubernetes;
mod licenses;
mod machine;
mod monitoring;
mod packages;
mod report;
mod sealed;
pub(crate) mod shell;
mod ssh;
