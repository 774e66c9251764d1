package systest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A dataDisk is an ext4 file system in a sparse file, mounted at a directory of a node.
type dataDisk struct {
	t   *testing.T
	dir string
}

// mountDataDisk makes a file system of a size such as 512M, with further options for mkfs.ext4.
func mountDataDisk(t *testing.T, dir, size string, options ...string) dataDisk {
	d, image := dataDisk{t, dir}, dir+".img"
	d.run("mkdir", dir)
	d.run(append([]string{"mkfs.ext4", "-q", "-b", "4096", "-m", "0", image, size}, options...)...)
	d.run("mount", "-o", "loop", image, dir)
	t.Cleanup(func() { d.run("umount", "--lazy", dir) })
	return d
}

func (d dataDisk) run(command ...string) {
	d.t.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		d.t.Fatalf("%q: %v: %s", command, err, out)
	}
}

// fill takes all free space, including what is freed later, until repair is called.
func (d dataDisk) fill() (repair func()) {
	f, err := os.Create(filepath.Join(d.dir, "filler"))
	if err != nil {
		d.t.Fatal(err)
	}
	stop := make(chan struct{})
	go func() {
		for {
			_ = syscall.Fallocate(int(f.Fd()), 0, 0, 1<<30) // allocates until ENOSPC
			select {
			case <-stop:
				return
			case <-time.After(200 * time.Millisecond):
			}
		}
	}()
	return func() {
		stop <- struct{}{}
		if err := errors.Join(f.Close(), os.Remove(f.Name())); err != nil {
			d.t.Error(err)
		}
	}
}

// freeze blocks every write until repair is called.
func (d dataDisk) freeze() (repair func()) {
	d.run("fsfreeze", "--freeze", d.dir)
	return func() { d.run("fsfreeze", "--unfreeze", d.dir) }
}

// TestSickNode breaks node.data on the node that serves a client's floating address.
func TestSickNode(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	var disks []dataDisk
	// As by default, the blob store shares the disk of node.data.
	config := strings.Replace(nodeConfig, "%[2]s/disk", "%[2]s/data/disk", 1)
	c := startFirewalledCluster(t, 3, 2, config, func(dir string) { disks = append(disks, mountDataDisk(t, filepath.Join(dir, "data"), "512M")) })
	address := floating(0)
	c.must(1, "address", "add", address+"/24")
	writer, reader := c.firewalledClient(1, "256M"), c.firewalledClient(2, "256M")
	writer.run(time.Minute, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/ /mnt/nfs", address))
	for round, x := range testtier.Slice(t, 1, []struct {
		cause           string
		fault           func(dataDisk) func()
		leader, sigterm bool
		bytes           int // a full store refuses blobs until its node has stepped aside
	}{
		{"hangs", dataDisk.freeze, true, false, 1 << 20},
		{"no space left on device", dataDisk.fill, true, false, 8 << 10},
		{"no space left on device", dataDisk.fill, false, true, 8 << 10},
	}) {
		sick := c.leader(1)
		if !x.leader {
			sick = sick%3 + 1
		}
		other := sick%3 + 1
		c.wait(time.Minute, "the address to move", func() error {
			_, err := c.admin(sick, "address", "move", address, fmt.Sprint("n", sick))
			return err
		})
		source, _ := c.content(fmt.Sprint("round", round), x.bytes)
		write := func(name string) string {
			return fmt.Sprintf("dd if=/mnt/host%s of=/mnt/nfs/main/%s%d bs=1M conv=fsync", source, name, round)
		}
		writer.run(time.Minute, write("before"))
		func() {
			defer x.fault(disks[sick-1])()
			began := time.Now()
			during := writer.start(time.Minute, write("during"))
			c.wait(time.Minute, "the sick node to step aside", func() error { return c.checkHandedOff(sick, address, x.cause) })
			t.Logf("%s: node %d stepped aside after %v", x.cause, sick, time.Since(began))
			if _, err := during(); err != nil {
				t.Fatal(err)
			}
			writer.run(time.Minute, write("after"))
			large, _ := c.content(fmt.Sprint("large", round), 4<<20)
			writer.run(time.Minute, fmt.Sprintf("dd if=/mnt/host%s of=/mnt/nfs/main/large bs=1M conv=fsync", large))
			reader.run(time.Minute, fmt.Sprintf("%s; cmp /mnt/host%s /mnt/nfs/main/large && umount /mnt/nfs", c.mountCommand(other, "vers=4.2"), large))
			reader.run(time.Minute, fmt.Sprintf("%s; for f in before during after; do cmp /mnt/host%s /mnt/nfs/main/${f}%d; done; umount /mnt/nfs",
				c.mountCommand(other, "vers=4.2"), source, round))
			if out, err := c.admin(other, "safe-to-stop", fmt.Sprint("n", other)); err == nil || !strings.Contains(out, "group 0") {
				t.Errorf("safe-to-stop: got %q, want a refusal because of group 0", out)
			}
			if c.alive(); x.sigterm {
				c.stop(sick)
			}
		}()
		if x.sigterm {
			c.start(sick)
		}
		c.waitHealthy(2 * time.Minute)
	}
	writer.run(time.Minute, "umount /mnt/nfs")
	c.check()
}

// checkHandedOff returns nil once every node's status and log name the cause, and other
// nodes have the sick node's address and leaderships.
func (c *testCluster) checkHandedOff(sick int, address, cause string) error {
	c.alive()
	name, served := fmt.Sprint("n", sick), false
	for _, n := range c.nodes {
		s, err := c.status(n.i)
		if err != nil {
			return err
		}
		if p := fmt.Sprint(s.Cluster.Problems); !strings.Contains(p, name+" is sick") || !strings.Contains(p, cause) {
			return fmt.Errorf("node %d reports %s", n.i, p)
		}
		if log, err := os.ReadFile(c.path(n.i, "log")); err != nil || !strings.Contains(string(log), cause) {
			return errors.Join(fmt.Errorf("node %d has not logged the cause", n.i), err)
		}
		if n.i == sick {
			continue
		}
		served = served || strings.Contains(fmt.Sprint(s.Serving), address+":")
		for _, g := range s.Cluster.Groups {
			if g.Leader == "" || g.Leader == name {
				return fmt.Errorf("group %d has leader %q", g.ID, g.Leader)
			}
		}
	}
	if !served {
		return errors.New("no healthy node serves the address")
	}
	return nil
}
