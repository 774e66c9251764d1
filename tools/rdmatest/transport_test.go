//go:build rdmacore

package rdmatest

import (
	"errors"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// TestTwoTransports checks what the CSI driver relies on when a machine has claims of both
// transports. Linux gives a TCP mount the RDMA connection of an earlier mount of the same address,
// and no_rdma then refuses it. Another floating address works, even if the same node serves it.
func TestTwoTransports(t *testing.T) {
	addDevice(t)
	n := startNode(t, 1, nodeOptions{rdma: "0.0.0.0"})
	n.must("cluster", "init", "--insecure")
	n.awaitHealth()
	n.must("volume", "create", "plain")
	n.must("export", "add", "/main", clientAddr+"(no_root_squash,rdma,rw)")
	n.must("export", "add", "/plain", clientAddr+"(no_root_squash,no_rdma,rw)")
	n.must("export", "remove", "/")
	for i := 1; i <= 2; i++ {
		n.must("address", "add", floating(i)+"/24", "--force")
		t.Cleanup(func() { n.must("address", "remove", floating(i)) })
		eventually(t, func() error { return exec.Command("sh", "-c", "ip -o addr | grep -F "+floating(i)).Run() })
	}

	const options = "hard,nconnect=8,nosharecache,lookupcache=positive,vers=4.2"
	mount(t, floating(1), "/main", options+",proto=rdma")
	if err := tryMount(t.TempDir(), floating(1), "/plain", options); !errors.Is(err, unix.EACCES) {
		t.Errorf("a TCP mount of the same address got %v, want EACCES", err)
	}
	sh(t, "echo served >%s/file", mount(t, floating(2), "/plain", options))
}
