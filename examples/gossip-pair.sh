#!/usr/bin/env bash
# Two brokers that name each other as peers, with their messages in SQLite. Each works while the other is down.
# shellcheck source=examples/common.sh
source "$(dirname "$0")/common.sh"
A=${HTTP[0]} B=${HTTP[1]}

# NAME PORT PEER; both brokers start in one directory, and each keeps its data in hark-data-PORT.
broker() {
    start "$1" hark serve --host 127.0.0.1 --port "$2" --peers "$3" --default-mode gossip --store sqlite
}
broker_a() { broker A "${PORT[0]}" "$B"; }

step "Start both brokers"
broker_a
broker B "${PORT[1]}" "$A"
await ready hark ready --broker "$A"
await ready hark ready --broker "$B"

step "Subscribe at B before the topic exists, and publish at A"
# Without a topic, `hark sub` and `hark pub` prompt for one.
start subscriber hark sub news --from earliest --broker "$B"
run hark pub news "hello from A" --broker "$A"
await "hello from A" cat subscriber.out

step "A fails. B still serves the old topic, and a new one"
crash A
run hark pub news "hello from B" --broker "$B"
await "hello from B" cat subscriber.out
expect_lines "hello from A" "hello from B"
run hark pub weather rain --broker "$B"
run hark sub weather --from earliest --count 1 --timeout 90s --broker "$B"
expect_lines rain

step "A returns, and receives what it missed"
broker_a
await ready hark ready --broker "$A"
await "hello from A*hello from B" hark sub news --from earliest --until end --order hlc --broker "$A"
await rain hark sub weather --from earliest --until end --broker "$A"

step "B fails. A serves alone, even after a restart, from its SQLite file"
crash subscriber
crash B
crash A
broker_a
await published hark pub sports goal --broker "$A"
await goal hark sub sports --from earliest --until end --broker "$A"
await rain hark sub weather --from earliest --until end --broker "$A"
run head -c 15 "hark-data-${PORT[0]}/hark-log.sqlite"
expect_lines "SQLite format 3"

step "Done: each broker worked alone, and no message was lost"
