//! The calls of `hark backup` and `hark restore`.

use archive::{Request, Response};
use broker_access::Right;
use broker_api::error::BackupError;
use bytes::Bytes;
use catalog::Catalog;

use super::Operation::Alter;
use super::Resource::Cluster;
use super::access::describe_rule;
use super::audit::AuditEntry;
use super::{Call, Client};

/// The maximum number of restored non-administrators, and of restored rules, that get an audit line each. With a user
/// for every device of a large fleet, logging would take longer than restoring.
const NAMED_MAX: usize = 1000;

impl Client {
    /// Fails unless the caller is an administrator. No access rule can grant this, because a backup contains every
    /// record and credential.
    pub fn check_backup(&self) -> Result<(), BackupError> {
        self.has_all_rights()?
            .then_some(())
            .ok_or(BackupError::NotAdministrator)
    }

    /// Answers an encoded [`Request`] with an encoded [`Response`].
    #[inline]
    pub fn backup(&self, call: Bytes) -> Call<'_, Vec<u8>, BackupError> {
        Box::pin(async move {
            self.check_backup()?;
            let request =
                archive::decode(&call).map_err(|error| BackupError::Invalid(error.to_string()))?;
            drop(call);
            if matches!(request, Request::Finish { .. }) {
                self.authorize_confirmed(Alter, Cluster).await?;
                self.check_backup()?;
            }
            let (services, permit) = self.authorize_change(Right::To(Alter, Cluster))?;
            let mut entries = self.audit_restore(&services.node.catalog(), &request);
            entries.iter_mut().for_each(AuditEntry::begin);
            let response = Box::pin(services.backups.call(request, permit)).await;
            // Even a refused restore may have applied its first steps, so log it as possibly applied.
            let failure = response.is_err().then_some(true);
            entries.iter_mut().for_each(|it| it.end(failure));
            let response: Response = response?;
            // The response holds all credentials, so check again. The call has refreshed the catalog, and the newer
            // catalog may have revoked the caller's login.
            if matches!(response, Response::Access(_)) {
                self.check_backup()?;
            }
            Ok(archive::encode(&response))
        })
    }

    #[inline]
    fn audit_restore(&self, catalog: &Catalog, request: &Request) -> Vec<AuditEntry<'_>> {
        match request {
            Request::ReadAccess => vec![self.audit("read all credentials", "for a backup")],
            Request::BeginTopic { topic, .. } => {
                vec![self.audit("began to restore a topic", &topic.name)]
            }
            Request::PutGroup(group) => vec![self.audit("restored a group", &group.name)],
            Request::PutSessions(sessions) => {
                vec![self.audit("restored MQTT sessions", sessions.len())]
            }
            Request::Finish { access, .. } => {
                let users = access
                    .users
                    .iter()
                    .filter(|it| catalog.user(&it.name).is_none());
                let (admins, others): (Vec<_>, Vec<_>) = users.partition(|user| {
                    login::Account::decode(&user.credential).is_ok_and(|it| it.is_admin)
                });
                let admins = admins.iter().map(|user| {
                    self.audit(
                        "restored a user",
                        format_args!("{}, administrator", user.name),
                    )
                });

                // Only the first `NAMED_MAX` ordinary users and rules get an audit entry each. The rest are only
                // counted.
                let users = others
                    .iter()
                    .take(NAMED_MAX)
                    .map(|it| self.audit("restored a user", &it.name));
                let rules = access
                    .rules
                    .iter()
                    .take(NAMED_MAX)
                    .map(|it| self.audit("restored a rule", describe_rule(it)));
                let totals = [
                    ("restored further users", others.len()),
                    ("restored further rules", access.rules.len()),
                ];
                let rests = totals
                    .into_iter()
                    .filter(|(_, count)| *count > NAMED_MAX)
                    .map(|(change, count)| self.audit(change, count - NAMED_MAX));

                let issuers = access
                    .issuers
                    .iter()
                    .filter(|it| catalog.issuer(&it.name).is_none())
                    .map(|it| self.audit("restored an issuer", &it.name));
                let quotas = access
                    .quotas
                    .iter()
                    .map(|(user, _)| self.audit("restored quotas", user));
                let confinements = access.confinements.iter().map(|it| {
                    self.audit("restored a confinement", format_args!("node {}", it.node))
                });

                admins
                    .chain(users)
                    .chain(rules)
                    .chain(rests)
                    .chain(issuers)
                    .chain(quotas)
                    .chain(confinements)
                    .collect()
            }
            _ => Vec::new(),
        }
    }
}
