package conf

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func write(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "hawser.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestLoad(t *testing.T) {
	file := write(t, `
node:
  name: n1
  roles: [meta, nfs]
  disks: [/d1, /d2]
listen:
  peer: 10.0.0.1:7420
  nfs: ["10.0.0.1:2049", "[fd00::1]:2049"]
cache:
  data: 1.5GiB
nfs:
  lease: 30s
  grace: 30s # of an earlier version
store:
  high_water: 80%
addresses:
  floating: [10.0.0.50/24, "fd00::50/64@fast"]
`)
	t.Setenv("HAWSER_NODE_RACK", "r7")
	t.Setenv("HAWSER_NODE_DISKS", "/e1, /e2@ssd, /e3@x@hdd")
	t.Setenv("HAWSER_NFS_MAX_SLOTS", "64")
	c, err := Load(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		what      string
		got, want any
	}{
		{"name", c.Node.Name, "n1"},
		{"rack from the environment", c.Node.Rack, "r7"},
		{"disks from the environment", strings.Join(c.Node.Disks, "|"), "/e1|/e2|/e3@x"},
		{"classes of disks", c.Node.DiskClass("/e1") + "|" + c.Node.DiskClass("/e2/") + "|" + c.Node.DiskClass("/e3@x"), "|ssd|hdd"},
		{"size with a unit", c.Cache.Data, Size(1.5 * (1 << 30))},
		{"duration", c.NFS.Lease, 30 * time.Second},
		{"number from the environment", c.NFS.MaxSlots, 64},
		{"percentage", c.Store.HighWater, Percent(80)},
		{"derived advertise", c.Listen.Advertise, "10.0.0.1:7420"},
		{"derived admin", c.Listen.Admin, "/var/lib/hawser/admin.sock"},
		{"default kept", c.Health.DownAfter, 3 * time.Second},
		{"floating addresses", strings.Join(c.Addresses.Floating, "|"), "10.0.0.50/24|fd00::50/64@fast"},
	} {
		if x.got != x.want {
			t.Errorf("%s: got %v, want %v", x.what, x.got, x.want)
		}
	}
}

func TestLoadRefuses(t *testing.T) {
	for _, x := range []struct{ name, text, want string }{
		{"unknown key", "node:\n  nmae: n1\n", ":2: unknown setting node.nmae: did you mean node.name?"},
		{"unknown section", "nodes:\n  name: n1\n", ":1: unknown setting nodes: did you mean node?"},
		{"set twice", "node:\n  name: a\nlisten:\n  peer: h:1\nnode:\n  name: b\n", ":5: node is set twice: keep one"},
		{"wrong type", "nfs:\n\n  lease: soon\n", ":3: nfs.lease is \"soon\": must be a duration"},
		{"wrong size", "cache:\n  data: lots\n", ":2: cache.data is \"lots\": must be a size"},
		{"size for a directory", "cache:\n  disk: 100GiB\n", ":2: cache.disk is \"100GiB\": must be an absolute"},
		{"wrong number", "nfs:\n  max_slots: 1.5\n", ":2: nfs.max_slots is \"1.5\": must be a whole number"},
		{"out of range", "nfs:\n  lease: 1s\n", ":2: nfs.lease is 1s: must be 10s to 10m"},
		{"not one of", "raft:\n  log: bolt\n", ":2: raft.log is \"bolt\": must be one of wal, boltdb"},
		{"list wanted", "node:\n  roles: {meta: 1}\n", ":2: node.roles is a list"},
		{"list not wanted", "node:\n  name: [a]\n", ":2: node.name is a single value"},
		{"section wanted", "node: n1\n", ":1: node is a section"},
		{"no role", "node:\n  roles: []\n", ":2: node.roles is empty"},
		{"bad address", "listen:\n  peer: he re\n", ":2: listen.peer is \"he re\": must be a host name"},
		{"wildcard peer", "listen:\n  peer: 0.0.0.0:7420\n", "listen.advertise is \"0.0.0.0:7420\", which other nodes cannot connect to"},
		{"web page without a token", "listen:\n  web: 0.0.0.0\n", `:2: listen.web is "0.0.0.0:9743", which is not a loopback address`},
		{"web token without TLS", "listen:\n  web: 0.0.0.0\nweb:\n  token_file: /token\n", "set web.token_file, web.tls_cert and web.tls_key"},
		{"remote API without TLS", "listen:\n  api: 0.0.0.0\n", ":2: listen.api requires api.tls_cert"},
		{"web key without a certificate", "web:\n  tls_key: /key\n", ":2: web.tls_key requires web.tls_cert"},
		{"empty port for metrics", "listen:\n  metrics: 'localhost:'\n", ":2: listen.metrics is \"localhost:\": must be a host name"},
		{"no NFS address", "listen:\n  nfs: []\n", ":2: listen.nfs is empty"},
		{"no NFS version", "nfs:\n  versions: []\n", ":2: nfs.versions is empty"},
		{"minor version", "nfs:\n  versions: [3, 4.1]\n", `:2: nfs.versions is "4.1": must be one of 3, 4`},
		{"disk twice", "node:\n  disks: [/a, /a/]\n", ":2: node.disks lists /a/ twice"},
		{"disk twice, of a class", "node:\n  disks: [\"/a@ssd\", /a]\n", ":2: node.disks lists /a twice"},
		{"class of a disk", "node:\n  disks: [\"/a@sdd\"]\n", ":2: node.disks lists /a@sdd: the disk class after @ must be ssd or hdd"},
		{"no prefix", "addresses:\n  floating: [10.0.0.50]\n", `:2: addresses.floating item "10.0.0.50" has no prefix length: add one, as in 10.0.0.50/24`},
		{"no address", "addresses:\n  floating: [fileserver/24]\n", `:2: addresses.floating item "fileserver/24" is not an IP address`},
		{"bad group", "addresses:\n  floating: [\"10.0.0.50/24@a b\"]\n", "a group name must be"},
		{"loopback", "addresses:\n  floating: [127.0.0.5/8]\n", "cannot be a floating address"},
		{"link-local", "addresses:\n  floating: [\"fe80::5/64\"]\n", "is link-local"},
		{"a subnet", "addresses:\n  floating: [10.0.0.0/24]\n", "is a network or broadcast address"},
		{"a broadcast", "addresses:\n  floating: [10.0.1.255/23]\n", "is a network or broadcast address"},
		{"an address twice", "addresses:\n  floating: [10.0.0.5/24, 10.0.0.5/16]\n", ":2: addresses.floating lists 10.0.0.5 twice"},
		{"own address", "listen:\n  nfs: [\"10.0.0.5:2049\"]\naddresses:\n  floating: [10.0.0.5/24]\n", ":4: addresses.floating lists 10.0.0.5, which is this node's static address"},
		{"failback", "addresses:\n  failback: never\n", ":2: addresses.failback is \"never\": must be one of auto, manual, default"},
		{"take-over after down", "health:\n  takeover_after: 3s\n", ":2: health.takeover_after must be less than health.down_after (3s)"},
		{"fence before down", "health:\n  down_after: 1m\n  fence_after: 10s\n", ":3: health.fence_after must be at least"},
		{"wrong percentage", "store:\n  high_water: most\n", ":2: store.high_water is \"most\": must be a whole percentage"},
		{"more than all", "store:\n  high_water: 101%\n", ":2: store.high_water is \"101%\": must be a whole percentage"},
		{"a warning for empty disks", "store: {high_water: 30%, warn_margin: 30%}\n", "store.warn_margin must be less than store.high_water (30%)"},
		{"a command line as the health hook", "health: {hook: mail root}\n", "health.hook must be the absolute path of a program"},
		{"nothing kept for repair", "store:\n  high_water: 97%\n", "repair.high_water must be at least store.high_water (97%)"},
		{"not YAML", "node: [\n", ":1: invalid YAML"},
	} {
		t.Run(x.name, func(t *testing.T) {
			_, err := Load(write(t, x.text))
			if err == nil || !strings.Contains(err.Error(), x.want) {
				t.Fatalf("got %v, want an error with %q", err, x.want)
			}
		})
	}
}

func TestLoadNamesTheEnvironment(t *testing.T) {
	t.Setenv("HAWSER_NFS_LEASE", "1s")
	_, err := Load("")
	if err == nil || !strings.Contains(err.Error(), "environment variable HAWSER_NFS_LEASE: nfs.lease is 1s") {
		t.Fatalf("got %v", err)
	}
}

func TestAllFaultsAtOnce(t *testing.T) {
	_, err := Load(write(t, "nfs:\n  lease: 1s\n  max_slots: 0\nlog:\n  level: loud\n"))
	if n := strings.Count(err.Error(), "\n") + 1; n != 3 {
		t.Fatalf("got %d faults, want 3:\n%v", n, err)
	}
}

func TestCheckFolders(t *testing.T) {
	c := Default()
	c.Node.Data = filepath.Join(t.TempDir(), "made", "for", "you")
	file := write(t, "")
	c.Node.Disks = []string{file}
	err := c.CheckFolders()
	if err == nil || !strings.Contains(err.Error(), "directory "+file+" is not writable") || strings.Contains(err.Error(), c.Node.Data) {
		t.Fatalf("got %v", err)
	}
}

func TestGeneratedFilesAreCurrent(t *testing.T) {
	for file, want := range map[string]string{
		"../docs/configuration.md": Reference(),
		"hawser.example.yaml":      YAML(Default()),
	} {
		got, err := os.ReadFile(file)
		if err != nil || string(got) != want {
			t.Errorf("%s is not current (%v): run go generate ./conf", file, err)
		}
	}
}

func TestDefaultsLoadBack(t *testing.T) {
	t.Setenv("HAWSER_NODE_NAME", "n1")
	c, err := Load("hawser.example.yaml")
	if err != nil {
		t.Fatal(err)
	}
	want, _, err := loadFor(fullMemory, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	if YAML(c) != YAML(want) {
		t.Fatalf("got\n%s\nwant\n%s", YAML(c), YAML(want))
	}
}

func TestEveryRangeCanBeRead(t *testing.T) {
	c := Default()
	for _, f := range fields(&c) {
		if !f.section {
			if err := f.checkRange(); err != nil {
				t.Errorf("default: %v", err)
			}
		}
	}
}

func TestSecurity(t *testing.T) {
	for _, x := range []struct{ yaml, want string }{
		{"sec: [sys]", ""},
		{"sec: [krb5p, sys]\n  keytab: /k", ""},
		{"sec: [krb5]", "set nfs.keytab"},
		{"sec: []", "is empty"},
		{"sec: [sys, sys]", "lists sys twice"},
		{"sec: [ntlm]", "ntlm"},
		{"tls_cert: /c\n  tls_key: /k\n  tls_client_ca: /a", ""},
		{"tls_cert: /c", "requires nfs.tls_key"},
		{"tls_key: /k", "requires nfs.tls_cert"},
		{"tls_client_ca: /a", "requires nfs.tls_cert"},
		{"tls_key: '-----BEGIN PRIVATE KEY----- x'", "nfs.tls_key contains PEM data"},
	} {
		c, err := Load(write(t, "nfs:\n  "+x.yaml+"\n"))
		if x.want == "" && err != nil || x.want != "" && (err == nil || !strings.Contains(err.Error(), x.want)) {
			t.Errorf("%s: %v, want %q", x.yaml, err, x.want)
		}
		if err == nil && c.NFS.UsesKerberos() != strings.Contains(x.yaml, "krb5") {
			t.Errorf("%s: Kerberos is %v", x.yaml, c.NFS.UsesKerberos())
		}
	}
}
