#!/usr/bin/env bash
# Two brokers that name each other as peers, with their messages in SQLite. Each works while the other is down.
# shellcheck source=examples/common.sh
source "$(dirname "$0")/common.sh"
A=${HTTP[0]} B=${HTTP[1]}

# NAME NUMBER
broker() {
    start "$1" hark serve --node-name "$1" --data "$1" --http "${HTTP[$2]}" --peer-address "${PEER[$2]}" \
        --default-mode gossip --store sqlite --peers "${PEER[0]}" "${PEER[1]}"
}

step "Start both brokers"
broker A 0
broker B 1
await ready hark ready --server "$A"
await ready hark ready --server "$B"

step "Subscribe at B before the topic exists, and publish at A"
# Without a topic, `hark sub` and `hark pub` prompt for one.
start subscriber hark sub news --from earliest --server "$B"
run hark pub news "hello from A" --server "$A"
await "hello from A" cat subscriber.out

step "A fails. B still serves the old topic, and a new one"
crash A
run hark pub news "hello from B" --server "$B"
await "hello from B" cat subscriber.out
expect_lines "hello from A" "hello from B"
run hark pub weather rain --server "$B"
run hark sub weather --from earliest --count 1 --timeout 90s --server "$B"
expect_lines rain

step "A returns, and receives what it missed"
broker A 0
await ready hark ready --server "$A"
await "hello from A*hello from B" hark sub news --from earliest --until end --order hlc --server "$A"
await rain hark sub weather --from earliest --until end --server "$A"

step "B fails. A serves alone, even after a restart, from its SQLite file"
crash subscriber
crash B
crash A
broker A 0
await published hark pub sports goal --server "$A"
await goal hark sub sports --from earliest --until end --server "$A"
await rain hark sub weather --from earliest --until end --server "$A"
run head -c 15 A/hark-log.sqlite
expect_lines "SQLite format 3"

step "Done: each broker worked alone, and no message was lost"
