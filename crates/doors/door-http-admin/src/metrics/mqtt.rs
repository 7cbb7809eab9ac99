//! This node's MQTT connections, sessions and retained messages.

use broker::MqttStats;

use super::page::MetricsPage;

pub(super) fn write(page: &mut MetricsPage, stats: &MqttStats) {
    page.gauge(
        "mqtt_connections",
        "MQTT clients that are connected to this node",
    )
    .value(stats.connections);
    page.gauge(
        "mqtt_sessions",
        "MQTT sessions that this node coordinates for the cluster",
    )
    .value(stats.sessions);
    page.gauge(
        "mqtt_local_sessions",
        "MQTT sessions in this node's local log",
    )
    .value(stats.local_sessions);

    let help = "MQTT subscribers that are behind the live read, counted once for each topic";
    page.gauge("mqtt_lagging_subscribers", help)
        .value(stats.lagging_subscribers);
    page.gauge(
        "mqtt_retained_messages",
        "Retained MQTT messages in this node's indexes",
    )
    .value(stats.retained_messages);
    page.gauge(
        "mqtt_delivery_bytes",
        "Bytes of messages on their way to MQTT subscribers",
    )
    .value(stats.delivery_bytes);

    page.counter(
        "mqtt_messages_received",
        "Messages of MQTT clients that were stored",
    )
    .value(stats.received);
    page.counter("mqtt_messages_sent", "Messages sent to MQTT clients")
        .value(stats.sent);
    let help = "Records that MQTT subscribers did not get, because their key is no MQTT name";
    page.counter("mqtt_records_unnamed", help)
        .value(stats.unnamed);
    let help = "Offsets that were deleted before an MQTT session had read them";
    page.counter("mqtt_records_missed", help)
        .value(stats.missed);

    let help = "Subscriptions of the MQTT clients that are connected to this node";
    page.gauge("mqtt_subscriptions", help)
        .value(stats.subscriptions);
    page.counter("mqtt_bytes_received", "Bytes of packets from MQTT clients")
        .value(stats.bytes_received);
    page.counter("mqtt_bytes_sent", "Bytes of packets to MQTT clients")
        .value(stats.bytes_sent);

    write_activity(page, stats);
}

fn write_activity(page: &mut MetricsPage, stats: &MqttStats) {
    page.counter("mqtt_connects", "MQTT connections that were accepted")
        .value(stats.activity.connects);
    page.counter("mqtt_disconnects", "MQTT connections that have ended");
    for (reason, count) in &stats.activity.disconnects {
        page.labelled(&[("reason", &reason.as_str())], count);
    }
    let help = "MQTT connections, subscriptions and publishes that were refused";
    page.counter("mqtt_refusals", help);
    for (packet, reason, count) in &stats.activity.refusals {
        page.labelled(
            &[("packet", &packet.as_str()), ("reason", &reason.as_str())],
            count,
        );
    }
    let help = "Events of MQTT clients that could not be published";
    page.counter("mqtt_events_dropped", help)
        .value(stats.events_dropped);
}
