#!/usr/bin/env bash
# Three nodes named in one peers.json. A topic switches between gossip and leader mode, and a report checks the delivery.
# shellcheck source=examples/common.sh
source "$(dirname "$0")/common.sh"

# NAME NUMBER
node() {
    start "$1" hark serve --node_id "$1" --port "${PORT[$2]}" --peer_addrs_config peers.json --join hark-cluster/cluster.invite
}

step "Name the nodes in peers.json, write the secret file that encrypts their traffic, and start them"
cat >peers.json <<END
{
    // On cloud machines, write their public addresses, and start each node with --host 0.0.0.0.
    "A": ["127.0.0.1", ${PORT[0]}],
    "B": ["127.0.0.1", ${PORT[1]}],
    "C": ["127.0.0.1", ${PORT[2]}],
}
END
run cat peers.json
run hark init
node A 0
node B 1
node C 2
export HARK_SERVER=${HTTP[0]}
await "$THREE_VOTERS" hark node list

step "Gossip mode: send 100 messages from B, and check their delivery"
run hark topic create chat --mode gossip
run hark load chat -n 100 --message hello --node B --acks all --log gossip.log
expect "sender 0+( )node B *acknowledged+( )100 messages*Correct"

step "Leader mode: send 100 messages from C"
run hark topic mode chat leader
run hark load chat -n 100 --node C --log leader.log
expect "sender 0+( )node C *acknowledged+( )100 messages*Correct"

step "C fails. Send 100 messages from A"
run hark ready --in-sync --timeout 90s
crash C
await "C+( )010+( )down" hark node list
run hark load chat -n 100 --node A --log failure.log
expect "sender 0+( )node A *acknowledged+( )100 messages*Correct"

step "C returns, and delivers all 300. One report covers all runs"
node C 2
run hark ready --in-sync --timeout 90s --server "${HTTP[2]}"
run hark load chat --senders 0 --from earliest --no-spread --server "${HTTP[2]}" --log reread.log
run hark analyze gossip.log leader.log failure.log reread.log --html report.html
expect "acknowledged+( )300 messages*Correct"
[ -s report.html ] || fail "report.html is missing"

step "Seal a message, so that not even the nodes can read it"
run hark key new chat.key
run hark pub private "for your eyes only" --seal chat.key.pub
run hark last private --open chat.key
expect_lines "for your eyes only"

step "On cloud machines, the same kind of file manages the nodes over SSH. A dry run connects to none"
echo '{"A": ["a.example", 8000], "B": ["b.example", 8000]}' >cloud.json
run hark fleet --file cloud.json --dry-run restart
expect "a.example*b.example"

step "Done: 300 messages arrived, in both modes and despite a failure"
