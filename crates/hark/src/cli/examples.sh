# shellcheck shell=bash
## The examples in the help. The program embeds this file, and `tests/help/run` runs it from top to bottom.
##
## An example is a `# Comment` line, followed by one command line of at most 96 columns. The help shows it under the
## command after the first `hark `. A parent command shows the first example of each of its first subcommands.
## All other lines are hidden. Each is a complete command, and may use the functions of `tests/help/run`.

## Nodes

# Run a node on this machine, with its data in ./hark-data
hark serve
# Run the first of two nodes that accept messages even while they are apart
hark serve --host localhost --port 3000 --peers localhost:3001 --default-mode gossip
# Run the second one, in another terminal
hark serve --host localhost --port 3001 --peers localhost:3000 --default-mode gossip
check_gossip_pair
# Store the data in another directory, and keep messages for a week
hark serve --data ./broker --retention 7d
stop_last

export HARK_NODE_INVITE_HOST=127.0.0.1
# Write the file with which a second machine joins
hark node invite
# Invite a shop that is often offline
hark node invite --edge --name shop
unset HARK_NODE_INVITE_HOST
# On another machine, join the cluster that wrote this file
hark serve --join node-2.invite --data ./shop
stop_last

# Run the service on port 7900; nodes name it with --discovery
hark discovery
stop_last

# Show the state of the node and of its cluster
hark status
# Print the same as JSON, for a script
hark status --output json
# Wait for up to a minute until the node is ready
hark ready --timeout 1m
# Check that the next node can be restarted safely
hark ready --in-sync

# Write hark-cluster/cluster.invite, one secret file for all nodes
hark init
# Create a certificate of its own for each of three nodes
hark init --nodes 3
# Add a certificate for TLS with clients
hark init --hosts broker.example.com

## Topics and messages

# Create a topic with the default settings
hark topic create news
# Let up to six consumers share the work, and keep messages for a week
hark topic create orders --partitions 6 --retention 7d
# Accept messages on every node, even when the network splits
hark topic create chat --mode gossip
# Keep only the newest message of each key
hark topic create prices --cleanup compact
# Keep one copy, and at most 1 GB of each partition
hark topic create logs --replication-factor 1 --retention-bytes 1GB
# List all topics
hark topic list
# Show the settings and partitions of a topic
hark topic describe orders
# Keep messages for 30 days
hark topic config orders --retention 30d

# Publish one message
hark pub news 'Hello, world'
# Messages with the same key stay in order
hark pub orders '{"item": "tea"}' --key customer-7 --header source=shop
# Publish each line of standard input
seq 100 | hark pub numbers
echo '{"item": "coffee"}' > order.json
# Publish a whole file as one message
hark pub orders --file order.json
printf 'name,city\nAnn,Rome\n' > people.csv
# Publish the rows of a CSV file, at a named server
hark pub people --csv --file people.csv --server "$HARK_SERVER"
# Deliver a message in ten minutes
hark pub reminders 'Call Ann' --delay 10m --id call-ann
# Publish to MQTT clients, and retain the message for later ones
hark pub plant/1/temp 21.5 --retain

# Print new messages until Ctrl-C
hark sub news
# Print all stored messages, and exit
hark sub news --from earliest --until end
# Print two messages of the last hour, with their keys and headers
hark sub orders --from 1h --count 2 --json
# Share the topic with other consumers, and continue where the group stopped
hark sub orders --group billing
printf '#!/bin/sh\ncat\n' > ship.sh && chmod +x ship.sh
# Run a command for each message of a work queue
hark sub orders --queue shipping --exec ./ship.sh
# Follow MQTT messages
hark sub 'plant/#'

# Show the newest message
hark last news
# Show the newest message with a key
hark last orders --key customer-7
# Show the last 20 messages
hark browse numbers
# Search for a text
hark browse orders --search tea

# Delete a topic and its messages, without a question
hark topic delete logs --yes
# Delete the messages, and keep the topic
hark topic empty numbers --yes
# List the messages that were published with --delay or --at
hark topic scheduled reminders
# Cancel the message that was published with --id call-ann
hark topic cancel reminders call-ann
# Turn a gossip topic into a leader topic
hark topic mode chat leader
# Follow a change of mode
hark topic progress chat

# Subscribe the node that answers to a topic
hark subscribe news
# List the subscribed nodes of each topic
hark subscribers
# Unsubscribe the node that answers
hark unsubscribe news

## Keys

# Create hark.key for readers, and hark.key.pub for publishers
hark key new
# Show the public keys in hark.key
hark key show
# Add a new key; older messages stay readable
hark key rotate
# Create a secret in webhook.secret
hark key webhook

## Groups, queues and transactions

# List all groups and queues
hark group list
# Show how far a group is behind
hark group describe billing
# Read a topic again from its beginning
hark group reset billing orders --from earliest
# Create a queue that tries each message five times
hark group create emails --queue --topic orders --max-attempts 5
# Give workers two minutes for each message
hark group config emails --lease 2m
# List the messages that have failed
hark group messages emails --state failed
# Deliver the failed messages again
hark group redrive emails
# Give up the failed messages
hark group discard emails
# Give up the backlog
hark group purge emails
# Delete a group and its progress
hark group delete billing

open_transaction billing-1 orders
# Find the transaction that holds readers back
hark transaction list
# Abort a transaction by its transactional id
hark transaction abort billing-1

## MQTT

create_mqtt_session pump-7
# List the sessions of all clients
hark mqtt sessions
# Show the subscriptions and the lag of one client
hark mqtt describe pump-7
# List the retained messages that match a filter
hark mqtt retained 'plant/+/temp'
# Print one retained message
hark mqtt read plant/1/temp
# Delete all retained messages below plant/1
hark mqtt delete-retained 'plant/1/#' --yes
# Delete the session of one client
hark mqtt delete pump-7
# Delete the sessions that have been offline for 30 days
hark mqtt delete-sessions --offline-for 30d --yes
printf 'user pump\ntopic readwrite plant/#\n' > mosquitto.acl
# Show what Mosquitto's rules would become
hark mqtt import --acl mosquitto.acl --dry-run

## Backups

# Copy the cluster; a later run copies only the changes
hark backup ./backup
# Check a backup, and list its topics
hark restore ./backup --check
# Restore one topic under another name
hark restore ./backup --topic orders --as orders-restored

## Measurements. The variables shorten the runs.

export HARK_LOAD_COUNT=100 HARK_VERIFY_DURATION=500ms HARK_VERIFY_RATE=100
# Send 10,000 messages, and report throughput and latency
hark load
# Send messages of 1 KB from four senders
hark load events --count 1000 --size 1KB --senders 4
unset HARK_LOAD_COUNT
# Send at a fixed rate to two receivers
hark load events --rate 100 --duration 1s --receivers 2
# Write a log for `hark analyze`
hark load events --count 500 --log load.log
# Send a text 100 times
hark load events --count 100 --message hello

# Check for 30 seconds that no message is lost, duplicated or reordered
hark verify
# Check a gossip topic
hark verify --mode gossip
# Check a work queue
hark verify --queue
# Run a short, light check, and write a log for `hark analyze`
hark verify --duration 1s --rate 100 --log verify.log

# Summarize a run of `hark load --log load.log`
hark analyze load.log
# Write a report with plots
hark analyze verify.log --html report.html

export HARK_BENCH_LIMITS_FOR=20ms
# Measure the disk of the current directory
hark bench disk
# Measure the latency of 100 publishes
hark bench latency --count 100
# Measure the write throughput with a small amount of data
hark bench produce --bytes 10MB
# Measure publishing over HTTP
hark bench http --bytes 4MB
# Measure reading
hark bench consume --bytes 4MB --bursts 2
# Compare one partition with twenty
hark bench partitions --bytes 1MB --many 20
# Wake 30 waiting readers
hark bench idle --count 30 --rounds 2
# Measure the start of a node with a small log
hark bench start --bytes 4MB --unflushed 2MB
# Measure how fast one node starts and creates topics
hark bench cluster --nodes 1 --topics 20 --rounds 1 --idle 200ms
# Kill a leader once, and measure the outage
hark bench failover --rounds 1
# Measure how long a second node takes to catch up
hark bench grow --nodes 2 --topics 5 --bytes 10MB

# Spread three messages over 100 nodes
hark simulate --nodes 100 --messages 3
# Lose 5% of the packets and 10% of the nodes, and draw the result
hark simulate --nodes 50 --loss 0.05 --kill 0.1 --picture spread.svg

## Users and their rights

echo 'correct horse battery staple' > password.txt
# Add an administrator; the first user turns logins on
hark user add alice --admin --password-file password.txt
export HARK_USER=alice HARK_PASSWORD_FILE=password.txt
# Add a user for a program, which logs in with a token
hark user add billing --no-password
# List all users
hark user list
# Set a new password
hark user password billing --password-file password.txt

# Print a token that is valid for 30 days
hark token add deploy --for billing --expires 30d
# List the tokens of one user
hark token list --for billing
# Revoke a token
hark token revoke deploy --for billing

# Let a user read some topics as a member of a group
hark acl allow billing read 'orders.*' --group billing
# Give each MQTT device its own names
hark acl allow '*' read,write --mqtt 'devices/{user}/#'
# Forbid one topic, although another rule allows it
hark acl deny billing read orders.secret
# List the rules of one user
hark acl list billing
# Remove a rule
hark acl remove billing read orders.secret

# Set the default limits of every user
hark quota set '*' connections=100 bytes_in_per_second=1MB
# Raise the limit of one user
hark quota set billing connections=500
# List all quotas
hark quota list
# Show who holds the most on this node
hark quota usage
# Return to the default limit
hark quota remove billing connections

write_public_key app.pub
# Accept the JWTs that your application signs, given its public key
hark issuer set app my-app --audience hark --keys-file app.pub
# List the trusted issuers
hark issuer list
# Stop accepting an issuer's tokens
hark issuer delete app

# Delete a user with its tokens and rules
hark user delete billing
hark user add bob --no-password
# Grant all rights
hark user promote bob
# Apply the access rules again
hark user demote bob
unset HARK_USER HARK_PASSWORD_FILE
stop_last

## A stopped node

# Print all messages in ./hark-data as JSON lines
hark export
# Print only the text of one topic's messages
hark export news --data ./hark-data --text

## A local cluster

# Start three nodes in the background
hark local up
# Show the nodes and their addresses
hark local status
# Stop all nodes, and keep their data
hark local down
hark local up
use_local_cluster
# Crash a node, to see how the others take over
hark local kill 2
# Start a node that was stopped or killed
hark local start 2
await "$THREE_VOTERS" hark node list

# List the nodes with their roles and states
hark node list
# Print the command that starts a node on another machine
hark node add --host 10.0.0.4
# Move all replicas away from node 2
hark node drain 2
# Undo a drain
hark node activate 2
# Limit edge node 7 to some topics and users
hark node confine 7 prices 'shop7.*' --users 'till7-*'
# Give edge node 7 all topics and users again
hark node unconfine 7
hark local down
# Show what a recovery from this stopped node would lose
hark node recover --data ./hark-local/node-0
hark local up

# Show the end of a node's log
hark local logs 2
# Stop one node
hark local stop 2
# Let node 2 start again with an empty disk
hark node replace 2 --yes
# Remove a drained or stopped node permanently
hark node remove 2 --yes
# Stop all nodes, and delete their data
hark local down --wipe --yes
# Delete the data of a stopped node
hark node clean --data ./hark-data --yes

## A fleet. The variable keeps the commands from connecting.

export HARK_FLEET_DRY_RUN=true
write_fleet_file a b c
# Show the state of each node in fleet.toml
hark fleet status
# Give the new machines their certificates, keys and peers
hark fleet invite
# Start all nodes
hark fleet start
ln -s "$PROGRAM" hark-new
# Install a new release, one node at a time
hark fleet upgrade ./hark-new
# Show the last 50 lines of each log
hark fleet logs --lines 50
# Restart without interrupting clients
hark fleet restart --rolling
# Stop two of the nodes
hark fleet stop --only a,b
# Run a command on every machine
hark fleet run 'df -h'
# Show what deleting all data would do
hark fleet clean --dry-run

## Completions

# shellcheck disable=SC1090 # The program generates the script.

# Turn completion on in this bash
source <(hark completions bash)
complete -p hark
# Write the script for zsh; put it in a directory of $fpath
hark completions zsh > _hark
