//! MQTT connections and their administration. A connection checks the right to each name itself, and ends with its login.

use std::sync::Arc;

use broker_api::error::MqttError;
use broker_mqtt::{
    MqttCaller, MqttConnect, MqttConnection, MqttRetainedList, MqttSession, MqttSessionList,
};
use mqtt::{ClientId, Filter, Refusal};

use super::Operation::{Alter, Describe};
use super::Resource::{Cluster, Topic};
use super::{Call, Client};
use crate::client::{call, call_boxed};

impl Client {
    /// Opens or resumes a session, which is on disk when this returns. Closes an earlier connection with the same client id.
    pub fn connect_mqtt(&self, request: MqttConnect) -> Call<'_, MqttConnection, Refusal> {
        self.services.mqtt.connect(self.mqtt_caller(), request)
    }

    /// Returns up to `max` sessions whose client ids begin with `prefix` and follow `after`.
    pub fn mqtt_sessions(
        &self,
        prefix: String,
        after: Option<String>,
        max: usize,
    ) -> Call<'_, MqttSessionList, MqttError> {
        call_boxed(self.authorize(Describe, Cluster), |services| {
            services.mqtt.list_sessions(prefix, after, max)
        })
    }

    pub fn mqtt_session(&self, client: &str) -> Call<'_, MqttSession, MqttError> {
        let client = ClientId::from(client);
        call(self.authorize(Describe, Cluster), |services| async {
            let mut session = services.mqtt.describe_session(client).await?;
            session.lags.retain(|(it, _)| !self.is_hidden(Topic(it)));
            Ok(session)
        })
    }

    /// Ends a session without its will, and closes its connection. Returns false if a node that may have the connection or a
    /// copy of the session did not confirm that.
    #[inline]
    pub fn delete_mqtt_session(&self, client: &str) -> Call<'_, bool, MqttError> {
        let entry = self.audit("deleted an MQTT session", client);
        let client = ClientId::from(client);
        entry.around(Box::pin(async move {
            let services = self.authorize_confirmed(Alter, Cluster).await?;
            services.mqtt.delete_session(client).await
        }))
    }

    /// Returns up to `max` of the retained messages that match `filter`, follow `after`, and the caller may read.
    pub fn mqtt_retained(
        &self,
        filter: Filter,
        after: Option<String>,
        max: usize,
    ) -> Call<'_, MqttRetainedList, MqttError> {
        let caller = self.mqtt_caller();
        call_boxed(self.authorize(Describe, Cluster), |services| {
            services.mqtt.list_retained(caller, filter, after, max)
        })
    }

    fn mqtt_caller(&self) -> MqttCaller {
        MqttCaller {
            principal: self.caller.principal.clone(),
            login: Arc::clone(&self.login),
            address: self.caller.address,
        }
    }
}
