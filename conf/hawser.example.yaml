# node identity and directories
node:
  # permanent name, unique in the cluster; empty: the host name
  name: ""
  # failure domain; replicas are spread across racks first
  rack: ""
  # pool whose volumes this node replicates and serves; empty: the pool named default
  pool: ""
  # meta may vote in Raft groups, data stores file data, nfs serves clients (meta, data, nfs)
  roles: [meta, data, nfs]
  # directory for Raft logs, state machines and the admin socket
  data: /var/lib/hawser
  # directories for file data, one per disk, or patterns such as /disks/*/hawser; DIR@ssd or DIR@hdd overrides the disk class reported by the kernel; empty: disk in node.data
  disks: []
# network addresses; a subnet stands for this machine's address in it
listen:
  # address for traffic between nodes; default port 7420
  peer: "127.0.0.1:7420"
  # address that other nodes connect to; the port defaults to that of listen.peer; empty: listen.peer
  advertise: ""
  # addresses that NFS clients mount; default port 2049
  nfs: ["127.0.0.1:2049"]
  # addresses that clients mount with proto=rdma; default port 20049; needs the package hawser-rdma; empty: disabled
  rdma: []
  # address of the unauthenticated Prometheus endpoint /metrics and of the health check /healthz; default port 9742; empty or off: disabled
  metrics: ""
  # address of the read-only web page; default port 9743; empty or off: disabled
  web: ""
  # address of the remote admin API, which needs TLS and a token; default port 9744; empty or off: disabled
  api: ""
  # Unix socket of the admin API; empty: admin.sock in node.data
  admin: ""
# Raft consensus
raft:
  # format of the Raft log: wal syncs once per append, boltdb twice (wal, boltdb)
  log: wal
  # time without contact from the leader before an election (100ms to 1m)
  heartbeat_timeout: 1s
  # log entries between snapshots, which flush the state and truncate the log (64 to 100000000)
  snapshot_threshold: 65536
  # log entries retained after a snapshot, so that a lagging node can catch up without a full state transfer (16 to 100000000)
  trailing_logs: 51200
  # total size of the Raft logs of this node, beyond which fewer entries are retained; at most a tenth of the disk of node.data is used, and less when it is nearly full (16MiB to 1TiB)
  log_limit: 8GiB
  # space held in a file in node.data, so that a full node can start and delete; at most an eighth of the disk; 0: none, and no reports of low space (0 to 64GiB)
  reserve: 64MiB
  # serve linearizable reads from the local replica under a lease, which assumes that clock rates differ by less than 20%; if false on every node, each read asks a quorum
  read_leases: true
  # interval between comparisons of each group's replicas; every node reads all its metadata (1s to 8760h)
  compare_every: 1h
# data disks
store:
  # size of the segment files of a new disk; a disk with room for fewer than eight gets smaller ones (16MiB to 4GiB)
  segment_size: 256MiB
  # space kept free on each disk so that deletion always works; not counted as capacity (16MiB to 1TiB)
  reserve: 1GiB
  # disk usage above which client writes fail with ENOSPC (10% to 100%)
  high_water: 92%
  # percentage points below store.high_water at which health warns of a filling data disk or node.data; no warning with 0%, or if store.high_water is 100% (0% to 50%)
  warn_margin: 5%
  # time that unreferenced blobs are kept for in-flight reads (0s to 24h)
  free_delay: 1m
  # refuse a new disk on a file system that does not free the space of holes, such as Btrfs
  require_holes: true
# re-replication, draining and rebalancing
repair:
  # time a node or disk may be unavailable before its data is re-replicated, and a node's votes move (1s to 720h)
  after: 10m
  # inbound limit per node, in bytes per second; throttled further when clients compete for resources, unless one more failure would lose data; 0: 200MiB for each SSD of the node, up to 1500MiB, and 25MiB for each other disk, but at least 100MiB, of which one disk takes up to 200MiB (0, or 1MiB to 100GiB)
  rate: 0B
  # replica sets moved concurrently per volume; the volume leader's value applies; 0: as many as the disks admit (0, or 1 to 64)
  parallel: 0
  # disk usage limit for repair and other background work; at least store.high_water (10% to 100%)
  high_water: 96%
# small-file packing
pack:
  # time a 4 MiB window of a file must be unchanged before its small writes move from the metadata to a blob (1s to 24h)
  after: 1m
  # interval between scans for data to pack, compact and merge (100ms to 1h)
  every: 10s
  # write limit per volume, in bytes per second, before replication (1MiB to 100GiB)
  rate: 40MiB
  # small writes that a volume keeps in its metadata until they are packed; further ones go to the data disks (1MiB to 100GiB)
  max_inline: 1GiB
# erasure coding and class conversion
ec:
  # time before a replicated blob in an erasure-coded class is encoded; writes of 1 MiB or more are encoded at once (1s to 720h)
  after: 1h
  # interval between scans for data to encode or convert (100ms to 1h)
  every: 10s
  # conversion limit per volume, in bytes per second, before replication and parity; 0: 100MiB, and other front-ends help at that rate when encoding falls behind (0, or 1MiB to 100GiB)
  rate: 0B
# backups to directories
backup:
  # directories in which hawser backup may read and write; each must be the same shared file system on every node; empty: only remotes
  directories: []
# migration from other file systems
migrate:
  # directories on this node that hawser migrate may read; empty: only nfs:// sources
  directories: []
# access to buckets
remotes:
  # directories on this node from which a remote may read credentials, an identity token or a proxy's password; empty: none
  directories: []
# background data verification
scrub:
  # period in which every replica on this node is verified once (1h to 8760h)
  every: 14d
  # read limit per disk, in bytes per second (64KiB to 100GiB)
  rate: 32MiB
  # corrupt replicas within scrub.error_window that take a disk out of service; 0: never (0 to 1000000)
  max_errors: 50
  # time window for scrub.max_errors (1m to 8760h)
  error_window: 1d
# memory and disk caches
cache:
  # read cache for file data; if not set, a sixteenth of the usable memory where that is more than the default (16MiB to 4TiB)
  data: 512MiB
  # state machine cache, shared by all volumes on this node; the memtables in it change size only with a restart; if not set, a thirty-second of the usable memory where that is more than the default (16MiB to 1TiB)
  metadata: 256MiB
  # existing directory on a local SSD, for a read cache of buckets and hard disks; empty: disabled
  disk: ""
  # space that cache.disk may use (16MiB to 64TiB)
  disk_size: 10GiB
  # memory limit for the index of cache.disk; a cached range of up to 1 MiB takes 400 bytes (1MiB to 64GiB)
  disk_index: 512MiB
# NFS front-end
nfs:
  # NFS versions to serve, the same on all nodes; 3 includes MOUNT, NLM and NSM; 4 is 4.0, 4.1 and 4.2 (3, 4)
  versions: ["3", "4"]
  # with version 3, answer on port 111, or register with the system's rpcbind if that has the port
  portmapper: true
  # time without renewal after which a client's state may be revoked (10s to 10m)
  lease: 1m
  # maximum concurrent TCP and RDMA connections (1 to 1000000)
  max_connections: 16384
  # maximum in-flight requests per connection (1 to 4096)
  max_requests: 128
  # memory limit for in-flight requests, and again for replies (16MiB to 1TiB)
  max_request_memory: 1GiB
  # with listen.rdma, memory locked for the transfers of each RDMA device in use; each connection locks another 384 KiB (16MiB to 64GiB)
  rdma_memory: 256MiB
  # maximum clients with state (1 to 1000000)
  max_clients: 65536
  # maximum slots (in-flight requests) per session (8 to 1024)
  max_slots: 128
  # look up groups in this node's user database, avoiding the 16-group limit of AUTH_SYS
  group_lookup: false
  # delegations granted to NFSv4.1 and 4.2 clients in relaxed directories (docs/guarantees.md#delegations); write includes read, and every node must run a version that supports it (off, read, write)
  delegations: "off"
  # volumes to which nfs.delegations applies; empty: all
  delegation_volumes: []
  # with write delegations, let the creator of a file keep its times, which saves calls but trusts the client's clock (docs/guarantees.md#delegations)
  delegated_times: false
  # how long the last answer about a host, netgroup or user is used while DNS or the user database fails (5m to 168h)
  keep_lookups: 1d
  # count and time requests for hawser top, hawser clients and log.slow_ops
  activity: true
  # let clients read and set ACLs, the same on all nodes; stored ACLs are enforced either way
  acls: true
  # grant read and directory delegations in sealed trees
  sealed_delegations: true
  # the clients' delegation_watermark (a parameter of the nfsv4 module); each client gets fewer delegations than this (2 to 1000000)
  delegation_watermark: 5000
  # security flavors in order of preference, the same on all nodes: sys trusts the client, krb5 authenticates, krb5i adds integrity, krb5p adds encryption; Kerberos requires nfs.keytab (sys, krb5, krb5i, krb5p)
  sec: [sys]
  # keytab with nfs/NAME for every name that clients mount, including floating addresses; reloaded when it changes
  keytab: ""
  # domain of NAME@DOMAIN owners, resolved in the user database, which must match on all nodes; empty: the domain that rpc.idmapd would choose, and the keytab's realms
  domain: ""
  # Kerberos realms besides the keytab's whose NAME@REALM is the user NAME, except for root; the same on all nodes
  local_realms: []
  # PEM certificate chain for RPC-with-TLS, valid for every name and address that clients mount; reloaded when it changes; empty: no TLS
  tls_cert: ""
  # PEM file with the private key of nfs.tls_cert; reloaded when it changes
  tls_key: ""
  # PEM file with the CAs that sign client certificates, for xprtsec=mtls; reloaded when it changes; empty: client certificates are ignored
  tls_client_ca: ""
# floating IP addresses
addresses:
  # addresses to add to the cluster if missing, as ADDRESS/PREFIX or ADDRESS/PREFIX@GROUP; a group is spread across nodes; remove one with hawser address remove
  floating: []
  # network interface for floating addresses; empty: the one whose subnet contains the address
  interface: ""
  # auto returns an address to its home node (hawser address add --home) once that node is healthy, and spreads the addresses without a home evenly; default is auto in a cluster that was created by release 0.7 or later, and otherwise manual (auto, manual, default)
  failback: default
  # probe other nodes over the clients' network, to notice a dead switch port or an unusable address; if false, the node checks only its carrier
  probe: true
  # program that routes an address to this node where ARP cannot; run after a takeover as PROGRAM ADDRESS NODE, and safe to repeat; empty: none
  hook: ""
  # time after which the hook's process group is killed and the hook is retried (1s to 10m)
  hook_timeout: 30s
  # interval at which a successful hook is repeated, to correct a route that was changed meanwhile (1s to 24h)
  hook_interval: 5m
# failure detection
health:
  # time without heartbeats before a node's floating addresses fail over; a node cut off from the cluster leader for most of this time stops serving clients; less than health.down_after (500ms to 1m)
  takeover_after: 1.5s
  # time without heartbeats before a node is marked down (500ms to 10m)
  down_after: 3s
  # downtime before a node's front-end is fenced and locks taken through its static addresses are released; at least health.down_after (5s to 24h)
  fence_after: 1m
  # time without a completed write under node.data before the node gives up its floating addresses and Raft leaderships; also the time without a completed write, or read, before a data disk counts as down (1s to 10m)
  disk_timeout: 5s
  # program that one node runs when the cluster's health changes, as PROGRAM STATUS, with the problems as JSON on standard input; empty: none
  hook: ""
  # time after which the process group of health.hook is killed and the run counts as failed (1s to 10m)
  hook_timeout: 30s
# volume retention
volumes:
  # time during which hawser volume undelete can restore a volume; the value on the node that deletes it applies (0s to 8760h)
  keep_deleted: 1d
  # time during which hawser rm undo can restore a file or tree, and by default what a rule or migration has deleted; the value on the node that removes it applies (0s to 8760h)
  keep_removed: 1d
# access to the web page
web:
  # file with the page's password, at least 16 characters; required unless listen.web is a loopback address; empty: only root and the server's user are admitted; reloaded when it changes
  token_file: ""
  # PEM certificate chain for HTTPS; required unless listen.web is a loopback address; reloaded when it changes
  tls_cert: ""
  # PEM file with the private key of web.tls_cert; reloaded when it changes
  tls_key: ""
# TLS for the remote admin API
api:
  # PEM certificate chain, required with listen.api; reloaded when it changes
  tls_cert: ""
  # PEM file with the private key of api.tls_cert; reloaded when it changes
  tls_key: ""
# the access log, for exports with the option audit=
audit:
  # directory of the access log, whose parent must exist; empty: audit in node.data
  directory: ""
  # total size of the access log, beyond which its oldest file is deleted; at most a tenth of the disk of node.data is used (16MiB to 64GiB)
  size: 1GiB
# logging to standard error
log:
  # minimum log level (debug, info, warn, error)
  level: info
  # log format (text, json)
  format: text
  # latency from which an NFS request is logged, with where its time went; 0s: never (0s to 1h)
  slow_ops: 1s
