//! Which variables of the environment reach the nodes of a local cluster.

use std::ffi::OsString;

use clap::Args as _;
use node::{KEY_VARIABLE, ServeOptions};

/// Variables of `hark serve` that say who one node is, where it is, and whom it knows. The local cluster says this itself,
/// and speaks plain HTTP to its nodes.
const OF_ONE_NODE: [&str; 14] = [
    "HARK_TLS_ONLY",
    "HARK_DATA",
    "HARK_HTTP",
    "HARK_NODE_NAME",
    "HARK_ID",
    "HARK_SITE",
    "HARK_PEERS",
    "HARK_PEERS_FILE",
    "HARK_DISCOVERY",
    "HARK_BOOTSTRAP",
    "HARK_PEER_ADDRESS",
    "HARK_ADVERTISE",
    "HARK_RACK",
    "HARK_CLUSTER_DIR",
];

/// The variables of `hark serve` that suit every node.
pub(crate) fn variables_of_all_nodes() -> Vec<OsString> {
    let serve = ServeOptions::augment_args(clap::Command::new("serve"));
    let options = serve.get_arguments().filter_map(clap::Arg::get_env);
    let shared = options.filter(|name| !OF_ONE_NODE.iter().any(|own| own == name));
    let shared = shared.map(OsString::from);
    shared.chain([KEY_VARIABLE.into()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_hear_the_variables_that_suit_all_of_them() {
        let shared = variables_of_all_nodes();
        for name in ["HARK_RETENTION", "HARK_LOG_LEVEL", "HARK_STORAGE_KEY"] {
            assert!(shared.contains(&name.into()), "{name}");
        }
        for name in OF_ONE_NODE
            .into_iter()
            .chain(["HARK_SERVER", "HARK_CONFIG"])
        {
            assert!(!shared.contains(&name.into()), "{name}");
        }
        let serve = ServeOptions::augment_args(clap::Command::new("serve"));
        let known: Vec<_> = serve
            .get_arguments()
            .filter_map(clap::Arg::get_env)
            .collect();
        assert!(
            OF_ONE_NODE
                .iter()
                .all(|name| known.contains(&name.as_ref()))
        );
    }
}
