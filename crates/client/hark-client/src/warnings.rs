//! Requests whose answers come with warnings.

use http_api::WARNING_HEADER;
use serde::de::DeserializeOwned;

use crate::{Backoff, CallError, Client, Request, decode, read_body};

impl Client {
    /// Like [`call`](Self::call), and also returns the warnings in the answer's headers.
    pub async fn call_with_warnings<T: DeserializeOwned>(
        &self,
        request: &Request,
    ) -> Result<(T, Vec<String>), CallError> {
        let response = Self::retry(request, Backoff::brief(), || self.open(request)).await?;
        let values = response.headers().get_all(WARNING_HEADER).iter();
        let warnings = values.filter_map(|value| Some(value.to_str().ok()?.to_owned()));
        let warnings = warnings.collect();
        Ok((decode(&read_body(response).await?)?, warnings))
    }
}
