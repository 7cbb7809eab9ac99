//! Publishing to MQTT topic names ("MQTT names"), and the administration of MQTT sessions and retained messages.

use http_api::{MqttNameRequest, MqttSessionRequest, RecordAnswer};

use crate::{
    Client, Error, MqttPublish, MqttPublished, MqttRetainedDeleted, MqttRetainedPage,
    MqttRetainedRequest, MqttSession, MqttSessionDeleted, MqttSessionPage, MqttSessionQuery,
    MqttSessionsDeleted, MqttSessionsRequest, Request,
};

impl Client {
    /// Returns one page of MQTT sessions, ordered by client id.
    pub async fn mqtt_sessions(
        &self,
        page: &MqttSessionsRequest,
    ) -> Result<MqttSessionPage, Error> {
        let request = Request::post(&["admin", "mqtt", "sessions"]).json(page);
        Ok(self.call(&request.harmless()).await?)
    }

    /// Returns one page of the MQTT sessions that meet the given conditions, ordered by client id.
    pub async fn find_mqtt_sessions(
        &self,
        query: &MqttSessionQuery,
    ) -> Result<MqttSessionPage, Error> {
        let request = Request::post(&["admin", "mqtt", "sessions"]).json(query);
        Ok(self.call(&request.harmless()).await?)
    }

    /// Ends one page of the MQTT sessions that meet the given conditions, without publishing their wills. To end all of
    /// them, repeat the call with the result's `next` as `after`, until there is no `next`.
    pub async fn delete_mqtt_sessions(
        &self,
        query: &MqttSessionQuery,
    ) -> Result<MqttSessionsDeleted, Error> {
        let request = Request::post(&["admin", "mqtt", "sessions", "delete-matching"]).json(query);
        Ok(self.call(&request).await?)
    }

    /// Describes an MQTT session. Fails with `not_found` if the client has none.
    pub async fn mqtt_session(&self, client_id: &str) -> Result<MqttSession, Error> {
        let request = session_request("describe", client_id).harmless();
        Ok(self.call(&request).await?)
    }

    /// Ends an MQTT session without publishing its will, and closes its connection.
    pub async fn delete_mqtt_session(&self, client_id: &str) -> Result<MqttSessionDeleted, Error> {
        Ok(self.call(&session_request("delete", client_id)).await?)
    }

    /// Returns one page of the retained MQTT messages that the user may read, ordered by name and without their
    /// payloads.
    pub async fn mqtt_retained(
        &self,
        page: &MqttRetainedRequest,
    ) -> Result<MqttRetainedPage, Error> {
        let request = Request::post(&["admin", "mqtt", "retained"]).json(page);
        Ok(self.call(&request.harmless()).await?)
    }

    /// Returns the retained message of an MQTT name. Fails with `not_found` if it has none.
    pub async fn read_mqtt_retained(&self, name: &str) -> Result<RecordAnswer<'static>, Error> {
        let name = name.to_owned();
        let request = Request::post(&["admin", "mqtt", "retained", "read"]);
        Ok(self
            .call(&request.json(&MqttNameRequest { name }).harmless())
            .await?)
    }

    /// Deletes one page of the retained MQTT messages that match a filter. To delete all of them, repeat the call with
    /// the result's `next` as `after`, until there is no `next`.
    pub async fn delete_mqtt_retained(
        &self,
        page: &MqttRetainedRequest,
    ) -> Result<MqttRetainedDeleted, Error> {
        let request = Request::post(&["admin", "mqtt", "retained", "delete"]).json(page);
        Ok(self.call(&request).await?)
    }

    /// Publishes messages to an MQTT name, as an MQTT client would. After a lost response, the request is retried only
    /// if it has an `id`.
    pub async fn publish_mqtt(&self, publish: &MqttPublish) -> Result<MqttPublished, Error> {
        let mut request = Request::post(&["mqtt", "publish"]).json(publish);
        request.is_idempotent = publish.id.is_some();
        Ok(self.call(&request).await?)
    }
}

fn session_request(action: &str, client_id: &str) -> Request {
    let client_id = client_id.to_owned();
    Request::post(&["admin", "mqtt", "sessions", action]).json(&MqttSessionRequest { client_id })
}
