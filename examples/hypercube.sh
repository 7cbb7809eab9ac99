#!/usr/bin/env bash
# Eight peers, 000 to 111. A replica takes over the topic of a failed peer, which reclaims it when it returns.
# shellcheck source=examples/common.sh
source "$(dirname "$0")/common.sh"
IDS=(000 001 010 011 100 101 110 111)

# ID; the peers find each other on consecutive ports.
peer() {
    start "$1" hark serve --node_id "$1" --port "${PORT[2#$1]}"
}

step "Start eight peers"
export HARK_SERVER="${HTTP[*]:0:8}"
echo "\$ export HARK_SERVER='$HARK_SERVER'"
for id in "${IDS[@]}"; do peer "$id"; done
await "alive*alive*alive*alive*alive*alive*alive*alive" hark node list >/dev/null
await "$THREE_VOTERS" hark node list

step "Create a topic. Its leader and two of the leader's neighbours store it"
run hark topic create sports
start subscriber hark sub sports --from earliest
run hark pub sports kickoff
await "[01][01][01],[01][01][01],[01][01][01]" hark topic list
read -r leader replicas _ <<<"${output##*Z }"

step "The leader, $leader, fails. A replica takes over, and the subscriber misses nothing"
crash "$leader"
run hark pub sports goal
await goal cat subscriber.out
others=${replicas/$leader/none}
await "Z+( )@(${others//,/|}) " hark topic list

step "$leader returns, catches up, and reclaims its topic"
peer "$leader"
await "Z+( )$leader " hark topic list
run hark pub sports full-time
await full-time cat subscriber.out
expect_lines kickoff goal full-time

step "Delete the topic. The log of every other peer has the whole story"
crash subscriber
run hark topic delete sports --yes
for id in "${IDS[@]}"; do
    [ "$id" = "$leader" ] ||
        await "created*failover*reclaims*deleted" lines_with "change_log*sports" "hark-data-${PORT[2#$id]}/logs/$id.log"
done

step "Done: a replica took over, and $leader reclaimed its topic"
