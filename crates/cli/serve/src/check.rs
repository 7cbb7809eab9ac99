//! `hark serve --check`: validates new settings, even while the node still runs with the old ones.

use std::io::{self, ErrorKind};

use files::data_directory::ENGINE_MARKER;
use node::listen::{ListenAddress, bind_all};
use node::{NodePlan, bind_peer_port, storage};
use rustix::fs::{Access, access};
use seglog::seal::KEY_CHECK_FILE;
use serde_json::json;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, Out};

use crate::ProcessPorts;
use crate::exit_code::failure;

/// Checks the data directory, the cluster's keys and the addresses, which planning does not cover. Writes nothing.
/// `running` is the process id of the node that is to be replaced.
pub(crate) async fn check(mut plan: NodePlan, running: Option<u32>, format: Format) -> Outcome {
    check_directory(&plan)?;
    // With several node certificates and no `--id`, skip this check: the id that selects one is in the data directory,
    // which the running node has locked.
    let directory = plan.cluster.directory.as_ref();
    let needs_id =
        directory.is_some_and(|it| !it.join("node.crt").exists() && it.join("ca.crt").exists());
    if plan.cluster.wanted.is_some() || !needs_id {
        plan.cluster.load_security(None).map_err(failure)?;
    }
    // If the process cannot be inspected, assume that it owns any port that is in use.
    let ports = running.map(ProcessPorts::of);
    let is_released = |port| match &ports {
        Some(Ok(ports)) => ports.has_port(port),
        Some(Err(_)) => true,
        None => false,
    };
    let http = plan.http.resolve("http").await.map_err(failure)?;
    let bound = bind_all(&http).map(drop);
    check_bound("http", &plan.http, bound, is_released)?;
    for listener in &plan.kafka {
        let addresses = listener.bind.resolve("kafka").await.map_err(failure)?;
        // A node starts without a Kafka port that is in use.
        check_bound(
            "kafka",
            &listener.bind,
            bind_all(&addresses).map(drop),
            |_| true,
        )?;
    }
    if !plan.cluster.may_change_port {
        let bind = &plan.cluster.bind;
        let addresses = bind.resolve("peer-address").await.map_err(failure)?;
        let bound = bind_peer_port(&addresses).await.map(drop);
        check_bound("peer-address", bind, bound, is_released)?;
        let is_local = addresses
            .iter()
            .any(|it| it.ip().to_canonical().is_loopback());
        if !is_local && plan.cluster.directory.is_none() {
            return Err(Failure::config(format!(
                "--peer-address {bind} can be reached from other machines, which needs --cluster-dir (see `hark init`)"
            )));
        }
    }
    let mut out = Out::new(format)?;
    match format {
        Format::Json => out.json(&json!({ "valid": true }))?,
        Format::Table => out.line("The settings are valid.")?,
    }
    out.flush()
}

/// Checks the data directory without opening it, because a running node holds its lock.
fn check_directory(plan: &NodePlan) -> Outcome {
    let data = std::path::absolute(&plan.data).unwrap_or_else(|_| plan.data.clone());
    let wrong = |why: String| Failure::config(format!("--data {}: {why}", data.display()));
    if let Some(existing) = data.ancestors().find(|path| path.exists()) {
        access(existing.join("."), Access::WRITE_OK)
            .map_err(|error| wrong(format!("cannot write to {}: {error}", existing.display())))?;
    }
    storage::check_marker(plan.engine, &data).map_err(failure)?;
    let why = match (plan.sealer.is_some(), data.join(KEY_CHECK_FILE).exists()) {
        (false, true) => "its records are encrypted; give the key with --encryption-key-file",
        (true, false) if data.join(ENGINE_MARKER).exists() => {
            "its records are not encrypted; start without the key"
        }
        _ => return Ok(()),
    };
    Err(wrong(why.to_owned()))
}

/// Fails if an address could not be bound, unless the running node will release its port.
fn check_bound(
    option: &'static str,
    address: &ListenAddress,
    bound: io::Result<()>,
    is_released: impl Fn(u16) -> bool,
) -> Outcome {
    match bound {
        Err(error) if error.kind() == ErrorKind::AddrInUse && is_released(address.port()) => Ok(()),
        bound => bound.map_err(|error| failure(address.bind_error(option, error))),
    }
}
