//! Follows MQTT filters for a client of another protocol. It gets a clean session with QoS 0, so it sees what an MQTT client would.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use broker_api::error::MqttError;
use futures_util::future::BoxFuture;
use mqtt::coordinator::Disconnection;
use mqtt::limits::WINDOW_MAX;
use mqtt::presence::{Protocol, Reason};
use mqtt::session::{InboundPacket, Options, OutboundPacket, RetainHandling, SubscriptionRequest};
use mqtt::{Filter, PacketId, Refusal, SessionExpiry, SubscriptionOptions};

use super::MqttRecord;
use super::names::error_of;
use crate::{Mqtt, MqttCaller, MqttConnect, MqttConnection};

/// A subscription, which its owner must keep polling and then [close](Self::close).
#[derive(Debug)]
pub struct MqttFollower {
    service: Arc<Mqtt>,
    caller: MqttCaller,
    connection: MqttConnection,
    stage: Stage,
    failure: Option<Refusal>,
}

#[derive(Debug)]
pub enum MqttEvent {
    /// Nothing to deliver.
    Idle,
    Message(MqttRecord),
    /// All retained messages were delivered.
    Live,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Subscribing,
    Replaying,
    Live,
}

impl Mqtt {
    /// Fails unless all filters are granted.
    pub fn follow_filters(
        self: &Arc<Self>,
        caller: MqttCaller,
        filters: Vec<Filter>,
        wants_retained: bool,
    ) -> BoxFuture<'_, Result<MqttFollower, MqttError>> {
        Box::pin(async move {
            // Checked before the connect, so that a client without rights makes no coordinator write.
            let rights = self.rights_of(&caller, None).map_err(error_of)?;
            for filter in &filters {
                (rights.check_subscription(&self.routes(), filter)).map_err(error_of)?;
            }
            let connect = MqttConnect {
                client: None,
                is_clean: true,
                protocol: Protocol::V5,
                keep_alive_seconds: 0,
                expiry: Some(SessionExpiry(0)),
                will: None,
                options: Options {
                    window: WINDOW_MAX,
                    receive_max: None,
                    client_bytes: 0,
                },
                stops_at_refusal: false,
            };
            let connection = self.connect(caller.clone(), connect).await;
            let mut follower = MqttFollower {
                service: Arc::clone(self),
                caller,
                connection: connection.map_err(error_of)?,
                stage: Stage::Subscribing,
                failure: None,
            };
            let requests = filters.into_iter().map(|filter| SubscriptionRequest {
                filter,
                options: SubscriptionOptions::default(),
                retained: match wants_retained {
                    true => RetainHandling::Always,
                    false => RetainHandling::Never,
                },
            });
            let subscribe = InboundPacket::Subscribe(PacketId::MIN, requests.collect());
            follower.connection.receive(subscribe);
            if let Err(error) = poll_fn(|cx| follower.poll_event(cx)).await {
                follower.close().await;
                return Err(error);
            }
            Ok(follower)
        })
    }
}

impl MqttFollower {
    /// An error ends the subscription.
    pub fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Result<MqttEvent, MqttError>> {
        self.drive(cx)?;
        while let Some(packet) = self.connection.next_packet() {
            match packet {
                OutboundPacket::Publish(publish) => {
                    let delivery = publish.delivery;
                    let retain = delivery.grant.retain;
                    let record = self.service.record_of(&self.caller, delivery.entry, retain);
                    return Poll::Ready(Ok(MqttEvent::Message(record)));
                }
                OutboundPacket::SubAck(_, granted) => {
                    for result in granted {
                        result.map_err(error_of)?;
                    }
                    self.stage = Stage::Replaying;
                    return Poll::Ready(Ok(MqttEvent::Idle));
                }
                OutboundPacket::Disconnect(refusal) => return Poll::Ready(Err(error_of(refusal))),
                _ => {}
            }
        }
        let session = self.connection.session();
        if self.stage == Stage::Replaying && !session.has_replays() && session.unsent_packets() == 0
        {
            self.stage = Stage::Live;
            return Poll::Ready(Ok(MqttEvent::Live));
        }
        Poll::Pending
    }

    /// Keeps the session running while its client takes no messages.
    pub fn drive(&mut self, cx: &mut Context<'_>) -> Result<(), MqttError> {
        self.connection.drive(cx).map_err(|refusal| {
            self.failure = Some(refusal.clone());
            error_of(refusal)
        })
    }

    /// Returns true if a client that does not read must give up its messages.
    pub fn is_memory_short(&self) -> bool {
        self.connection.is_memory_short()
    }

    pub fn close(self) -> BoxFuture<'static, ()> {
        let failure = self.failure.as_ref();
        let reason = failure.map_or(Reason::Normal, |it| it.reason.into());
        (self.connection).report_end(reason, failure.map(|it| &*it.text));
        self.connection.close(Disconnection::WITHOUT_WILL)
    }
}
