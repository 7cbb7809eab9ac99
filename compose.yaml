# Four nodes, A to D, with HTTP, gRPC, Kafka and MQTT on localhost:8000 to 8003:
#     docker compose up --build
# Kafka clients in other containers of this network connect to a:9092, and MQTT clients to a:1883.
# New topics are in gossip mode, so both sides of a split accept messages. For leader mode:
#     HARK_DEFAULT_MODE=leader docker compose up --build
# The cluster has no user, so its ports are published on loopback only. See docs/deploy.md.

x-container: &container
  image: ${HARK_IMAGE:-hark:local}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  # The service "keys" builds this image.
  pull_policy: never
  depends_on:
    keys: { condition: service_completed_successfully }
  environment:
    # Host names, which the nodes resolve repeatedly, because containers can get new addresses.
    HARK_PEERS: a,b,c,d
    HARK_PEER_ADDRESS: 0.0.0.0:7946
    HARK_CLUSTER_DIR: /var/lib/hark-keys/node-any
    HARK_DEFAULT_MODE: ${HARK_DEFAULT_MODE:-gossip}
  restart: unless-stopped
  stop_grace_period: 30s

services:
  # Creates the certificate and the key for connections between nodes, on the first start.
  keys:
    <<: *container
    build:
      context: .
      args:
        RUST_IMAGE: ${RUST_IMAGE:-rust:1.100-bookworm}
    command: init --any --if-missing --dir /var/lib/hark-keys
    network_mode: none
    healthcheck: { disable: true }
    tmpfs: [/var/lib/hark]
    volumes: ["keys:/var/lib/hark-keys"]
  a:
    <<: *node
    command: serve --id 0 --node-name A --advertise a --kafka 0.0.0.0:9092=a:9092 --advertise-http 127.0.0.1:${HARK_PORT_A:-8000}
    ports: ["127.0.0.1:${HARK_PORT_A:-8000}:7070"]
    volumes: ["data-a:/var/lib/hark", "keys:/var/lib/hark-keys:ro"]
  b:
    <<: *node
    command: serve --id 1 --node-name B --advertise b --kafka 0.0.0.0:9092=b:9092 --advertise-http 127.0.0.1:${HARK_PORT_B:-8001}
    ports: ["127.0.0.1:${HARK_PORT_B:-8001}:7070"]
    volumes: ["data-b:/var/lib/hark", "keys:/var/lib/hark-keys:ro"]
  c:
    <<: *node
    command: serve --id 2 --node-name C --advertise c --kafka 0.0.0.0:9092=c:9092 --advertise-http 127.0.0.1:${HARK_PORT_C:-8002}
    ports: ["127.0.0.1:${HARK_PORT_C:-8002}:7070"]
    volumes: ["data-c:/var/lib/hark", "keys:/var/lib/hark-keys:ro"]
  d:
    <<: *node
    command: serve --id 3 --node-name D --advertise d --kafka 0.0.0.0:9092=d:9092 --advertise-http 127.0.0.1:${HARK_PORT_D:-8003}
    ports: ["127.0.0.1:${HARK_PORT_D:-8003}:7070"]
    volumes: ["data-d:/var/lib/hark", "keys:/var/lib/hark-keys:ro"]

# A one-letter volume name would be parsed as a Windows drive.
volumes:
  keys:
  data-a:
  data-b:
  data-c:
  data-d:
