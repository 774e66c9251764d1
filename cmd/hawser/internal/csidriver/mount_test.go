package csidriver

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

func TestMountOptions(t *testing.T) {
	for _, x := range []struct {
		static, readOnly bool
		given            []string
		flags            uintptr
		options          string
	}{
		{false, false, nil, 0, "hard,nconnect=8,nosharecache,lookupcache=positive,vers=4.2"},
		{false, true, []string{"noatime,nfsvers=4.1", "rw"}, unix.MS_RDONLY | unix.MS_NOATIME, "hard,nconnect=8,nosharecache,lookupcache=positive,vers=4.1"},
		{true, false, []string{"rw", "fsc"}, unix.MS_RDONLY, "hard,nconnect=8,nosharecache,nocto,actimeo=3600,fsc,vers=4.2"},
	} {
		if flags, options := mountOptions(x.static, x.readOnly, x.given, true); flags != x.flags || options != x.options {
			t.Errorf("%+v: got %#x and %s", x, flags, options)
		}
	}
}

func TestMountOptionsOfOldKernel(t *testing.T) {
	const want = "hard,nosharecache,lookupcache=positive,vers=4.2"
	if _, got := mountOptions(false, false, nil, false); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestMountOptionsOfMountCommand gives options that only mount(8) and mount.nfs understand.
func TestMountOptionsOfMountCommand(t *testing.T) {
	for given, want := range map[string]struct {
		flags   uintptr
		options string
	}{
		"nfsvers=4":                {0, "vers=4.2"},
		"vers=4.0":                 {0, "vers=4.0"},
		"v4.1":                     {0, "vers=4.1"},
		"minorversion=1, vers=4":   {0, "vers=4.1"},
		"vers=4.1,nfsvers=3":       {0, "vers=3"},
		"noexec,nosuid,exec,nodev": {unix.MS_NOSUID | unix.MS_NODEV, "vers=4.2"},
		"noatime,atime,users,suid": {unix.MS_NOEXEC | unix.MS_NODEV, "vers=4.2"},
		"noatime,strictatime":      {unix.MS_STRICTATIME, "vers=4.2"},
		"nofail,auto,x-systemd.automount,comment=a,bg,retry=2,soft": {0, "soft,vers=4.2"},
	} {
		flags, options := mountOptions(false, false, []string{given}, true)
		if flags != want.flags || options != "hard,nconnect=8,nosharecache,lookupcache=positive,"+want.options {
			t.Errorf("%s: got %#x and %s", given, flags, options)
		}
	}
}

// TestAnAddressHasOneTransport checks that a claim avoids the addresses that the node has mounted
// with the other transport.
func TestAnAddressHasOneTransport(t *testing.T) {
	mounted := func(server, transport string) string {
		return "22 21 0:44 / /" + server + " rw shared:1 - nfs4 " + server + ":/main rw,vers=4.2,proto=" + transport + ",clientaddr=c,addr=" + server + "\n"
	}
	for _, x := range []struct {
		servers, options, table, want, taken string
	}{
		{"a,b,c", "", "", "a,b,c", ""},
		{"a,b,c", "proto=rdma", "", "b,c,a", ""},
		{"a,b,c", "rdma,proto=tcp", mounted("a", "tcp") + mounted("b", "rdma"), "a,c,b", "b"},
		{"a,b,c", "", mounted("a", "rdma6"), "b,c,a", "a"},
		{"a,b", "rdma", mounted("a", "rdma") + mounted("b", "tcp"), "a,b", "b"},
		{"a,b", "rdma", mounted("a", "rdma"), "a,b", ""},
		{"a", "rdma", mounted("a", "tcp"), "a", "a"},
	} {
		ordered, taken := orderServers(strings.Split(x.servers, ","), usesRDMA([]string{x.options}), mounts.Parse(x.table))
		if strings.Join(ordered, ",") != x.want || strings.Join(taken, ",") != x.taken {
			t.Errorf("%+v: got %v, of which %v are taken", x, ordered, taken)
		}
	}
}

// A pod would write to the node's disk if it got a staging directory without its mount.
func TestPublishNeedsTheMount(t *testing.T) {
	n, err := NewNode("worker", "127.0.0.0/8", slog.New(slog.DiscardHandler))
	must(t, err)
	if !n.address.IsLoopback() {
		t.Errorf("got the address %v", n.address)
	}
	target := filepath.Join(t.TempDir(), "target")
	_, err = n.NodePublishVolume(t.Context(), &csi.NodePublishVolumeRequest{
		VolumeId: "claim:/main/claims/a", StagingTargetPath: t.TempDir(), TargetPath: target, VolumeCapability: shared,
	})
	wantCode(t, err, codes.FailedPrecondition)
	if _, err := os.Stat(target); err == nil {
		t.Error("the target was created")
	}
}

func TestNodesAreSpreadOverTheAddresses(t *testing.T) {
	var all []netip.Addr
	for _, a := range []string{"2001:db8::1", "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"} {
		all = append(all, netip.MustParseAddr(a))
	}
	nodes := map[string]int{}
	for i := range byte(200) {
		node := netip.AddrFrom4([4]byte{10, 0, 1, i})
		server := rankServers(node, all)[0]
		if nodes[server]++; server != "10.0.0.4" && server != rankServers(node, all[:4])[0] {
			t.Errorf("a new address moved %v between two old ones", node)
		}
	}
	for server, n := range nodes {
		if len(nodes) != 4 || n < 30 {
			t.Errorf("%s has %d nodes: %v", server, n, nodes)
		}
	}
}
