//! The recent figures of the cluster, a topic or a group, and the clients that are connected.

use broker_api::error::Denied;
use broker_api::{ClientConnection, Sample, Subject};
use model::{NodeId, Timestamp};

use super::Operation::{Alter, Describe};
use super::Resource::{Cluster, Group, Topic};
use super::{Call, Client, call};

impl Client {
    /// Returns the end of the latest complete step, and the samples that the nodes have of the last 15 minutes.
    #[inline]
    pub fn history<'a>(
        &'a self,
        subject: &'a Subject,
    ) -> Call<'a, (Timestamp, Vec<(NodeId, Sample)>), Denied> {
        let resource = match subject {
            Subject::Cluster => Cluster,
            Subject::Topic(name) => Topic(name),
            Subject::Group(name) => Group(name),
        };
        call(self.authorize(Describe, resource), |services| async {
            Ok((
                services.admin.last_step(),
                services.admin.history_of(subject).await,
            ))
        })
    }

    /// Returns each node's busiest connections. Only a caller who may manage users sees the names of other users.
    #[inline]
    pub fn connections(&self) -> Call<'_, Vec<(NodeId, Vec<ClientConnection>)>, Denied> {
        call(self.authorize(Describe, Cluster), |services| async {
            let mut all = services.admin.cluster_connections().await;
            let (sees_all, own) = (self.may(Alter, Cluster), self.caller().principal.user());
            for connection in all.iter_mut().flat_map(|(_, it)| it) {
                connection
                    .user
                    .take_if(|user| !sees_all && Some(user.as_str()) != own);
            }
            Ok(all)
        })
    }
}
