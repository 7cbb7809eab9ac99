//! Warns about settings of `hark serve` that do not reach the nodes of a fleet.

use terminal::output::note;
use terminal::serve_variables;
use user_input::settings::Settings;

use crate::file::{Host, names};

/// Warns about settings of `hark serve` in this machine's environment or settings file, and in the `env` of hosts that
/// run a systemd service.
pub(crate) fn warn(hosts: &[&Host], settings: &Settings) {
    let mut local = serve_variables::in_environment();
    for key in &settings.serve_keys {
        local.push(format!("[serve] {key}"));
    }
    if !local.is_empty() {
        note(&format!(
            "hark: ignoring {}: the nodes of a fleet take their settings from their own machines",
            local.join(", ")
        ));
    }
    let mut variables = serve_variables::all();
    variables.push("HARK_CONFIG".to_owned());
    for variable in &variables {
        let is_ignored = |host: &&Host| host.dir.is_none() && host.env.contains_key(variable);
        let services = names(hosts.iter().copied().filter(is_ignored));
        if !services.is_empty() {
            note(&format!(
                "hark: ignoring {variable} in env on {services}: a service takes its settings from /etc/hark/hark.toml"
            ));
        }
    }
}
