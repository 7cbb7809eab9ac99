#!/usr/bin/env bash
# Three brokers register with a discovery service, elect a controller, and replicate to an in-sync set, encrypted on disk.
# shellcheck source=examples/common.sh
source "$(dirname "$0")/common.sh"
DISCOVERY=${HTTP[3]}

# ID
broker() {
    start "broker$1" hark serve --id "$1" --data "data$1" --http "${HTTP[$1]}" --peer-address "${PEER[$1]}" \
        --discovery "http://$DISCOVERY"
}

# ADDRESS PATH; does what `curl ADDRESS/PATH` does.
get() {
    local response
    response=$(exec 3<>"/dev/tcp/${1/://}" && printf 'GET %s HTTP/1.0\r\nHost: %s\r\n\r\n' "$2" "$1" >&3 && cat <&3)
    echo "${response#*$'\r\n\r\n'}"
}

step "Start the discovery service and three brokers, with a storage key in the environment"
HARK_STORAGE_KEY=1:$(od -An -tx1 -N32 /dev/urandom | tr -d ' \n')
export HARK_STORAGE_KEY HARK_SERVER=${HTTP[0]},${HTTP[1]},${HTTP[2]}
echo "\$ export HARK_STORAGE_KEY=1:... HARK_SERVER=$HARK_SERVER"
start discovery hark discovery --listen "$DISCOVERY"
for id in 0 1 2; do broker $id; done
await "$THREE_VOTERS" hark node list
controller=$(lines_with controller <<<"$output" | cut -c1)
run get "$DISCOVERY" /brokers
for id in 0 1 2; do expect "${PEER[$id]}"; done

step "Publish, and list the placement and the in-sync replicas"
run hark topic create orders --replication-factor 3
run hark pub orders first-order
run hark pub orders second-order
await '"isr":\[?,?,?\]' get "${HTTP[0]}" /admin/topics

step "Read in a group: first from a replica without committing, then with a commit"
run hark sub orders --group billing --consumer c1 --prefer-replica 2 --no-commit --count 2 --timeout 90s
expect_lines first-order second-order
run hark sub orders --group billing --consumer c1 --until end
expect_lines first-order second-order

step "The controller fails. The others elect a new one, and the group continues after its commit"
crash "broker$controller"
await "controller+( )node [!$controller]" hark status
run hark pub orders third-order
run hark sub orders --group billing --consumer c1 --until end
expect_lines third-order
run hark topic list

step "The broker returns, and rejoins the in-sync set"
broker "$controller"
run hark ready --in-sync --timeout 90s --server "${HTTP[$controller]}"
await '"isr":\[?,?,?\]' get "${HTTP[$controller]}" /admin/topics

step "No file holds a payload in the clear, but the key opens them"
for id in 0 1 2; do crash "broker$id"; done
output=$(cat data?/journal/* data?/partitions/*/* | LC_ALL=C tr -cd '[:lower:]-')
if contains first-order; then fail "a payload is readable on disk"; fi
run hark export orders --data "data$controller" --text
expect "first-order?second-order?third-order"

step "Done: a new controller took over, and the group read each order once"
