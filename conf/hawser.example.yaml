# this node
node:
  # the node's name, unique in the cluster, kept for ever; empty: the host's name
  name: ""
  # failure domain above the node: copies are spread over racks first
  rack: ""
  # meta (may vote in Raft groups), data (stores blobs), nfs (serves clients) (meta, data, nfs)
  roles: [meta, data, nfs]
  # folder for the node's state: Raft logs, state machines, the admin socket
  data: /var/lib/hawser
  # folders for file data, one on each disk, each FOLDER, FOLDER@ssd or FOLDER@hdd: the class of its disk, for directories that ask for one (hawser class set PATH disk=ssd); without it, what the kernel says of the disk counts; empty: DATA/disk
  disks: []
# where this node listens
listen:
  # HOST:PORT for the other nodes; HOST is what they connect to, unless advertise says otherwise
  peer: "127.0.0.1:7420"
  # HOST:PORT that the other nodes connect to; empty: listen.peer
  advertise: ""
  # HOST:PORT of each address that NFS clients mount
  nfs: ["127.0.0.1:2049"]
  # HOST:PORT that answers http://HOST:PORT/metrics for Prometheus, without a password, such as 10.0.0.1:9742; empty: nothing does (docs/metrics.md)
  metrics: ""
  # Unix socket of the admin API; empty: DATA/admin.sock
  admin: ""
# how the node takes part in agreement
raft:
  # the log store: wal (one sync for each append) or boltdb (two) (wal, boltdb)
  log: wal
  # how long a leader may be silent before an election (100ms to 1m)
  heartbeat_timeout: 1s
  # log entries after which the state is flushed and the log cut (64 to 100000000)
  snapshot_threshold: 65536
  # log entries kept behind a snapshot, so that a node that was away need not be sent a whole state (16 to 100000000)
  trailing_logs: 51200
  # how often the replicas of each group are compared; every node reads all its metadata for that (1s to 8760h)
  compare_every: 1h
# the segment stores, one on each disk
store:
  # size of a segment file (16MiB to 4GiB)
  segment_size: 256MiB
  # space on each disk that hawser leaves free, so that deleting always works; a disk's capacity is what is left (16MiB to 1TiB)
  reserve: 1GiB
  # how full a disk may become, of its capacity, by what clients write: beyond it, writing is answered with ENOSPC, and everything else goes on (10% to 100%)
  high_water: 92%
  # how long blobs that no file uses any more are kept for readers under way (0s to 24h)
  free_delay: 1m
# making copies anew, and moving them
repair:
  # time that a node or disk may be away before its copies are made anew on others (1s to 720h)
  after: 10m
  # bytes a second that this node fetches from others for repair, draining and balancing, at most; while clients work it is less as soon as disks, network or processors are short, unless the next loss would be one of data (1MiB to 100GiB)
  rate: 100MiB
  # replica sets of a volume that are moved at a time; this node's value counts where it leads the volume (1 to 64)
  parallel: 4
  # how full a disk may become, of its capacity, by copies that are made anew or moved, and by other upkeep; not less than store.high_water (10% to 100%)
  high_water: 96%
# putting the bytes of small files together
pack:
  # how long a small file stays as it is before its bytes are moved from the state machine into a blob with others' (1s to 24h)
  after: 1m
  # how often it is looked what there is to be packed, compacted and joined (100ms to 1h)
  every: 10s
  # bytes a second that packing writes at most, in each volume, copies not counted (1MiB to 100GiB)
  rate: 40MiB
# giving cold data another form: erasure codes, and conversions
ec:
  # how long a blob of a class with an erasure code stays copies before it becomes shards; whole blobs of a stream become shards at once (1s to 720h)
  after: 1h
  # how often it is looked what has become cold, and what is to be converted (100ms to 1h)
  every: 10s
  # bytes a second that are given another form at most, in each volume, copies and parity not counted (1MiB to 100GiB)
  rate: 100MiB
# verifying what is on the disks
scrub:
  # time in which every copy on the node's disks is read and verified once (1h to 8760h)
  every: 336h
  # bytes a second that a scrub reads from each disk, at most (64KiB to 100GiB)
  rate: 32MiB
  # damaged copies found within error_window with which a disk is taken out of service; 0: it never is (0 to 1000000)
  max_errors: 50
  # window of time for max_errors (1m to 8760h)
  error_window: 24h
# memory that the node spends on caches
cache:
  # file data read from the stores (16MiB to 4TiB)
  data: 512MiB
  # state machines: shared by all volumes on this node (16MiB to 1TiB)
  metadata: 256MiB
  # data written in relaxed directories and not yet committed (16MiB to 64GiB)
  dirty: 256MiB
# the NFS front-end
nfs:
  # how long a client may be silent before its state can be taken away (10s to 10m)
  lease: 1m
  # TCP connections at a time (1 to 1000000)
  max_connections: 16384
  # requests under way on one connection (1 to 4096)
  max_requests: 128
  # memory for all requests under way (16MiB to 1TiB)
  max_request_memory: 1GiB
  # clients that hold state at a time (1 to 1000000)
  max_clients: 65536
  # slots of a session: requests that a client may have under way (8 to 1024)
  max_slots: 128
  # ask this node's user database for a user's groups, for users with more than the 16 that AUTH_SYS carries
  group_lookup: false
  # read: clients of NFSv4.1 and 4.2 that open a file of a relaxed directory to read it may cache it without asking again, until it is changed; write: the same, and those that open one to write it may keep on, until others open it (docs/nfs.md); off: they ask at each open. Not to be set to write before all nodes run a version that knows it (off, read, write)
  delegations: "off"
  # names of the volumes that delegations are for; empty: all
  delegation_volumes: []
  # how clients may say who asks, the preferred one first: sys (the client is believed), krb5 (Kerberos), krb5i (whose requests and replies nobody can change on the way), krb5p (nor read); all but sys need keytab. The same on all nodes (docs/operations.md, Kerberos) (sys, krb5, krb5i, krb5p)
  sec: [sys]
  # file with the keys of nfs/NAME for each NAME that clients mount, floating addresses' included; it is read anew when it changes
  keytab: ""
  # the domain of owners that clients give by name (NAME@DOMAIN), which this node's user database has; all nodes must know the same. Empty: the keytab's realm, with Kerberos; else numbers only, as Linux sends them
  domain: ""
# floating addresses, which clients mount and which move between the nodes
addresses:
  # addresses that this node adds to the cluster if they are not there: each ADDRESS/PREFIX, or ADDRESS/PREFIX@GROUP to spread it with others of a group; hawser address remove removes one
  floating: []
  # network interface that floating addresses are put on; empty: the one whose subnet contains the address
  interface: ""
  # whether an address returns by itself to its home node (hawser address add --home) when that is healthy: auto, or manual (auto, manual)
  failback: manual
# how the nodes watch each other
health:
  # silence after which a node's floating addresses are taken over by others; a node that can't reach the cluster's leader for most of that time answers no client (500ms to 1m)
  takeover_after: 1.5s
  # silence after which a node counts as down (500ms to 10m)
  down_after: 3s
  # time that a node is down after which its front-end is fenced and the locks of clients of its own addresses are released (5s to 24h)
  fence_after: 1m
  # time without any completed write under node.data after which the disk counts as hanging, and the node gives up its floating addresses and Raft leaderships (1s to 10m)
  disk_timeout: 5s
# what becomes of volumes that are deleted
volumes:
  # how long a deleted volume can be brought back, by hawser volume undelete, before its data is removed; the node counts on which it is deleted (0s to 8760h)
  keep_deleted: 24h
# what the node writes to standard error
log:
  # least level that is written (debug, info, warn, error)
  level: info
  # text or json (text, json)
  format: text
