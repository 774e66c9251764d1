package systest

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A slowDisk is a loop device in memory, on which each read and write takes a fixed time.
type slowDisk struct {
	device string
	server *exec.Cmd
}

// newSlowDisk creates a disk of 256 GiB, which is removed when the test ends.
func newSlowDisk(t *testing.T, latency time.Duration) slowDisk {
	t.Helper()
	work, err := buildWork()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	server := exec.Command(work, "slow-disk", file, fmt.Sprint(256<<30), fmt.Sprint(latency.Microseconds()))
	server.Stderr = os.Stderr
	out, err := server.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("the slow disk did not start: %v", err)
	}
	defer runHere(t, "umount", "--lazy", file) // the loop device keeps the file open
	d := slowDisk{device: runHere(t, "losetup", "--find", "--show", "--direct-io=on", file), server: server}
	t.Cleanup(func() { runHere(t, "losetup", "--detach", d.device) })
	d.setQueue(t, "rotational", "0") // the disk does not seek, and both Hawser and Ceph adapt to this flag
	d.setQueue(t, "read_ahead_kb", "128")
	const reads = 10
	began := time.Now()
	runHere(t, "dd", "if="+d.device, "of=/dev/null", "iflag=direct", "bs=4k", fmt.Sprint("count=", reads))
	t.Logf("a read of %s takes %v", d.device, time.Since(began)/reads)
	return d
}

func (d slowDisk) sysfs(name string) string {
	return filepath.Join("/sys/block", filepath.Base(d.device), name)
}

// setQueue changes a setting of the device until the test ends.
func (d slowDisk) setQueue(t *testing.T, name, value string) {
	path := d.sysfs("queue/" + name)
	set := func(value string) {
		if err := os.WriteFile(path, []byte(value), 0); err != nil {
			t.Error(err)
		}
	}
	previous := runHere(t, "cat", path)
	t.Cleanup(func() { set(previous) })
	set(value)
}

// mountNew creates an ext4 file system, which does no initialization in the background, and
// returns where it is mounted until the test ends.
func (d slowDisk) mountNew(t *testing.T) string {
	runHere(t, "mkfs.ext4", "-q", "-N", "8192", "-O", "sparse_super2,^resize_inode", "-J", "size=32", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=0", d.device)
	point := t.TempDir()
	runHere(t, "mount", "-o", "noinit_itable", d.device, point)
	t.Cleanup(func() { runHere(t, "umount", point) })
	return point
}

// diskUsage is what some disks have done since they were created.
type diskUsage struct{ reads, bytesRead, writes, bytesWritten, cpuSeconds float64 }

func usageOfDisks(t *testing.T, disks []slowDisk) (sum diskUsage) {
	const sector = 512
	for _, d := range disks {
		var reads, sectorsRead, writes, sectorsWritten, other float64
		stat := readText(t, d.sysfs("stat"))
		if _, err := fmt.Sscan(stat, &reads, &other, &sectorsRead, &other, &writes, &other, &sectorsWritten); err != nil {
			t.Fatalf("%v in %q", err, stat)
		}
		sum.reads += reads
		sum.bytesRead += sectorsRead * sector
		sum.writes += writes
		sum.bytesWritten += sectorsWritten * sector
		sum.cpuSeconds += cpuSeconds(t, d.server)
	}
	return sum
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// runHere runs a command outside the lab, and returns its output. The command must succeed.
func runHere(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return strings.TrimSpace(string(out))
}
