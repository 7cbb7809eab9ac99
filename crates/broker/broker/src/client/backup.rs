//! The calls of `hark backup` and `hark restore`.

use archive::{Request, Response};
use broker_access::Right;
use broker_api::error::BackupError;
use bytes::Bytes;

use super::Operation::Alter;
use super::Resource::Cluster;
use super::{Call, Client};

impl Client {
    /// Fails unless the caller is an administrator. No rule suffices: a backup has every record and credential.
    pub fn check_backup(&self) -> Result<(), BackupError> {
        self.has_all_rights()?
            .then_some(())
            .ok_or(BackupError::NotAdministrator)
    }

    /// Answers an encoded [`Request`] with an encoded [`Response`].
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
            let response: Response = Box::pin(services.backups.call(request, permit)).await?;
            // The call has refreshed the catalog, which may have revoked the login.
            if matches!(response, Response::Access(_)) {
                self.check_backup()?;
            }
            Ok(archive::encode(&response))
        })
    }
}
