package doctor

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/conf"
)

// expect compares the findings other than OK with "SEVERITY SUBSTRING".
func expect(t *testing.T, got findings, want ...string) {
	t.Helper()
	got = slices.DeleteFunc(got, func(f Finding) bool { return f.Severity == OK })
	if !slices.EqualFunc(got, want, func(f Finding, want string) bool {
		text, ok := strings.CutPrefix(want, string(f.Severity)+" ")
		return ok && f.Remedy != "" && strings.Contains(f.Message+f.Remedy, text)
	}) {
		t.Errorf("got %+v, want %q", got, want)
	}
}

func TestHungStepIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan int)
		defer close(hung)
		if _, err := bounded(t.Context(), func() (int, error) { return <-hung, nil }); !errors.Is(err, errTimeout) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestProbeLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	if d, err := probeDisk(filepath.Join(dir, "not", "yet")); err != nil || !d.missing || d.size == 0 {
		t.Errorf("got %+v, %v", d, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
	if _, err := probeDisk("/dev/null/x"); !errors.Is(err, unix.ENOTDIR) {
		t.Errorf("below a file: %v", err)
	}
}

func TestDisks(t *testing.T) {
	for want, damage := range map[string]func(data, store *directory){
		"error in memory":        func(d, _ *directory) { d.magic = unix.TMPFS_MAGIC },
		"warning every commit":   func(d, s *directory) { d.sync, s.sync = 20*time.Millisecond, 20*time.Millisecond },
		"warning enlarge":        func(d, _ *directory) { d.free = 1 << 30 },
		"error store.reserve":    func(_, s *directory) { s.free = 1 << 20 },
		"warning 92% full":       func(_, s *directory) { s.free = 5 << 30 },
		"warning mount its disk": func(_, s *directory) { s.onRoot = true },
		"warning fail together":  func(_, s *directory) { s.device = 0 },
		"error not make room":    func(_, s *directory) { s.keepsSpace = true },
		"error dmesg":            func(_, s *directory) { s.err = errTimeout },
	} {
		good := diskFacts{size: 100 << 30, free: 50 << 30}
		dirs := []directory{{setting: dataDir, path: "/a", diskFacts: good}, {setting: storeDir, path: "/b", diskFacts: good}, {setting: storeDir, path: "/c", diskFacts: good}}
		dirs[2].device = 1
		damage(&dirs[0], &dirs[2])
		expect(t, reviewDisks(conf.Default(), dirs), want)
	}
}

func TestLimits(t *testing.T) {
	c := conf.Default()
	expect(t, slices.Concat(reviewMemory(c, 4<<30), reviewOpenFiles(c, 1<<20, Warning, "")))
	expect(t, slices.Concat(reviewMemory(c, 1<<30), reviewOpenFiles(c, 4096, Warning, "")), "warning cache.data", "warning LimitNOFILE")
}

func TestPorts(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c := conf.Default()
	c.Listen = conf.Listen{Peer: "127.0.0.1:0", NFS: []string{ln.Addr().String()}, Advertise: "10.0.0.1:7420"}
	expect(t, checkFreePorts(t.Context(), c), "error nfs-server")

	_, own, _ := net.ParseCIDR("10.0.0.1/24")
	c.Addresses.Floating = []string{"10.0.0.50/24", "10.0.1.50/24"}
	expect(t, reviewAddresses(c, []subnet{{IPNet: own}}), "error 10.0.1.50")
}

func TestOnlyMembersAreProbed(t *testing.T) {
	got := nfsAddrs(member.Status{
		Nodes: []member.NodeStatus{
			{ID: "a", Roles: "meta,nfs", PeerAddr: "10.0.0.1:7420", NFSAddr: "0.0.0.0:2050"},
			{ID: "b", Roles: "nfs", NFSAddr: "10.0.0.2:2049", State: "removed"},
			{ID: "c", Roles: "data", NFSAddr: "10.0.0.3:2049"},
			{ID: "d", Roles: "nfs", NFSAddr: "127.0.0.1:2049"},
		},
		Identities: []member.IdentityStatus{{Address: "10.0.0.50/24", Node: "a", State: "serving"}, {Address: "10.0.0.51/24", State: "unserved"}},
	}, true)
	if want := []string{"10.0.0.1:2050", "10.0.0.50:2050"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestHosts(t *testing.T) {
	expect(t, reviewClocks([]monitor.Host{
		{Node: "slow-link", ClockOffset: 1500 * time.Millisecond, RoundTrip: 2 * time.Second},
		{Node: "behind", ClockOffset: -2 * time.Second},
		{Node: "ahead", ClockOffset: time.Hour},
	}), "warning behind", "error ahead")

	c := conf.Default()
	a := monitor.Host{Node: "a", HostFacts: Facts(c, "1")}
	c.NFS.Versions = []string{"4", "3"}
	expect(t, compareHosts([]monitor.Host{a, {Node: "b", HostFacts: Facts(c, "1")}}))
	c.NFS.ACLs = false
	b := monitor.Host{Node: "b", HostFacts: Facts(c, "2")}
	a.MTU, b.MTU = 9000, 1500
	expect(t, compareHosts([]monitor.Host{a, b}), "warning 1 on a; 2 on b", "warning nfs.acls", "warning 1500 on b")
}

func TestExports(t *testing.T) {
	for rule, want := range map[string][]string{
		"10.0.0.0/24(rw,pnfs)":     nil,
		"*(sec=krb5p,rw)":          nil,
		"*(rw,xprtsec=mtls)":       nil,
		"*(rw)":                    {"error any host write"},
		"*(sec=none,rw)":           {"error any host write"},
		"0.0.0.0/0(ro)":            {"warning any host read"},
		"10.0.0.7(rw,insecure)":    {"warning any user id"},
		"10.0.0.7(no_root_squash)": {"note trusts root"},
	} {
		expect(t, reviewExports([]api.Export{{Path: "/main", Clients: []string{rule}}}, true), want...)
	}
}

func TestSecrets(t *testing.T) {
	c := conf.Default()
	c.Node.Data = t.TempDir()
	c.NFS.Keytab = filepath.Join(c.Node.Data, "keytab")
	expect(t, checkSecrets(t.Context(), c, ""), "error no such file")
	for mode, want := range map[os.FileMode][]string{0o600: nil, 0o644: {"warning chmod"}} {
		if err := errors.Join(os.WriteFile(c.NFS.Keytab, nil, mode), os.Chmod(c.NFS.Keytab, mode)); err != nil {
			t.Fatal(err)
		}
		expect(t, checkSecrets(t.Context(), c, ""), want...)
	}
}

func TestSpread(t *testing.T) {
	s := member.Status{Nodes: []member.NodeStatus{{ID: "a", State: "up", FrontEnd: true}, {ID: "b", State: "up", FrontEnd: true}}}
	expect(t, reviewSpread(s, ""), "note address add")
	s.Identities = []member.IdentityStatus{{Node: "b"}, {Address: "10.0.0.50/24", Node: "a"}, {Address: "10.0.0.51/24", Node: "a"}}
	expect(t, reviewSpread(s, ""), "warning address rebalance")
	s.Identities[2].Node = "b"
	expect(t, reviewSpread(s, ""))
}

// TestRenamedNode checks that a name other than the one in node.data is an error.
func TestRenamedNode(t *testing.T) {
	c := conf.Default()
	c.Node.Name, c.Node.Data = "n1.example.com", t.TempDir()
	expect(t, checkIdentity(t.Context(), c))
	if err := os.WriteFile(filepath.Join(c.Node.Data, "node.json"), []byte(`{"format": 1, "node": "n1"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := checkIdentity(t.Context(), c); len(got) != 1 || got[0].Severity != Error || !strings.Contains(got[0].Message, "cannot be renamed") {
		t.Errorf("got %+v, want an error about the name", got)
	}
	c.Node.Name = "n1"
	expect(t, checkIdentity(t.Context(), c))
}

// TestFstab checks the advice on a data disk that is not mounted, or whose failure would stop the boot.
func TestFstab(t *testing.T) {
	at := func(setting, actual, planned, option string) directory {
		entry := mounts.Mount{Point: planned, Options: map[string]string{option: ""}}
		return directory{setting: setting, place: mounts.Place{Actual: mounts.Mount{Point: actual}, Planned: entry}}
	}
	data := at(dataDir, "/var", "/var", "defaults")
	expect(t, reviewFstab([]directory{data, at(storeDir, "/var", "/var", "defaults"), at(storeDir, "/", "/", "defaults"), at(storeDir, "/d", "/d", "nofail")}))
	expect(t, reviewFstab([]directory{data, at(storeDir, "/d", "/d", "defaults")}), "warning nofail to /d")
	expect(t, reviewFstab([]directory{data, at(storeDir, "/", "/d", "nofail")}), "warning /d, which is not mounted")
	expect(t, reviewFstab([]directory{at(dataDir, "/", "/d", "nofail")}), "error /d, which is not mounted")
}
