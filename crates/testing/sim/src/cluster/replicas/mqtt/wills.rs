//! A subscriber that is offline during the faults, and then reads the wills that are not retained.

use std::time::Duration;

use mqtt::Qos;
use mqtt::session::{InboundPacket, OutboundPacket, RetainHandling};
use simcluster::Machine;
use sorted::SortedMap;
use tokio::time::timeout;

use super::super::check::M8;
use super::super::mqtt_door::{Login, Socket, subscribe};
use super::super::world::World;
use super::client::CONNECT_TIMEOUT;
use crate::check::{Violation, ensure};

const CLIENT: &str = "watcher";
/// The silence after which the backlog counts as read.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// Subscribes a persistent session to the wills and disconnects, so that they accumulate in its backlog. Gives up if
/// the node does not respond.
pub(super) async fn watch(world: World) {
    let subscribed = async {
        let mut socket = Socket::connect(&world, 0, Login::persistent(CLIENT.into())).await?;
        socket.send(subscribe(
            "alarms/#",
            Qos::AtLeastOnce,
            RetainHandling::Never,
        ));
        socket.receive().await
    };
    let _ = timeout(CONNECT_TIMEOUT, subscribed).await;
}

/// Fails (M8) if the backlog has a will twice.
pub(super) async fn check_repeats(world: &World, machine: Machine) -> Result<(), Violation> {
    let login = Login::persistent(CLIENT.into());
    let Some(mut socket) = Socket::connect(world, machine, login).await else {
        return Ok(());
    };

    let mut received = SortedMap::new();
    while let Ok(Some(OutboundPacket::Publish(publish))) =
        timeout(QUIET_TIME, socket.receive()).await
    {
        publish
            .id
            .into_iter()
            .for_each(|id| socket.send(InboundPacket::PubAck(id)));
        let will = &publish.delivery.entry.message.payload;
        let position = publish.delivery.entry.position;
        let earlier = received.insert(will.clone(), position);
        ensure(earlier.is_none(), M8, || {
            format!("the will {will:?} arrives from {earlier:?}, and again from {position:?}")
        })?;
    }
    Ok(())
}
