package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/tools/loopback"
)

// A node outside a cluster may have the disks of an earlier membership. It gives its name, which a join needs, and nothing else.
func TestUnjoinedNodeAnswersNoCall(t *testing.T) {
	addr := start(t, config(t, "n1")).conf.Listen.Peer
	stranger, err := peer.Listen(peer.Config{Self: "stranger", Listen: loopback.Any()})
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	if name, err := stranger.Identify(within(t), addr); name != "n1" {
		t.Errorf("got the name %q: %v", name, err)
	}
	for service := range 256 {
		_, err := stranger.CallJSON[struct{}](within(t), peer.Target{Addr: addr, Service: peer.Service(service)}, struct{}{})
		if !errors.Is(err, cluster.EAGAIN) || !strings.Contains(err.Error(), "not a member") {
			t.Errorf("service %d: got %v, want a refusal", service, err)
		}
	}
}
