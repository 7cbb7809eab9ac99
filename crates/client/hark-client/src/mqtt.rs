//! Administration of MQTT sessions and retained messages.

use http_api::MqttSessionRequest;

use crate::{
    Client, Error, MqttRetainedPage, MqttRetainedRequest, MqttSession, MqttSessionDeleted,
    MqttSessionPage, MqttSessionsRequest, Request,
};

impl Client {
    /// Returns one page of MQTT sessions, by client id.
    pub async fn mqtt_sessions(
        &self,
        page: &MqttSessionsRequest,
    ) -> Result<MqttSessionPage, Error> {
        let request = Request::post(&["admin", "mqtt", "sessions"]).json(page);
        Ok(self.call(&request.harmless()).await?)
    }

    /// Describes an MQTT session. Fails with `not_found` if the client has none.
    pub async fn mqtt_session(&self, client_id: &str) -> Result<MqttSession, Error> {
        let request = session_request("describe", client_id).harmless();
        Ok(self.call(&request).await?)
    }

    /// Ends an MQTT session without its will, and closes its connection.
    pub async fn delete_mqtt_session(&self, client_id: &str) -> Result<MqttSessionDeleted, Error> {
        Ok(self.call(&session_request("delete", client_id)).await?)
    }

    /// Returns one page of the retained MQTT messages that the user may read, by name and without their payloads.
    pub async fn mqtt_retained(
        &self,
        page: &MqttRetainedRequest,
    ) -> Result<MqttRetainedPage, Error> {
        let request = Request::post(&["admin", "mqtt", "retained"]).json(page);
        Ok(self.call(&request.harmless()).await?)
    }
}

fn session_request(action: &str, client_id: &str) -> Request {
    let client_id = client_id.to_owned();
    Request::post(&["admin", "mqtt", "sessions", action]).json(&MqttSessionRequest { client_id })
}
