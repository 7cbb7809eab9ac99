#!/usr/bin/env bash
# Three brokers register with a discovery service, elect a controller, and replicate to an in-sync set, encrypted on disk.
# shellcheck source=examples/common.sh
source "$(dirname "$0")/common.sh"
DISCOVERY=${HTTP[0]}
BROKERS=${HTTP[1]},${HTTP[2]},${HTTP[3]}

# ID
broker() {
    start "broker$1" env BROKER_ID="$1" BROKER_HTTP_PORT="${PORT[$1]}" BROKER_API_BASE="http://${HTTP[$1]}" \
        ELECTION_PORT="${PEER[$1]#*:}" hark serve --host 127.0.0.1 --port "${PORT[$1]}"
}

# ADDRESS PATH; does what `curl ADDRESS/PATH` does.
get() {
    local response
    response=$(exec 3<>"/dev/tcp/${1/://}" && printf 'GET %s HTTP/1.0\r\nHost: %s\r\n\r\n' "$2" "$1" >&3 && cat <&3)
    echo "${response#*$'\r\n\r\n'}"
}

step "Start the discovery service and three brokers, with a storage key in the environment"
# Brokers need HARK_DISCOVERY only because this service is not on its usual port, 9090.
export PUBSUB_STORAGE_KEY='any long text' HARK_DISCOVERY=$DISCOVERY
echo "\$ export PUBSUB_STORAGE_KEY='$PUBSUB_STORAGE_KEY' HARK_DISCOVERY=$HARK_DISCOVERY"
start discovery hark discovery --host 127.0.0.1 --port "${PORT[0]}"
for id in 1 2 3; do broker $id; done
await "$THREE_VOTERS" hark node list --brokers "$BROKERS"
controller=$(lines_with controller <<<"$output" | cut -c1)
run get "$DISCOVERY" /brokers
for id in 1 2 3; do expect "${PEER[$id]}"; done

step "Publish, and list the placement and the in-sync replicas"
run hark topic create orders --rf 3 --broker "${HTTP[1]}"
run hark pub orders first-order --brokers "$BROKERS"
run hark pub orders second-order --brokers "$BROKERS"
await '"isr":\[?,?,?\]' get "${HTTP[1]}" /admin/topics

step "Read in a group: first from a replica without committing, then with a commit"
run hark sub orders --brokers "$BROKERS" --group-id billing --consumer-id c1 --prefer-replica --no-commit --count 2 --timeout 90s
expect_lines first-order second-order
run hark sub orders --brokers "$BROKERS" --group-id billing --consumer-id c1 --until end
expect_lines first-order second-order

step "The controller fails. The others elect a new one, and the group continues after its commit"
crash "broker$controller"
await "controller+( )node [!$controller]" hark status --brokers "$BROKERS"
run hark pub orders third-order --brokers "$BROKERS"
run hark sub orders --brokers "$BROKERS" --group-id billing --consumer-id c1 --until end
expect_lines third-order
run hark topic list --brokers "$BROKERS"

step "The broker returns, and rejoins the in-sync set"
broker "$controller"
run hark ready --in-sync --timeout 90s --broker "${HTTP[$controller]}"
await '"isr":\[?,?,?\]' get "${HTTP[$controller]}" /admin/topics

step "No file holds a payload in the clear, but the key opens them"
for id in 1 2 3; do crash "broker$id"; done
output=$(cat hark-data-*/journal/* hark-data-*/partitions/*/* | LC_ALL=C tr -cd '[:lower:]-')
if contains first-order; then fail "a payload is readable on disk"; fi
run hark export orders --data "hark-data-${PORT[$controller]}" --text
expect "first-order?second-order?third-order"

step "Done: a new controller took over, and the group read each order once"
