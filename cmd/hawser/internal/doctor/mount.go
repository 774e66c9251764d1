package doctor

import (
	"context"
	"net"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

// The values that docs/nfs.md advises.
const (
	advisedReadAheadKB = 4096
	advisedIOSize      = 1 << 20
)

// Mount checks the NFS mount that contains path, without accessing any file in it.
func Mount(ctx context.Context, path string) Report {
	var f findings
	m, err := bounded(ctx, func() (mounts.Mount, error) {
		table, err := mounts.Read()
		if err != nil {
			return mounts.Mount{}, err
		}
		return table.Find(path)
	})
	const remedy = "mount it first, or give a path from `findmnt -t nfs,nfs4`"
	switch {
	case err != nil:
		f.add(Error, "mount", "cannot find the mount of %s: %v", path, err).fix(remedy)
	case !m.IsNFS():
		f.add(Error, "mount", "%s is on %s, not NFS", path, m.Type).fix(remedy)
	default:
		f.add(OK, "mount", "%s is %s, with NFSv%s", m.Point, m.Source, m.Options["vers"])
		return report(f, checkMountedServer(ctx, m), reviewSafety(m), reviewSpeed(m, mounts.KnowsNconnect()), checkReadAhead("/sys/class/bdi/"+m.Device+"/read_ahead_kb"))
	}
	return report(f)
}

func checkMountedServer(ctx context.Context, m mounts.Mount) (f findings) {
	host, port := m.Options["addr"], m.Options["port"]
	if strings.HasPrefix(m.Options["proto"], "rdma") {
		f.add(Note, "server", "not checked: the mount uses RDMA").fix("if it hangs, run `hawser health` on each node")
		return f
	}
	if host == "" || !strings.HasPrefix(m.Options["proto"], "tcp") {
		f.add(Note, "server", "not checked: the mount does not use TCP, so its server is not Hawser")
		return f
	}
	if port == "" || port == "0" {
		port = "2049"
	}
	addr := net.JoinHostPort(host, port)
	if err := connect(ctx, addr); err != nil {
		f.add(Error, "server", "cannot reach %s: %v", addr, err).fix("check the network, and `hawser status` on a node; only floating addresses fail over")
		return f
	}
	f.add(OK, "server", "%s accepts connections", addr)
	return append(f, checkMTU(ctx, []string{host})...)
}

func reviewSafety(m mounts.Mount) (f findings) {
	if m.Has("soft") || m.Has("softerr") {
		f.add(Error, "options", "on a soft mount, an election can cause I/O errors and lost writes").fix("mount with hard")
	}
	if !m.Has("ro") {
		if m.Has("nolock") || m.Has("local_lock") && m.Options["local_lock"] != "none" {
			f.add(Warning, "options", "locks do not exclude other clients").fix("remove nolock and local_lock, or mount with ro")
		}
		if m.Has("nocto") {
			f.add(Warning, "options", "with nocto, opening a file can miss another client's writes").fix("remove nocto, or mount with ro if the data never changes")
		}
	}
	return f.orOK("options", "no option endangers data")
}

func reviewSpeed(m mounts.Mount, knowsNconnect bool) (f findings) {
	switch {
	case m.Has("noac"), m.Has("sync"):
		f.add(Warning, "options", "every write waits for the server").fix("remove sync and noac: safety needs neither")
	case m.Options["acregmax"] == "0", m.Options["lookupcache"] == "none":
		f.add(Warning, "options", "attributes or names are not cached").fix("remove actimeo=0 and lookupcache=none")
	}
	for _, name := range []string{"rsize", "wsize"} {
		// Session overhead can take a little off the negotiated size.
		if size, err := strconv.Atoi(m.Options[name]); err == nil && size <= advisedIOSize/2 {
			f.add(Warning, "options", "%s=%d splits transfers into small requests", name, size).fix("remove %s", name)
		}
	}
	if v := m.Options["vers"]; v == "4.0" || v == "3" && !m.Has("ro") {
		f.add(Note, "options", "NFSv%s gets neither pNFS nor delegations", v).fix("mount with vers=4.1 or 4.2")
	}
	if knowsNconnect && !m.Has("nconnect") {
		f.add(Note, "options", "the mount has one connection").fix("from about 10 Gbit/s, add nconnect=8; unmount every mount of this address first")
	}
	switch {
	case m.Has("ro") && !(m.Has("nocto") && m.Has("acregmin")):
		f.add(Note, "options", "cached files are revalidated often").fix("for datasets that never change in place, add nocto,actimeo=3600")
	case !m.Has("ro") && !m.Has("lookupcache") && !m.Has("noac"):
		f.add(Note, "options", "a name that was looked up too early can stay invisible after another client creates it").fix("for checkpoints, add lookupcache=positive")
	}
	return f
}

func checkReadAhead(file string) (f findings) {
	kb, err := readNumber(file)
	switch {
	case err != nil:
		f.add(Note, "read-ahead", "not checked: %v", err)
	case kb < advisedReadAheadKB:
		f.add(Note, "read-ahead", "%d KiB suits random access to mapped files, but slows streams and the loading of models", kb).
			fix("for later mounts, add the udev rule in docs/nfs.md#mounting; for this mount: echo %d > %s", advisedReadAheadKB, file)
	case kb > advisedReadAheadKB:
		f.add(Note, "read-ahead", "%d KiB suits streams over pNFS, but one random page of a mapped file also fetches that much", kb).
			fix("for random access, use MADV_RANDOM or a second mount: see docs/nfs.md#random-access")
	}
	return f.orOK("read-ahead", "%d KiB", kb)
}
