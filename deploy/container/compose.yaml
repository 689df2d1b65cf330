# Three nodes with four disks each, coded 8+4, behind HAProxy, with Prometheus and Grafana.
#
#   export BUCKETS_ROOT_ACCESS_KEY=root BUCKETS_ROOT_SECRET_KEY=$(openssl rand -hex 20)    # keep them: the next start needs the same ones
#   docker compose -f deploy/container/compose.yaml up --build --detach
#   export AWS_ACCESS_KEY_ID=$BUCKETS_ROOT_ACCESS_KEY AWS_SECRET_ACCESS_KEY=$BUCKETS_ROOT_SECRET_KEY
#   aws --endpoint-url http://127.0.0.1:9000 s3 mb s3://first
#   docker compose -f deploy/container/compose.yaml exec node1 bucketsctl info
#
# All of it is on one machine: this is for trying it out and for tests. In production each node is a machine of its own, and each volume a disk of its own:
# replace the named volumes by bind mounts (/mnt/disk1:/disks/disk1, owned by user 9000).
#
# tools/tests/e2e/test_image.py runs the nodes of this file with Docker Compose and Podman. test_deploy.py runs HAProxy with
# deploy/haproxy.cfg, but outside of a container. The images of HAProxy, Prometheus and Grafana are not tested.

name: buckets

x-node: &node
  # The service cluster-file builds it. Builds of several services would run at the same time, and race for the tag.
  image: buckets
  pull_policy: never
  depends_on:
    cluster-file:
      condition: service_completed_successfully
  environment:
    BUCKETS_ROOT_ACCESS_KEY: ${BUCKETS_ROOT_ACCESS_KEY:?set BUCKETS_ROOT_ACCESS_KEY}
    BUCKETS_ROOT_SECRET_KEY: ${BUCKETS_ROOT_SECRET_KEY:?set BUCKETS_ROOT_SECRET_KEY}
  entrypoint: ["/bin/sh", "-c"]
  # Disks that are formatted stay as they are. Where one is lost, the node starts with the others.
  command:
    - >-
      bucketsctl format --cluster /etc/buckets/cluster.toml;
      exec bucketsd --cluster /etc/buckets/cluster.toml --metrics-listen :9001 --log-format json
  user: buckets
  # The default seccomp profile forbids io_uring, so the nodes use epoll. For io_uring, add `seccomp=./seccomp.json` to this list,
  # and `ulimits: { memlock: -1 }`.
  security_opt: &security
    - no-new-privileges:true
  cap_drop: &capabilities [ALL]
  restart: unless-stopped
  stop_grace_period: 6m
  # By default, Docker keeps all lines for ever. With a single file, it would delete all of them when that is full.
  logging: { driver: json-file, options: { max-size: 50m, max-file: "2" } }

services:
  # Writes the cluster file, which all nodes share, at the first start.
  cluster-file:
    image: buckets
    pull_policy: never
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    entrypoint: ["/bin/sh", "-c"]
    command:
      - >-
        test -e /etc/buckets/cluster.toml ||
        exec bucketsctl topology new 'http://node{1...3}:9100/disks/disk{1...4}' --ec 8+4 --out /etc/buckets/cluster.toml
    user: buckets
    security_opt: *security
    cap_drop: *capabilities
    volumes:
      - cluster:/etc/buckets

  node1:
    <<: *node
    hostname: node1
    volumes:
      - cluster:/etc/buckets
      - node1-disk1:/disks/disk1
      - node1-disk2:/disks/disk2
      - node1-disk3:/disks/disk3
      - node1-disk4:/disks/disk4

  node2:
    <<: *node
    hostname: node2
    volumes:
      - cluster:/etc/buckets
      - node2-disk1:/disks/disk1
      - node2-disk2:/disks/disk2
      - node2-disk3:/disks/disk3
      - node2-disk4:/disks/disk4

  node3:
    <<: *node
    hostname: node3
    volumes:
      - cluster:/etc/buckets
      - node3-disk1:/disks/disk1
      - node3-disk2:/disks/disk2
      - node3-disk3:/disks/disk3
      - node3-disk4:/disks/disk4

  haproxy:
    image: docker.io/library/haproxy:3.0
    depends_on: [node1, node2, node3]
    volumes:
      - ../haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
    ports:
      - "127.0.0.1:9000:9000"
    restart: unless-stopped

  prometheus:
    image: docker.io/prom/prometheus:v3.1.0
    volumes:
      - ../prometheus:/etc/prometheus:ro
      - prometheus:/prometheus
    ports:
      - "127.0.0.1:9090:9090"
    restart: unless-stopped

  grafana:
    image: docker.io/grafana/grafana:11.4.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro
    ports:
      - "127.0.0.1:3000:3000"
    restart: unless-stopped

volumes:
  cluster:
  node1-disk1:
  node1-disk2:
  node1-disk3:
  node1-disk4:
  node2-disk1:
  node2-disk2:
  node2-disk3:
  node2-disk4:
  node3-disk1:
  node3-disk2:
  node3-disk3:
  node3-disk4:
  prometheus:
