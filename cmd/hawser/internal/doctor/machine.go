package doctor

import (
	"os"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/conf"
)

// spareFiles allows for a server's segments, tables and peer connections.
const spareFiles = 8192

const clockRemedy = "run chrony or systemd-timesyncd on every node, with the same time servers"

func checkClockSync() (f findings) {
	switch state, err := unix.Adjtimex(&unix.Timex{}); {
	case err != nil:
		f.add(Note, "clocks", "synchronization was not checked: %v", err)
	case state == unix.TIME_ERROR:
		f.add(Warning, "clocks", "this machine's clock is not synchronized").fix(clockRemedy)
	}
	return f.orOK("clocks", "this machine's clock is synchronized")
}

func openFileLimit() uint64 {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // fails only for invalid arguments
	return limit.Cur
}

func reviewOpenFiles(c conf.Config, limit uint64, ifLow Severity, process string) (f findings) {
	need := uint64(spareFiles)
	if hasRole(c, "nfs") {
		need += uint64(c.NFS.MaxConnections)
	}
	if limit < need {
		f.add(ifLow, "limits", "%s may open %d files, but can need %d", process, limit, need).
			fix("use the systemd unit, which sets LimitNOFILE, or raise `ulimit -Hn` of the shell or container, or lower nfs.max_connections")
	}
	return f.orOK("limits", "%s may open %d files", process, limit)
}

func kernelRelease() string {
	var name unix.Utsname
	_ = unix.Uname(&name) // fails only for invalid arguments
	return unix.ByteSliceToString(name.Release[:]) + " " + unix.ByteSliceToString(name.Machine[:])
}

func reviewMemory(c conf.Config, total uint64) (f findings) {
	need := uint64(c.Cache.Metadata)
	if hasRole(c, "nfs") {
		need += uint64(c.Cache.Data + c.NFS.MaxRequestMem)
		if len(c.Listen.RDMA) > 0 {
			need += uint64(c.NFS.RDMAMemory)
		}
	}
	if c.Cache.Disk != "" {
		need += uint64(c.Cache.DiskIndex)
	}
	need += need / 4 // garbage between collections
	found := f.add(OK, "limits", "caches and requests can take %s of %s memory", humanize.IBytes(need), humanize.IBytes(total))
	if need > total {
		found.Severity = Warning
		found.fix("lower cache.data, cache.metadata or nfs.max_request_memory")
	}
	return f
}

func readNumber(file string) (uint64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
}
