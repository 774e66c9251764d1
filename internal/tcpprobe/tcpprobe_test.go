package tcpprobe

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestAnswers(t *testing.T) {
	runtime.LockOSThread() // the thread and its network namespace end with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); errors.Is(err, os.ErrPermission) {
		testtier.Missing(t, "root")
	} else if err != nil {
		t.Fatal(err)
	}
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	// The loopback interface discards packets for addresses that it does not have.
	nowhere, _ := netlink.ParseIPNet("192.0.2.0/24")
	own, _ := netlink.ParseAddr("198.51.100.1/32")
	if err := errors.Join(netlink.LinkSetUp(lo), netlink.AddrAdd(lo, own), netlink.RouteAdd(&netlink.Route{LinkIndex: lo.Attrs().Index, Dst: nowhere})); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		local, host     string
		answers, failed bool
	}{
		{"127.0.0.2:2049", "127.0.0.1", true, false},
		{"[::1]:2049", "::1", true, false},
		{"198.51.100.1:2049", "192.0.2.1", false, false},
		{"192.0.2.2:2049", "127.0.0.1", false, true},
	} {
		got, err := Answers(t.Context(), netip.MustParseAddrPort(c.local), netip.MustParseAddr(c.host))
		if got != c.answers || (err != nil) != c.failed {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}

	// A listener answers too. A probe that meets only another probe has no answer.
	ln, err := net.Listen("tcp", "127.0.0.1:2049")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	local, remote := netip.MustParseAddrPort("127.0.0.2:2049"), netip.MustParseAddrPort("127.0.0.1:2049")
	if got, err := AnswersAt(t.Context(), local, remote); !got || err != nil {
		t.Errorf("a listener: got %v, %v", got, err)
	}
	if isAnswer(syn(remote, local), local, remote) {
		t.Error("the host's own probe counts as an answer")
	}
}
