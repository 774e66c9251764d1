# The output of `hawser config defaults` in release 0.8, without its comments, and cache.dirty, which that release accepts.
node:
  name: ""
  rack: ""
  pool: ""
  roles: [meta, data, nfs]
  data: /var/lib/hawser
  disks: []
listen:
  peer: "127.0.0.1:7420"
  advertise: ""
  nfs: ["127.0.0.1:2049"]
  rdma: []
  metrics: ""
  web: ""
  api: ""
  admin: ""
raft:
  log: wal
  heartbeat_timeout: 1s
  snapshot_threshold: 65536
  trailing_logs: 51200
  log_limit: 8GiB
  reserve: 64MiB
  read_leases: true
  compare_every: 1h
store:
  segment_size: 256MiB
  reserve: 1GiB
  high_water: 92%
  warn_margin: 5%
  free_delay: 1m
  require_holes: true
repair:
  after: 10m
  rate: 0B
  parallel: 0
  high_water: 96%
pack:
  after: 1m
  every: 10s
  rate: 40MiB
  max_inline: 1GiB
ec:
  after: 1h
  every: 10s
  rate: 0B
backup:
  directories: []
migrate:
  directories: []
remotes:
  directories: []
scrub:
  every: 14d
  rate: 32MiB
  max_errors: 50
  error_window: 1d
cache:
  data: 512MiB
  metadata: 256MiB
  dirty: 256MiB
  disk: ""
  disk_size: 10GiB
  disk_index: 512MiB
nfs:
  versions: ["3", "4"]
  portmapper: true
  lease: 1m
  max_connections: 16384
  max_requests: 128
  max_request_memory: 1GiB
  rdma_memory: 256MiB
  max_clients: 65536
  max_slots: 128
  group_lookup: false
  delegations: "off"
  delegation_volumes: []
  delegated_times: false
  keep_lookups: 1d
  activity: true
  acls: true
  sealed_delegations: true
  delegation_watermark: 5000
  sec: [sys]
  keytab: ""
  domain: ""
  local_realms: []
  tls_cert: ""
  tls_key: ""
  tls_client_ca: ""
addresses:
  floating: []
  interface: ""
  failback: default
  probe: true
  hook: ""
  hook_timeout: 30s
  hook_interval: 5m
health:
  takeover_after: 1.5s
  down_after: 3s
  fence_after: 1m
  disk_timeout: 5s
  hook: ""
  hook_timeout: 30s
volumes:
  keep_deleted: 1d
  keep_removed: 1d
web:
  token_file: ""
  tls_cert: ""
  tls_key: ""
api:
  tls_cert: ""
  tls_key: ""
audit:
  directory: ""
  size: 1GiB
log:
  level: info
  format: text
  slow_ops: 1s
