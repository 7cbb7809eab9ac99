#!/usr/bin/env bash
# The four nodes of compose.yaml, A to D, used with curl. They run in containers if a Docker engine runs, and otherwise, or
# with --processes, as processes. The first build of the image takes several minutes.
IN_CONTAINERS=false IMAGE=${HARK_IMAGE:-} COMPOSE=(docker compose)
# Debian 12 has Compose only as a separate program.
docker compose version >/dev/null 2>&1 || COMPOSE=(docker-compose)
case $* in
--processes) ;;
"") if { "${COMPOSE[@]}" version && docker info; } >/dev/null 2>&1; then IN_CONTAINERS=true; fi ;;
*) echo "usage: $0 [--processes]" >&2 && exit 2 ;;
esac
# shellcheck source=examples/common.sh
source "$(dirname "$0")/common.sh"
type curl >/dev/null 2>&1 || fail "this example needs curl; install it"
export no_proxy='*'
NAMES=(A B C D) A=${HTTP[0]} B=${HTTP[1]} C=${HTTP[2]} D=${HTTP[3]}

if $IN_CONTAINERS; then
    # Without these variables, the ports are 8000 to 8003.
    export COMPOSE_FILE=$ROOT/compose.yaml COMPOSE_PROJECT_NAME=hark-example-$$ HARK_IMAGE=$IMAGE
    export HARK_PORT_A=${A#*:} HARK_PORT_B=${B#*:} HARK_PORT_C=${C#*:} HARK_PORT_D=${D#*:}
    ON_EXIT="${COMPOSE[*]} down --volumes --timeout 1"
    HARK_ON_B=("${COMPOSE[@]}" exec -T b hark)
    up() { show "${COMPOSE[@]}" up --build --detach && "${COMPOSE[@]}" up --build --detach; }
    kill_a() { run "${COMPOSE[@]}" kill a; }
    start_a() { run "${COMPOSE[@]}" start a; }
    LOG_OF_D=("${COMPOSE[@]}" logs d)
else
    # NUMBER
    node() {
        start "${NAMES[$1]}" hark serve --id "$1" --node-name "${NAMES[$1]}" --data "${NAMES[$1]}" --http "${HTTP[$1]}" \
            --peer-address "${PEER[$1]}" --peers "${PEER[@]:0:4}" --default-mode gossip
    }
    HARK_ON_B=(hark --server "$B")
    up() { for number in 0 1 2 3; do node $number; done; }
    kill_a() { crash A; }
    start_a() { node 0; }
    LOG_OF_D=(lines_with arrived D.err)
fi

step "Start A to D"
up
await "$THREE_VOTERS" "${HARK_ON_B[@]}" node list
for address in "$A" "$B" "$C" "$D"; do await "" curl -fsS "$address/readyz"; done

step "Subscribe B to two topics and D to one, and list each topic with its nodes"
run curl -fsS "$B/subscribe" -d '{"topic": "chat"}'
run curl -fsS "$B/subscribe" -d '{"topic": "news"}'
run curl -fsS "$D/subscribe" -d '{"topic": "chat"}'
await 'chat: \[B, D\]' "${HARK_ON_B[@]}" subscribers
expect_lines "chat: [B, D]" "news: [B]"

step "Publish to chat at A, and receive at D"
start subscriber curl -fsSN "$D/topics/chat/stream?from=earliest"
run curl -fsS "$A/publish" -d '{"topic": "chat", "message": "hello world"}'
await "hello world" cat subscriber.out
await "arrived in subscribed topics: chat" "${LOG_OF_D[@]}"

step "A fails. The others continue"
kill_a
# With an id, a retry cannot publish the message twice.
await '"offset"' curl -fsS "$C/publish" -d '{"topic": "chat", "message": "without A", "id": "second"}'
await "hello world*without A" cat subscriber.out

step "A returns"
start_a
await "" curl -fsS "$A/readyz"

step "Unsubscribe B from chat, and read its status"
run curl -fsS "$B/unsubscribe" -d '{"topic": "chat"}'
await 'chat: \[D\]' "${HARK_ON_B[@]}" subscribers
expect_lines "chat: [D]" "news: [B]"
run curl -fsS "$B/status"
expect '"subscriptions":\["news"\]'

step "A serves both messages"
await "hello world*without A" curl -fsS "$A/poll?topic=chat&from=earliest"

step "Done: D received both messages, and the list followed the subscriptions"
