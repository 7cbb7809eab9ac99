//! The certificate of a node, and the id that it gives the node.

use control::Identity;
use model::NodeId;
use peer::Security;
use terminal::exit::{Exit, Failure, Outcome};

use crate::ClusterPlan;

/// Reads what protects the connections between nodes. A new node that was told no id takes the one in its
/// certificate: under another id, no other node would talk to it.
///
/// # Errors
/// When the files cannot be used, or the certificate is that of another node.
pub(super) fn load(plan: &mut ClusterPlan, identity: &Identity) -> Outcome<Security> {
    let Some(directory) = &plan.directory else {
        return Ok(Security::loopback());
    };
    let known = identity.node().or(plan.wanted);
    let security = Security::load(directory, known)
        .map_err(|error| Failure::config(format!("cluster-dir: {error}")))?;
    let Some(named) = security.node() else {
        return Ok(security);
    };
    match known {
        Some(id) if id != named => {
            let directory = directory.display();
            return Err(other_node(&directory.to_string(), named, id));
        }
        None if !plan.site.contains(named) => {
            let site = plan.site;
            let why =
                format!("the certificate is that of node {named}, which is not in site {site}");
            return Err(Failure::config(why));
        }
        _ => plan.wanted = plan.wanted.or(Some(named)),
    }
    Ok(security)
}

fn other_node(directory: &str, named: NodeId, id: NodeId) -> Failure {
    let why = format!(
        "the certificate in {directory} is that of node {named}, not that of node {id}; start the node with \
         --cluster-dir and the directory of its own certificate (`hark init --dir DIR --ids {}` makes one, where DIR \
         has the ca.key of the cluster)",
        id.argument()
    );
    Failure::new(Exit::Refused, why)
}
