package conf

import (
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// Config holds all settings of one node. Cluster-wide state, such as volumes and classes, is
// replicated through Raft instead.
type Config struct {
	Node    Node    `conf:"node" desc:"node identity and directories"`
	Listen  Listen  `conf:"listen" desc:"network addresses; a subnet stands for this machine's address in it"`
	Raft    Raft    `conf:"raft" desc:"Raft consensus"`
	Store   Store   `conf:"store" desc:"data disks"`
	Repair  Repair  `conf:"repair" desc:"re-replication, draining and rebalancing"`
	Pack    Pack    `conf:"pack" desc:"small-file packing"`
	EC      EC      `conf:"ec" desc:"erasure coding and class conversion"`
	Backup  Backup  `conf:"backup" desc:"backups to directories"`
	Migrate Migrate `conf:"migrate" desc:"migration from other file systems"`
	Remotes Remotes `conf:"remotes" desc:"access to buckets"`
	Scrub   Scrub   `conf:"scrub" desc:"background data verification"`
	Cache   Cache   `conf:"cache" desc:"memory and disk caches"`
	NFS     NFS     `conf:"nfs" desc:"NFS front-end"`
	// Addresses comes before Health, whose takeover_after decides when they fail over.
	Addresses Addresses `conf:"addresses" desc:"floating IP addresses"`
	Health    Health    `conf:"health" desc:"failure detection"`
	Volumes   Volumes   `conf:"volumes" desc:"volume retention"`
	Web       Web       `conf:"web" desc:"access to the web page"`
	API       API       `conf:"api" desc:"TLS for the remote admin API"`
	Audit     Audit     `conf:"audit" desc:"the access log, for exports with the option audit="`
	Log       Log       `conf:"log" desc:"logging to standard error"`

	// Warnings describes values that Load accepted but that may not mean what was intended.
	Warnings []string `conf:"-"`
}

// Node holds the node's name, roles and directories.
type Node struct {
	Name  string   `conf:"name" desc:"permanent name, unique in the cluster; empty: the host name"`
	Rack  string   `conf:"rack" desc:"failure domain; replicas are spread across racks first"`
	Pool  string   `conf:"pool" desc:"pool whose volumes this node replicates and serves; empty: the pool named default"`
	Roles []string `conf:"roles" desc:"meta may vote in Raft groups, data stores file data, nfs serves clients" oneof:"meta,data,nfs"`
	Data  string   `conf:"data" kind:"path" desc:"directory for Raft logs, state machines and the admin socket"`
	Disks []string `conf:"disks" reload:"true" kind:"path" desc:"directories for file data, one per disk, or patterns such as /disks/*/hawser; DIR@ssd or DIR@hdd overrides the disk class reported by the kernel; empty: disk in node.data"`
	// Classes maps the items of Disks and Patterns to their @ssd or @hdd suffixes, which Load removes.
	Classes map[string]string `conf:"-"`
	// Patterns has the items of node.disks with a wildcard, which are not in Disks. A server matches them with its mounts.
	Patterns []string `conf:"-"`
}

// Listen holds the node's network addresses. In an open cluster, any host that reaches the peer
// address can join, and by default any host that reaches an NFS address can access every file.
type Listen struct {
	Peer      string   `conf:"peer" kind:"address" desc:"address for traffic between nodes; default port 7420"`
	Advertise string   `conf:"advertise" kind:"address" desc:"address that other nodes connect to; the port defaults to that of listen.peer; empty: listen.peer"`
	NFS       []string `conf:"nfs" kind:"address" desc:"addresses that NFS clients mount; default port 2049"`
	RDMA      []string `conf:"rdma" kind:"address" desc:"addresses that clients mount with proto=rdma; default port 20049; needs the package hawser-rdma; empty: disabled"`
	Metrics   string   `conf:"metrics" kind:"address" desc:"address of the unauthenticated Prometheus endpoint /metrics and of the health check /healthz; default port 9742; empty or off: disabled"`
	Web       string   `conf:"web" kind:"address" desc:"address of the read-only web page; default port 9743; empty or off: disabled"`
	API       string   `conf:"api" kind:"address" desc:"address of the remote admin API, which needs TLS and a token; default port 9744; empty or off: disabled"`
	Admin     string   `conf:"admin" kind:"path" desc:"Unix socket of the admin API; empty: admin.sock in node.data"`
}

// Raft configures the node's Raft groups.
type Raft struct {
	Log               string        `conf:"log" desc:"format of the Raft log: wal syncs once per append, boltdb twice" oneof:"wal,boltdb"`
	HeartbeatTimeout  time.Duration `conf:"heartbeat_timeout" desc:"time without contact from the leader before an election" min:"100ms" max:"1m"`
	SnapshotThreshold uint64        `conf:"snapshot_threshold" desc:"log entries between snapshots, which flush the state and truncate the log" min:"64" max:"100000000"`
	TrailingLogs      uint64        `conf:"trailing_logs" desc:"log entries retained after a snapshot, so that a lagging node can catch up without a full state transfer" min:"16" max:"100000000"`
	LogLimit          Size          `conf:"log_limit" desc:"total size of the Raft logs of this node, beyond which fewer entries are retained; at most a tenth of the disk of node.data is used, and less when it is nearly full" min:"16MiB" max:"1TiB"`
	Reserve           Size          `conf:"reserve" desc:"space held in a file in node.data, so that a full node can start and delete; at most an eighth of the disk; 0: none, and no reports of low space" min:"0" max:"64GiB"`
	ReadLeases        bool          `conf:"read_leases" desc:"serve linearizable reads from the local replica under a lease, which assumes that clock rates differ by less than 20%; if false on every node, each read asks a quorum"`
	CompareEvery      time.Duration `conf:"compare_every" desc:"interval between comparisons of each group's replicas; every node reads all its metadata" min:"1s" max:"8760h"`
}

// Cache sizes the caches.
type Cache struct {
	Data     Size `conf:"data" reload:"true" desc:"read cache for file data; if not set, a sixteenth of the usable memory where that is more than the default" min:"16MiB" max:"4TiB"`
	Metadata Size `conf:"metadata" reload:"true" desc:"state machine cache, shared by all volumes on this node; the memtables in it change size only with a restart; if not set, a thirty-second of the usable memory where that is more than the default" min:"16MiB" max:"1TiB"`

	Disk      string `conf:"disk" kind:"path" desc:"existing directory on a local SSD, for a read cache of buckets and hard disks; empty: disabled"`
	DiskSize  Size   `conf:"disk_size" reload:"true" desc:"space that cache.disk may use" min:"16MiB" max:"64TiB"`
	DiskIndex Size   `conf:"disk_index" reload:"true" desc:"memory limit for the index of cache.disk; a cached range of up to 1 MiB takes 400 bytes" min:"1MiB" max:"64GiB"`
}

// NFS configures the NFS front-end.
type NFS struct {
	Versions   []string `conf:"versions" desc:"NFS versions to serve, the same on all nodes; 3 includes MOUNT, NLM and NSM; 4 is 4.0, 4.1 and 4.2" oneof:"3,4"`
	Portmapper bool     `conf:"portmapper" desc:"with version 3, answer on port 111, or register with the system's rpcbind if that has the port"`

	Lease          time.Duration `conf:"lease" desc:"time without renewal after which a client's state may be revoked" min:"10s" max:"10m"`
	MaxConnections int           `conf:"max_connections" desc:"maximum concurrent TCP and RDMA connections" min:"1" max:"1000000"`
	MaxRequests    int           `conf:"max_requests" desc:"maximum in-flight requests per connection" min:"1" max:"4096"`
	MaxRequestMem  Size          `conf:"max_request_memory" desc:"memory limit for in-flight requests, and again for replies" min:"16MiB" max:"1TiB"`
	RDMAMemory     Size          `conf:"rdma_memory" desc:"with listen.rdma, memory locked for the transfers of each RDMA device in use; each connection locks another 384 KiB" min:"16MiB" max:"64GiB"`
	MaxClients     int           `conf:"max_clients" desc:"maximum clients with state" min:"1" max:"1000000"`
	MaxSlots       int           `conf:"max_slots" desc:"maximum slots (in-flight requests) per session" min:"8" max:"1024"`
	GroupLookup    bool          `conf:"group_lookup" desc:"look up groups in this node's user database, avoiding the 16-group limit of AUTH_SYS"`
	Delegations    string        `conf:"delegations" desc:"delegations granted to NFSv4.1 and 4.2 clients in relaxed directories (docs/guarantees.md#delegations); write includes read, and every node must run a version that supports it" oneof:"off,read,write"`
	DelegationVols []string      `conf:"delegation_volumes" desc:"volumes to which nfs.delegations applies; empty: all"`
	DelegatedTimes bool          `conf:"delegated_times" desc:"with write delegations, let the creator of a file keep its times, which saves calls but trusts the client's clock (docs/guarantees.md#delegations)"`

	KeepLookups time.Duration `conf:"keep_lookups" desc:"how long the last answer about a host, netgroup or user is used while DNS or the user database fails" min:"5m" max:"168h"`

	Activity bool `conf:"activity" desc:"count and time requests for hawser top, hawser clients and log.slow_ops"`

	ACLs bool `conf:"acls" desc:"let clients read and set ACLs, the same on all nodes; stored ACLs are enforced either way"`

	SealedDelegations   bool `conf:"sealed_delegations" desc:"grant read and directory delegations in sealed trees"`
	DelegationWatermark int  `conf:"delegation_watermark" desc:"the clients' delegation_watermark (a parameter of the nfsv4 module); each client gets fewer delegations than this" min:"2" max:"1000000"`

	Sec    []string `conf:"sec" desc:"security flavors in order of preference, the same on all nodes: sys trusts the client, krb5 authenticates, krb5i adds integrity, krb5p adds encryption; Kerberos requires nfs.keytab" oneof:"sys,krb5,krb5i,krb5p"`
	Keytab string   `conf:"keytab" kind:"path" desc:"keytab with nfs/NAME for every name that clients mount, including floating addresses; reloaded when it changes"`
	Domain string   `conf:"domain" desc:"domain of NAME@DOMAIN owners, resolved in the user database, which must match on all nodes; empty: the domain that rpc.idmapd would choose, and the keytab's realms"`

	LocalRealms []string `conf:"local_realms" desc:"Kerberos realms besides the keytab's whose NAME@REALM is the user NAME, except for root; the same on all nodes"`

	TLSCert     string `conf:"tls_cert" kind:"path" desc:"PEM certificate chain for RPC-with-TLS, valid for every name and address that clients mount; reloaded when it changes; empty: no TLS"`
	TLSKey      string `conf:"tls_key" kind:"path" desc:"PEM file with the private key of nfs.tls_cert; reloaded when it changes"`
	TLSClientCA string `conf:"tls_client_ca" kind:"path" desc:"PEM file with the CAs that sign client certificates, for xprtsec=mtls; reloaded when it changes; empty: client certificates are ignored"`
}

// Addresses lists the floating addresses to add to the cluster, and sets how this node
// configures them.
type Addresses struct {
	Floating  []string `conf:"floating" desc:"addresses to add to the cluster if missing, as ADDRESS/PREFIX or ADDRESS/PREFIX@GROUP; a group is spread across nodes; remove one with hawser address remove"`
	Interface string   `conf:"interface" desc:"network interface for floating addresses; empty: the one whose subnet contains the address"`
	Failback  string   `conf:"failback" desc:"auto returns an address to its home node (hawser address add --home) once that node is healthy, and spreads the addresses without a home evenly; default is auto in a cluster that was created by release 0.7 or later, and otherwise manual" oneof:"auto,manual,default"`
	Probe     bool     `conf:"probe" desc:"probe other nodes over the clients' network, to notice a dead switch port or an unusable address; if false, the node checks only its carrier"`

	Hook         string        `conf:"hook" kind:"path" desc:"program that routes an address to this node where ARP cannot; run after a takeover as PROGRAM ADDRESS NODE, and safe to repeat; empty: none"`
	HookTimeout  time.Duration `conf:"hook_timeout" desc:"time after which the hook's process group is killed and the hook is retried" min:"1s" max:"10m"`
	HookInterval time.Duration `conf:"hook_interval" desc:"interval at which a successful hook is repeated, to correct a route that was changed meanwhile" min:"1s" max:"24h"`
}

// A FloatingAddress is an item of addresses.floating.
type FloatingAddress struct {
	Prefix netip.Prefix
	Group  string // may be empty
}

// ParseFloating reads ADDRESS/PREFIX or ADDRESS/PREFIX@GROUP.
func ParseFloating(s string) (a FloatingAddress, err error) {
	text, group, named := strings.Cut(s, "@")
	p, err := netip.ParsePrefix(text)
	switch {
	case err != nil:
		if ip, e := netip.ParseAddr(text); e == nil {
			return a, fmt.Errorf("%q has no prefix length: add one, as in %s/%d", s, ip, ip.BitLen()*3/4)
		}
		return a, fmt.Errorf("%q is not an IP address: use a form such as 10.0.0.50/24 or fd00::50/64", s)
	case named && !nodeName.MatchString(group):
		return a, fmt.Errorf("%q: a group name must be 1 to 63 letters, digits, dots, dashes and underscores", s)
	case p.Addr().IsUnspecified(), p.Addr().IsMulticast(), p.Addr().IsLoopback(), p.Addr().Is4In6():
		return a, fmt.Errorf("%q cannot be a floating address: use a unicast address that clients can reach", s)
	case p.Addr().IsLinkLocalUnicast():
		return a, fmt.Errorf("%q is link-local: use a routable address", s)
	}
	if p.Addr().Is4() && p.Bits() < 31 {
		if p.Masked().Addr() == p.Addr() || broadcast(p) == p.Addr() {
			return a, fmt.Errorf("%q is a network or broadcast address: use a host address", s)
		}
	}
	return FloatingAddress{p, group}, nil
}

// broadcast returns the last address of an IPv4 subnet.
func broadcast(p netip.Prefix) netip.Addr {
	ip := p.Addr().As4()
	host := uint32(1)<<(32-p.Bits()) - 1
	for i := range ip {
		ip[i] |= byte(host >> (24 - 8*i))
	}
	return netip.AddrFrom4(ip)
}

// Health configures failure detection. It affects where new data is placed and when a lost
// node's addresses and locks are taken over, but not consistency.
type Health struct {
	TakeoverAfter time.Duration `conf:"takeover_after" desc:"time without heartbeats before a node's floating addresses fail over; a node cut off from the cluster leader for most of this time stops serving clients; less than health.down_after" min:"500ms" max:"1m"`

	DownAfter  time.Duration `conf:"down_after" desc:"time without heartbeats before a node is marked down" min:"500ms" max:"10m"`
	FenceAfter time.Duration `conf:"fence_after" desc:"downtime before a node's front-end is fenced and locks taken through its static addresses are released; at least health.down_after" min:"5s" max:"24h"`

	DiskTimeout time.Duration `conf:"disk_timeout" desc:"time without a completed write under node.data before the node gives up its floating addresses and Raft leaderships; also the time without a completed write, or read, before a data disk counts as down" min:"1s" max:"10m"`

	Hook        string        `conf:"hook" reload:"true" kind:"path" desc:"program that one node runs when the cluster's health changes, as PROGRAM STATUS, with the problems as JSON on standard input; empty: none"`
	HookTimeout time.Duration `conf:"hook_timeout" reload:"true" desc:"time after which the process group of health.hook is killed and the run counts as failed" min:"1s" max:"10m"`
}

// Log configures what the node logs to standard error.
type Log struct {
	Level  string `conf:"level" reload:"true" desc:"minimum log level" oneof:"debug,info,warn,error"`
	Format string `conf:"format" desc:"log format" oneof:"text,json"`

	SlowOps time.Duration `conf:"slow_ops" reload:"true" desc:"latency from which an NFS request is logged, with where its time went; 0s: never" min:"0s" max:"1h"`
}

// Default returns the configuration in which every setting has its default. Load adapts the
// memory settings to the memory that the process may use.
func Default() Config {
	return Config{
		Node:   Node{Roles: []string{"meta", "data", "nfs"}, Data: "/var/lib/hawser"},
		Listen: Listen{Peer: "127.0.0.1:7420", NFS: []string{"127.0.0.1:2049"}},
		Raft: Raft{
			Log: "wal", HeartbeatTimeout: time.Second, ReadLeases: true,
			SnapshotThreshold: 65536, TrailingLogs: 51200, LogLimit: 8 << 30, Reserve: 64 << 20, CompareEvery: time.Hour,
		},
		Store:  Store{SegmentSize: 256 << 20, Reserve: 1 << 30, HighWater: 92, WarnMargin: 5, FreeDelay: time.Minute, RequireHoles: true},
		Repair: defaultRepair(),
		Pack:   defaultPack(),
		EC:     defaultEC(),
		Scrub:  defaultScrub(),
		Cache:  Cache{Data: 512 << 20, Metadata: 256 << 20, DiskSize: 10 << 30, DiskIndex: 512 << 20},
		NFS: NFS{
			Versions: []string{"3", "4"}, Portmapper: true,
			Lease: time.Minute, ACLs: true, Activity: true, KeepLookups: 24 * time.Hour,
			MaxConnections: 16384, MaxRequests: 128, MaxRequestMem: 1 << 30, RDMAMemory: 256 << 20,
			MaxClients: 65536, MaxSlots: 128, Delegations: "off", SealedDelegations: true, DelegationWatermark: 5000,
			Sec: []string{"sys"},
		},
		Addresses: Addresses{Failback: "default", Probe: true, HookTimeout: 30 * time.Second, HookInterval: 5 * time.Minute},
		Health:    Health{TakeoverAfter: 1500 * time.Millisecond, DownAfter: 3 * time.Second, FenceAfter: time.Minute, DiskTimeout: 5 * time.Second, HookTimeout: 30 * time.Second},
		Volumes:   defaultVolumes(),
		Audit:     Audit{Size: 1 << 30},
		Log:       Log{Level: "info", Format: "text", SlowOps: time.Second},
	}
}
