package systest

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestNewestConnectionIsWoken kills a server that has a connection of which it has told no other node, because that
// connection has made no call. The next node must still reset it.
func TestNewestConnectionIsWoken(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 0)
	c.must(1, "address", "add", floating(0)+"/24")
	c.server(floating(0))
	c.waitHealthy(testtier.Guard)
	conn, err := c.lab.Dial(t.Context(), floating(0)+":2049")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.(*net.TCPConn).SetKeepAlive(false); err != nil {
		t.Fatal(err)
	}
	c.kill(c.server(floating(0)))
	_ = conn.SetDeadline(time.Now().Add(testtier.Guard))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the connection ends with %v, want a reset", err)
	}
}

// TestUnwokenClientKeepsLock freezes a server while a client with a lock awaits a reply, and drops the packets that would
// wake that client. A rival that keeps asking must not get the lock.
func TestUnwokenClientKeepsLock(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startInPools(t, 2, nodeConfig, "a", "a", "a")
	c.must(1, "address", "add", floating(0)+"/24", "--pool", "a")
	c.must(1, "volume", "create", "v", "--pool", "a")
	frozen := c.server(floating(0))
	others := []int{frozen%3 + 1, (frozen+1)%3 + 1}
	holder, rival := c.client(1, "256M"), c.client(2, "256M")
	holder.run(testtier.Guard, "mount -t nfs4 "+floating(0)+":/v /mnt/nfs; touch /mnt/nfs/lock")
	rival.run(testtier.Guard, "mount -t nfs4 "+c.lab.HostAddr(others[0])+":/v /mnt/nfs")
	held := holder.start(10*time.Minute, `exec 3>/mnt/nfs/lock; flock 3; : >/tmp/locked
		until test -e /tmp/frozen; do sleep 0.1; done
		mkdir /mnt/nfs/waits
		echo mine | dd conv=fsync status=none >&3`)
	holder.run(testtier.Guard, "until test -e /tmp/locked; do sleep 0.1; done")
	for _, i := range others {
		c.nft(i, "table inet mute { chain out { type filter hook output priority 0; ip saddr "+floating(0)+" ip daddr 10.77.0.101 drop; }; }")
	}
	c.freeze(frozen)
	holder.run(testtier.Guard, ": >/tmp/frozen")
	c.wait(testtier.Guard, "the failover", func() error {
		if node, err := c.serves(floating(0)); err != nil || node == frozen {
			return errors.Join(err, errors.New("the address has not moved"))
		}
		return nil
	})
	time.Sleep(downtime) // the next node repeats its packets for some seconds
	c.kill(frozen)
	for _, i := range others {
		c.nft(i, "delete table inet mute")
	}
	asking := rival.start(10*time.Minute, `until test -e /tmp/end; do
		if flock -n /mnt/nfs/lock test ! -s /mnt/nfs/lock; then echo the lock has a second holder; exit 1; fi; sleep 1; done`)
	_, holderErr := held()
	rival.run(testtier.Guard, ": >/tmp/end")
	_, rivalErr := asking()
	if err := errors.Join(holderErr, rivalErr); err != nil {
		t.Error(err)
	}
}
