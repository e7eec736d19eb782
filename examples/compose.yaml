# Three nats-servers, two programs with a proxy each, and Prometheus. README.md has the commands.
name: vigil-example

x-server: &server
  image: nats:2
  entrypoint:
    - /nats-server
    - --cluster_name=example
    - --cluster=nats://0.0.0.0:6222
    - --routes=nats://n1:6222,nats://n2:6222,nats://n3:6222

# A program and its proxy share 127.0.0.1, as in a pod of Kubernetes. An idle container owns their network.
# If the proxy owned it, a restart of the proxy would leave the program without a network.
x-pod: &pod
  image: busybox:stable
  command: [sleep, infinity]
  init: true
  restart: unless-stopped

x-proxy: &proxy
  image: vigil:local
  pull_policy: never
  command: [proxy]
  environment:
    VIGIL_PROXY_SERVER: nats://n1:4222,nats://n2:4222,nats://n3:4222
    VIGIL_PROXY_SHUFFLE: "true"
    VIGIL_PROXY_HEALTH: ":8223"
  depends_on: [n1, n2, n3] # so that the servers stop last
  stop_grace_period: 35s # the proxy lets queued data leave for up to 25 s
  restart: unless-stopped

services:
  n1: {<<: *server, command: [--name=n1]}
  n2: {<<: *server, command: [--name=n2]}
  n3: {<<: *server, command: [--name=n3]}

  node-pod: *pod
  node-proxy:
    <<: *proxy
    network_mode: service:node-pod
  node:
    build: node
    init: true
    network_mode: service:node-pod
    depends_on: [node-proxy] # so that the program drains before its proxy stops
    restart: unless-stopped

  python-pod: *pod
  python-proxy:
    <<: *proxy
    network_mode: service:python-pod
  python:
    build: python
    init: true
    network_mode: service:python-pod
    depends_on: [python-proxy]
    restart: unless-stopped

  prometheus:
    image: prom/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../monitoring:/usr/share/vigil/monitoring:ro
