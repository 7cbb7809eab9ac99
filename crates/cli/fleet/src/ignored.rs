//! Warns about settings of `hark serve` that do not reach the nodes of a fleet.

use terminal::context::Settings;
use terminal::output::note;
use terminal::serve_variables;

use crate::file::{Host, names};

/// Warns about local settings, and about `env` entries of hosts that run a systemd service.
pub(crate) fn warn(hosts: &[&Host], settings: &Settings) {
    let mut local = serve_variables::in_environment();
    local.extend(
        settings
            .serve_keys
            .iter()
            .map(|key| format!("[serve] {key}")),
    );
    if !local.is_empty() {
        note(&format!(
            "hark: ignoring {}: the nodes of a fleet take their settings from their own machines",
            local.join(", ")
        ));
    }
    for variable in serve_variables::all()
        .iter()
        .map(String::as_str)
        .chain(["HARK_CONFIG"])
    {
        let is_ignored = |host: &&Host| host.dir.is_none() && host.env.contains_key(variable);
        let services = names(hosts.iter().copied().filter(is_ignored));
        if !services.is_empty() {
            note(&format!(
                "hark: ignoring {variable} in env on {services}: a service takes its settings from /etc/hark/hark.toml"
            ));
        }
    }
}
