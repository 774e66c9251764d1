//go:build rdmacore

package rdmatest

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// startKernelServer exports a directory in memory on port 20050. It fills the server's caches
// itself, in place of rpc.mountd. NFSv3 is off, because it would need rpcbind.
func startKernelServer(t *testing.T) {
	const flags = 0x2000 | 0x400 | 0x2 // fsid, no_subtree_check, insecure
	sh(t, `set -x; mkdir /tmp/export; mount -t tmpfs tmpfs /tmp/export; mount -t nfsd nfsd /proc/fs/nfsd; cd /proc/fs/nfsd
		echo -3 +4 >versions; echo 1048576 >max_block_size; echo 10 >nfsv4gracetime; echo rdma 20050 >portlist; echo 8 >threads
		cd /proc/net/rpc
		echo nfsd %[1]s %[2]d client >auth.unix.ip/channel
		echo client /tmp/export %[2]d %[3]d 65534 65534 0 >nfsd.export/channel
		printf '%%s\n' 'client 1 \x00000000 %[2]d /tmp/export' >nfsd.fh/channel`,
		clientAddr, time.Now().Add(time.Hour).Unix(), flags)
	t.Cleanup(func() { sh(t, "echo 0 >/proc/fs/nfsd/threads") })
}

// TestAgainstKernel compares one node with the kernel's server, both over RDMA and on files in
// memory. Times count the instructions of the client, the server and the software adapter together.
func TestAgainstKernel(t *testing.T) {
	addDevice(t)
	n := startNode(t, 1, nodeOptions{})
	n.must("cluster", "init", "--insecure")
	n.awaitHealth()
	startKernelServer(t)
	var files [2]*os.File
	for i, dir := range []string{mount(t, n.addr, "/main", rdma42), mount(t, "10.78.0.12", "/", "vers=4.2,proto=rdma,port=20050")} {
		files[i] = open(t, dir, "file", unix.O_DIRECT|unix.O_SYNC)
	}
	const fileMiB = 16
	data := randomBytes(5, 1<<20)
	offset := func(i int) int64 { return int64(i%fileMiB) << 20 }
	for _, w := range []struct {
		name  string
		count int
		do    func(f *os.File, i int) (int, error)
	}{
		{"write 1 MiB", fileMiB, func(f *os.File, i int) (int, error) { return f.WriteAt(data, offset(i)) }},
		{"read 1 MiB", 2 * fileMiB, func(f *os.File, i int) (int, error) { return f.ReadAt(data, offset(i)) }},
		{"read 4 KiB", 500, func(f *os.File, i int) (int, error) { return f.ReadAt(data[:4096], offset(i)) }},
		{"getattr", 500, func(f *os.File, _ int) (int, error) {
			return 0, unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_SIZE, new(unix.Statx_t))
		}},
	} {
		var each [2]time.Duration
		for range 2 { // the first round warms the caches and the pools
			for server, f := range files {
				began := time.Now()
				for i := range w.count {
					_, err := w.do(f, i)
					check(t, err)
				}
				each[server] = time.Since(began) / time.Duration(w.count)
			}
		}
		t.Logf("%-11s: Hawser %6d, the kernel %6d thousand instructions; ratio %.2f",
			w.name, each[0].Microseconds(), each[1].Microseconds(), float64(each[0])/float64(each[1]))
	}
}
