package csidriver

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

func TestSilentAddressesComeLast(t *testing.T) {
	for answering, want := range map[string]string{"abc": "abc", "bc": "bca", "c": "cab", "": "abc"} {
		servers := []string{"a", "b", "c"}
		preferAnswering(servers, func(server string) bool { return strings.Contains(answering, server) })
		if got := strings.Join(servers, ""); got != want {
			t.Errorf("if %q answer: got the order %s, want %s", answering, got, want)
		}
	}
}

func TestProbe(t *testing.T) {
	f := start(t)
	testtier.Eventually(t, "the node answers", func() bool { return answersNFS(f.config.Listen.NFS[0], testtier.Guard) })
	frozen, err := net.Listen("tcp", loopback.Addr(t)) // the kernel accepts connections, but nothing reads them
	must(t, err)
	defer frozen.Close()
	if answersNFS(frozen.Addr().String(), 50*time.Millisecond) {
		t.Error("a frozen server has answered")
	}
}
