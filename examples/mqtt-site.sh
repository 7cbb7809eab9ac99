#!/usr/bin/env bash
# An edge node serves the MQTT devices of a site while its hub is down, and the hub receives their messages later.
# shellcheck source=examples/common.sh
source "$(dirname "$0")/common.sh"
HUB=${HTTP[0]} SITE=${HTTP[1]}
AT_SITE=(-h "${SITE%:*}" -p "${SITE#*:}" -q 1)
# A persistent session, which receives the messages that are published while it is offline.
DISPLAY_SESSION=(mosquitto_sub "${AT_SITE[@]}" -c -i display -t 'plant/#' -W "$TIMEOUT_SECONDS")

for tool in mosquitto_pub mosquitto_sub; do
    type -P $tool >/dev/null || fail "$tool is missing; install mosquitto-clients"
done

hub() {
    start hub hark serve --node-name hub --data hub --http "$HUB" --peer-address "${PEER[0]}"
    await ready hark ready --server "$HUB"
}

site() {
    start site hark serve --node-name site --data site --http "$SITE" --edge --peers "${PEER[0]}"
    await ready hark ready --server "$SITE"
}

step "Start the hub and the site. MQTT messages go to a gossip topic"
hub
run hark topic create mqtt --mode gossip --server "$HUB"
site

step "A display subscribes at the site, and a sensor publishes. The hub reads the message as a record"
await '' "${DISPLAY_SESSION[@]}" -E
run mosquitto_pub "${AT_SITE[@]}" -t plant/1/temp -m 21 -r
await plant/1/temp=21 hark sub mqtt --from earliest --until end --key-separator = --server "$HUB"

step "The hub fails. The site still accepts messages"
crash hub
await '' mosquitto_pub "${AT_SITE[@]}" -t plant/1/temp -m 22 -r

step "The site restarts alone, and still has the retained message and the display's session"
crash site
site
await '' mosquitto_pub "${AT_SITE[@]}" -t plant/1/door -m open
run mosquitto_sub "${AT_SITE[@]}" -t 'plant/+/temp' -C 1 -W "$TIMEOUT_SECONDS"
expect_lines 22
run "${DISPLAY_SESSION[@]}" -v -C 3
expect_lines "plant/1/temp 21" "plant/1/temp 22" "plant/1/door open"

step "The hub returns, and receives what it missed"
hub
await plant/1/door=open hark sub mqtt --from earliest --until end --key-separator = --server "$HUB"
expect_lines plant/1/temp=21 plant/1/temp=22 plant/1/door=open

step "Done: the site worked alone, and no message was lost"
