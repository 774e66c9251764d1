package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/statetest"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/tools/loopback"
)

// drills has a scenario for each section of docs/recovery.md that names a command.
var drills = map[string]func(*drill){
	"Recovery":                            drillFirstLook,
	"A node is down":                      drillNodeDown,
	"A link is broken":                    drillBrokenLink,
	"A disk failed or is missing":         drillDisks,
	"Replacing a dead disk":               drillDeadDisk,
	"Data lacks copies":                   drillLackingCopies,
	"Data is lost":                        drillLostData,
	"Replacing a dead node":               drillReplaceNode,
	"A node or rack is lost permanently":  drillLostNode,
	"A node is out of space":              drillFullNode,
	"A floating address is not served":    drillAddress,
	"File data is corrupt":                drillCorruptData,
	"Metadata is corrupt or has diverged": drillCorruptMetadata,
	"Quorum is lost":                      drillQuorumLost,
	"A pool is lost":                      drillLostPool,
	"A pool has lost its quorum":          drillPoolQuorum,
	"Recovering a cluster with pools":     drillRecoverPools,
	"A recovered volume may lack changes": drillNewerReplica,
	"Restoring from a backup":             drillRestore,
	"A restore is unfinished":             drillUnfinishedRestore,
	"A volume is not backed up":           drillUncoveredVolume,
	"A data directory was cloned":         drillClone,
	"A clock is wrong":                    drillClock,
	"Mounting a stopped cluster":          drillServe,
	"Exporting files without a cluster":   drillExport,
}

// testedElsewhere lists the documented commands that a drill on loopback cannot run.
var testedElsewhere = map[string]string{
	"hawser address move": "tools/systest, because a floating address needs a network interface",
	"hawser remote add":   "the tests of object storage; the drill uses a directory instead",
}

// runbooks returns the commands of each section of the recovery manual.
func runbooks(t *testing.T) map[string]map[string]bool {
	text, err := os.ReadFile("../../../../docs/recovery.md")
	if err != nil {
		t.Fatal(err)
	}
	command := regexp.MustCompile("(?m)`(hawser [^`]+)`|^    (hawser .+)$")
	sections := map[string]map[string]bool{}
	for _, section := range regexp.MustCompile(`(?m)^#+ `).Split(string(text), -1)[1:] {
		title, body, _ := strings.Cut(section, "\n")
		for _, match := range command.FindAllStringSubmatch(body, -1) {
			if sections[title] == nil {
				sections[title] = map[string]bool{}
			}
			sections[title][match[1]+match[2]] = true
		}
	}
	return sections
}

// TestRunbooks follows each procedure of the recovery manual, and fails for a command that it has not run.
func TestRunbooks(t *testing.T) {
	sections := runbooks(t)
	for title := range sections {
		if drills[title] == nil {
			t.Fatalf("the section %q has commands but no drill", title)
		}
	}
	for title := range drills {
		if sections[title] == nil {
			t.Fatalf("the drill of %q would not run, because no such section has commands", title)
		}
	}
	testtier.FullOnly(t)
	for title, commands := range sections {
		t.Run(title, func(t *testing.T) {
			d := newDrill(t, commands)
			drills[title](d)
			for command, pending := range d.pending {
				if pending && testedElsewhere[command] == "" {
					t.Errorf("the drill does not run %q", command)
				}
			}
		})
	}
}

// newDrill prepares a drill of some documented commands. It skips the test in the gate.
func newDrill(t *testing.T, commands map[string]bool) *drill {
	testtier.FullOnly(t)
	// A test's own directory would make the path of the admin socket too long.
	dir, err := os.MkdirTemp("", "drill")
	d := &drill{T: t, dir: dir, pending: commands}
	d.must(err)
	t.Cleanup(func() { d.must(os.RemoveAll(dir)) })
	d.must(os.Mkdir(filepath.Join(dir, "backups"), 0o700))
	return d
}

func (d *drill) wantOutput(out, want string) {
	d.Helper()
	if !strings.Contains(out, want) {
		d.Errorf("got %q, want it to contain %q", out, want)
	}
}

func drillFirstLook(d *drill) {
	d.form(3)
	n1 := d.nodes[0]
	d.stop(d.nodes[2])
	for _, n := range d.nodes[:2] {
		d.await(n, "problem: node n3 is down", d.documented("hawser status")...)
	}
	d.await(n1, "node is down", d.documented("hawser events")...)
	d.awaitRefusal(n1, "would lose quorum", d.documented("hawser safe-to-stop", "n2")...)
}

func drillNodeDown(d *drill) {
	d.form(3)
	for _, n := range d.nodes {
		d.must(n.Cmd.Process.Kill())
	}
	d.stop(d.nodes...)
	d.start(d.nodes...)
	d.awaitWell(d.nodes...)
	d.do(d.nodes[0], "hawser check")
	d.wantFile(d.nodes[2], "main")
}

// drillBrokenLink blocks the peer port of n3, as a firewall would. It can still call the others.
func drillBrokenLink(d *drill) {
	d.form(2)
	n1, n3 := d.nodes[0], d.machine("n3")
	n3.conf.Listen.Advertise = loopback.Addr(d)
	block := d.forward(n3.conf.Listen.Advertise, n3.conf.Listen.Peer)
	d.start(n3)
	d.exec(n3, "cluster", "join", n1.conf.Listen.Peer)
	d.await(n1, "can be stopped safely", "safe-to-stop", "n2")

	block()
	d.awaitStatus(n1, "cannot be reached at "+n3.conf.Listen.Advertise)
	d.awaitRefusal(n1, "not safe", d.documented("hawser safe-to-stop", "n2")...)
	d.wantFile(n1, "main")

	d.forward(n3.conf.Listen.Advertise, n3.conf.Listen.Peer)
	d.awaitWell(n1, n3)
	d.await(n1, "can be stopped safely", "safe-to-stop", "n2")
}

// drillFullNode lets another program's file take the space of node.data, which is a small tmpfs.
func drillFullNode(d *drill) {
	d.form(2)
	n1, n3 := d.nodes[0], d.machine("n3")
	data := n3.conf.Node.Data
	d.must(os.Mkdir(data, 0o700))
	if err := unix.Mount("hawser-test", data, "tmpfs", 0, "size=256m,mode=700"); err != nil {
		d.Skipf("mounting a tmpfs needs root: %v", err)
	}
	d.Cleanup(func() { d.must(unix.Unmount(data, unix.MNT_DETACH)) })
	n3.conf.Raft.Reserve = 16 << 20
	d.start(n3)
	d.exec(n3, "cluster", "join", n1.conf.Listen.Peer)
	d.awaitWell(n1, n3)

	var fs unix.Statfs_t
	d.must(unix.Statfs(data, &fs))
	filler := filepath.Join(data, "core")
	d.must(os.WriteFile(filler, make([]byte, int64(fs.Bavail)*fs.Bsize-40<<20), 0o600))
	for _, n := range []*drillNode{n1, n3} {
		d.awaitRefusal(n, "node.data of node n3 is short of space", d.documented("hawser health")...)
	}
	d.must(os.Remove(filler))
	d.await(n1, "OK", "health")
}

// drillLostData removes the only disk, and then opens it again.
func drillLostData(d *drill) {
	d.form(1)
	n := d.nodes[0]
	list := d.documented("hawser check --lost")
	d.wantOutput(d.do(n, "hawser disk remove DISK --force", "DISK=1"), "hawser check --lost")
	d.awaitStatus(n, "hawser check --lost")
	d.awaitRefusal(n, "lost: /main/file", list...)
	d.awaitRefusal(n, "is now open", d.documented("hawser disk add PATH", "PATH="+n.conf.Node.Disks[0])...)
	d.await(n, "No file", list...)
	d.wantFile(n, "main")
}

// drillLackingCopies stops a node that has a copy of the file, which must stay readable.
func drillLackingCopies(d *drill) {
	d.form(3)
	n1, n3 := d.nodes[0], d.nodes[2]
	d.stop(n3)
	d.await(n1, "replica sets have a member down", d.documented("hawser repair status")...)
	d.wantFile(n1, "main")
	d.start(n3)
	d.repaired(d.nodes...)
}

func drillDisks(d *drill) {
	d.form(3)
	n := d.nodes[2]
	path := n.conf.Node.Disks[0]
	restart := func(change func()) {
		d.stop(n)
		change()
		d.start(n)
	}

	restart(func() { d.must(os.Rename(path, path+".unmounted")) })
	d.awaitStatus(n, "disk 3 is missing")
	d.documented("hawser status")
	d.must(os.Rename(path+".unmounted", path))
	d.do(n, "hawser disk add PATH", "PATH="+path)
	d.awaitWell(n)

	// The new disk has the old one's path, which must not be named for erasing.
	restart(func() { d.must(os.RemoveAll(path)) })
	d.awaitStatus(n, "disk 3 is missing")
	// The node reports its own disk before it knows the others' health, which the replacement needs too.
	d.await(n, "can be stopped safely", "safe-to-stop", "n3")
	if out := d.exec(n, "disk", "replace", "3", path, "--allow-unmounted"); strings.Contains(strings.ToLower(out), "erase") {
		d.Errorf("the live store is to be erased: %s", out)
	}
	d.awaitWell(n)

	restart(func() { n.conf.Node.Disks = []string{path + "2"} })
	d.awaitStatus(n, "the configuration no longer includes it")
	d.exec(n, "disk", "add", path+"2", "--allow-unmounted")
	// An unlisted disk opens in the background, so the first heartbeat may lack it. The leader then records
	// it as down until the next one, and the removal of a store that is down names no directory.
	awaitOldDisk := func() {
		for _, asked := range d.nodes {
			d.until("the cluster sees both disks up", func() (string, bool) {
				out, _, _ := run("status", "-o", "json", "--config", asked.Config())
				var status api.Status
				err := json.Unmarshal([]byte(out), &status)
				isUp := func(dir string) bool {
					return slices.ContainsFunc(status.Cluster.Stores, func(s member.StoreStatus) bool {
						return s.Path == dir && strings.HasPrefix(s.State, "up")
					})
				}
				return out, err == nil && isUp(path) && isUp(path+"2")
			})
		}
	}
	awaitOldDisk()
	d.do(n, "hawser disk drain DISK", "DISK=4")
	awaitOldDisk() // a record that the leader had already proposed precedes the drain
	d.await(n, "take "+path+" out of node.disks", d.documented("hawser disk remove DISK", "DISK=4")...)
	restart(func() { d.must(os.RemoveAll(path)) })
	d.awaitWell(d.nodes...)
	d.exec(n, "check", "--data")
	d.wantFile(n, "main")
}

// drillDeadDisk replaces a dead disk by one at another path, and then that one in its slot.
func drillDeadDisk(d *drill) {
	d.form(3)
	n := d.nodes[2]
	kill := func(number string) {
		d.stop(n)
		d.must(os.RemoveAll(n.conf.Node.Disks[0]))
		d.start(n)
		d.awaitStatus(n, "disk "+number+" is missing")
		// The node reports its own disk before it knows the others' health, which a removal needs too.
		d.await(n, "can be stopped safely", "safe-to-stop", "n3")
	}

	kill("3")
	oldPath := n.conf.Node.Disks[0]
	newPath := oldPath + "2"
	d.wantOutput(d.do(n, "hawser disk list"), oldPath)
	n.conf.Node.Disks = []string{oldPath, newPath}
	d.configure(n)
	d.do(n, "hawser disk replace DISK PATH", "DISK=3", "PATH="+newPath, "--allow-unmounted")
	n.conf.Node.Disks = []string{newPath}
	d.configure(n)
	d.exec(n, "config", "check", "--reload")
	d.repaired(d.nodes...)

	kill("4")
	d.do(n, "hawser disk remove DISK", "DISK=4")
	d.do(n, "hawser disk add PATH", "PATH="+newPath, "--allow-unmounted")
	d.repaired(d.nodes...)
	d.exec(n, "check", "--data")
	d.wantFile(n, "main")
}

func drillReplaceNode(d *drill) {
	d.form(3)
	n1, n3 := d.nodes[0], d.nodes[2]
	for _, lost := range [][]string{{n3.conf.Node.Data}, {n3.conf.Node.Data, n3.conf.Node.Disks[0]}} {
		d.await(n1, "can be stopped safely", "safe-to-stop", "n3")
		d.stop(n3)
		for _, dir := range lost {
			d.must(os.RemoveAll(dir))
		}
		d.awaitStatus(n1, "node n3 is down")
		d.start(n3)
		address := "ADDRESS=" + n1.conf.Listen.Peer
		if len(lost) == 1 {
			d.do(n3, "hawser node replace ADDRESS", address)
		} else {
			d.wantOutput(d.do(n3, "hawser node replace ADDRESS", address, "--allow-unmounted"), "Disk 3 of the old node is missing but was not removed")
			d.wantOutput(d.do(n3, "hawser node replace ADDRESS --disks-gone", address), "Disk 3 of the old node is removed")
		}
		d.repaired(d.nodes...)
		d.do(n3, "hawser check --data")
		d.wantFile(n3, "main")
	}
	_, notes, _ := run("audit", "--files", "--config", n1.Config()) // a busy node may miss the search
	if !strings.Contains(notes, "node n3 was removed or replaced") || strings.Contains(notes, "node n2 was") {
		d.Errorf("a search of the access log says %q", notes)
	}

	// A store with the only copy of a file is kept for the day that its disk turns up.
	d.exec(n1, "volume", "create", "single", "--copies", "1")
	d.mount(n3, "single", d.writeFile)
	d.stop(n3)
	disk := n3.conf.Node.Disks[0]
	d.must(os.RemoveAll(n3.conf.Node.Data))
	d.must(os.Rename(disk, disk+".found"))
	d.awaitStatus(n1, "node n3 is down")
	d.start(n3)
	for _, gone := range []string{"--disks-gone=false", "--disks-gone"} {
		out, _, err := run("node", "replace", n1.conf.Listen.Peer, gone, "--allow-unmounted", "--config", n3.Config())
		if err == nil || !strings.Contains(out, "Disk 4 of the old node is missing but was not removed") {
			d.Fatalf("with %s: got %q, %v; want store 4 kept", gone, out, err)
		}
	}
	n3.conf.Node.Disks = append(n3.conf.Node.Disks, disk+".found")
	d.configure(n3)
	d.do(n3, "hawser disk add PATH", "PATH="+disk+".found")
	d.awaitWell(d.nodes...)
	d.wantFile(n1, "single")
}

func drillLostNode(d *drill) {
	d.form(3)
	n1, n4 := d.nodes[0], d.machine("n4")
	d.stop(d.nodes[2])
	d.awaitStatus(n1, "node n3 is down")
	d.start(n4)
	d.do(n4, "hawser cluster join ADDRESS", "ADDRESS="+n1.conf.Listen.Peer)
	d.do(n1, "hawser node remove NAME", "NAME=n3")
	d.repaired(n1, n4)
	d.do(n1, "hawser check --data")
	d.wantFile(n4, "main")
}

// drillAddress leaves an address without a node. The node's interface does not exist, so the
// address never reaches a network.
func drillAddress(d *drill) {
	d.form(1)
	n := d.nodes[0]
	d.stop(n)
	n.conf.Addresses.Interface = "absent0"
	d.start(n)
	d.awaitStatus(n, "there is no interface absent0")
	d.awaitStatus(n, "which serves NFS")
	d.do(n, "hawser address drain NODE", "NODE=n1")
	d.exec(n, "address", "add", "192.0.2.50/24", "--force")
	d.awaitStatus(n, "no node serves address 192.0.2.50")
	d.exec(n, "address", "undrain", "n1")
	d.awaitStatus(n, "set addresses.interface to the client-facing interface")
	d.exec(n, "address", "remove", "192.0.2.50")
	d.until("only the missing interface is left as a problem", func() (string, bool) {
		out, _, _ := run("status", "--config", n.Config())
		return out, strings.Count(out, "problem:") == 1 && strings.Contains(out, "there is no interface absent0")
	})
}

func drillCorruptData(d *drill) {
	d.form(3)
	n := d.nodes[2]
	d.stop(n)
	segments, err := filepath.Glob(filepath.Join(n.conf.Node.Disks[0], "seg-*"))
	d.must(err)
	damaged := false
	for _, name := range segments {
		data, err := os.ReadFile(name)
		d.must(err)
		if at := bytes.Index(data, drillData[:1000]); at >= 0 {
			data[at] ^= 1
			damaged = true
			d.must(os.WriteFile(name, data, 0o600))
		}
	}
	if !damaged {
		d.Fatal("the disk has no copy of the file")
	}
	d.start(n)
	d.awaitWell(d.nodes...)
	d.do(n, "hawser scrub")
	d.do(n, "hawser file PATH --verify", "PATH=/main/file")
	d.do(n, "hawser scrub status")
	d.await(n, "repaired", "events")
}

func drillCorruptMetadata(d *drill) {
	d.form(3)
	n := d.nodes[2]
	d.stop(n)
	statetest.Truncate(d.T, filepath.Join(n.conf.Node.Data, "groups", "1"))
	d.start(n)
	d.awaitWell(d.nodes...)
	d.wantFile(n, "main")
	d.do(n, "hawser check")
	d.do(n, "hawser check --data")
}

func drillQuorumLost(d *drill) {
	d.form(3)
	n1, backups := d.nodes[0], filepath.Join(d.dir, "backups", "main")
	d.exec(n1, "backup", "create", "main", backups)
	for _, n := range d.nodes[1:] {
		d.stop(n)
		d.must(os.RemoveAll(n.conf.Node.Data))
	}
	d.awaitStatus(n1, "group 0 has no leader")
	d.stop(n1)
	d.wantOutput(d.do(n1, "hawser cluster recover --dry-run"), "LAST INDEX")
	d.do(n1, "hawser cluster recover", "--yes")
	d.start(n1)
	for _, n := range d.nodes[1:] {
		d.start(n)
		d.do(n, "hawser cluster join ADDRESS", "ADDRESS="+n1.conf.Listen.Peer)
	}
	d.do(n1, "hawser backup create --full", "main", backups)
	d.repaired(d.nodes...)
	d.do(n1, "hawser check --data")
	d.wantFile(d.nodes[2], "main")
}

func drillRestore(d *drill) {
	d.form(1)
	n, dest := d.nodes[0], filepath.Join(d.dir, "backups", "main")
	d.exec(n, "backup", "create", "main", dest, "--every", "1h")
	d.await(n, "\n1 ", d.documented("hawser backup list DEST", "DEST="+dest)...)
	d.mount(n, "main", func(c *client.Client, dir client.FH) {
		_, err := c.Remove(d.Context(), dir, "file")
		d.must(err)
	})
	d.do(n, "hawser backup cancel DEST", "DEST="+dest)
	d.do(n, "hawser backup restore DEST /NEW --backup N", "DEST="+dest, "/NEW=/restored", "N=1")
	d.wantFile(n, "restored")
	d.do(n, "hawser backup create", "restored", dest+"-restored", "--every", "1h")

	n, site := d.loseCluster()
	d.do(n, "hawser backup restore DEST /", "DEST="+site)
	d.wantFile(n, "restored")
}

// loseCluster backs up a cluster of one node, and replaces it with an empty one.
func (d *drill) loseCluster() (_ *drillNode, dest string) {
	dest = filepath.Join(d.dir, "backups", "site")
	d.exec(d.nodes[0], "backup", "create", "/", dest)
	d.stop(d.nodes[0])
	n := d.machine("n2")
	d.start(n)
	d.nodes = []*drillNode{n}
	d.exec(n, "cluster", "init", "--insecure", "--copies", "1")
	return n, dest
}

func drillUnfinishedRestore(d *drill) {
	d.form(1)
	n, dest := d.loseCluster()
	d.exec(n, "backup", "restore", dest, "/", "--no-wait")
	d.do(n, "hawser backup status")
	d.do(n, "hawser backup cancel DEST", "DEST="+dest)
	d.awaitWell(n)
	d.exec(n, "volume", "delete", "main", "--yes")
	d.exec(n, "backup", "restore", dest, "/", "--no-wait")
	d.awaitRefusal(n, "is unfinished", "health")
	d.do(n, "hawser backup restore DEST /", "DEST="+dest)
	d.wantFile(n, "main")
	d.awaitWell(n)
}

func drillUncoveredVolume(d *drill) {
	d.form(1)
	n, dest := d.nodes[0], filepath.Join(d.dir, "backups", "site")
	d.exec(n, "backup", "create", "/", dest, "--every", "1h")
	d.exec(n, "backup", "create", "/main", dest+"/volumes/main-1", "--every", "0")
	d.awaitRefusal(n, "do not cover volume main", "health")
	d.do(n, "hawser backup status")
	d.do(n, "hawser backup create / DEST", "DEST="+dest)
	d.awaitWell(n)
}

func drillClone(d *drill) {
	d.form(3)
	n1, n3, n4 := d.nodes[0], d.nodes[2], d.machine("n4")
	clone := d.machine("n3")
	d.stop(n3)
	d.must(os.CopyFS(clone.conf.Node.Data, os.DirFS(n3.conf.Node.Data)))
	d.awaitStatus(n1, "node n3 is down")
	d.start(clone) // nothing refuses it, because the original does not respond
	d.awaitStatus(n1, clone.conf.Listen.Peer)

	d.await(n1, "can be stopped safely", d.documented("hawser safe-to-stop", "n3")...)
	d.stop(clone)
	d.awaitStatus(n1, "node n3 is down")
	d.exec(n1, "node", "remove", "n3")
	n4.conf.Node.Disks = n3.conf.Node.Disks
	d.start(n4)
	d.exec(n4, "cluster", "join", n1.conf.Listen.Peer)
	d.awaitWell(n1, n4)
	d.wantFile(n4, "main")
}

// drillClock starts a node whose last confirmed time is years ago, as after a long outage.
func drillClock(d *drill) {
	d.form(1)
	n1 := d.nodes[0]
	d.stop(n1)
	d.must(os.WriteFile(filepath.Join(n1.conf.Node.Data, "time.json"), []byte(`{"confirmed":1000000000000000000}`), 0o600))
	d.start(n1)
	d.awaitStatus(n1, "deletions are held back")
	d.do(n1, "hawser cluster confirm-time")
	d.awaitWell(n1)
}

// stopAll stops the nodes, and returns the values of n1.yaml and so on.
func (d *drill) stopAll() (files []string) {
	d.stop(d.nodes...)
	for _, n := range d.nodes {
		files = append(files, n.conf.Node.Name+".yaml="+n.Config())
	}
	return files
}

func drillServe(d *drill) {
	d.form(3)
	args := d.documented("hawser data serve n1.yaml n2.yaml", append(d.stopAll(), "--listen", loopback.Addr(d))...)
	var r running
	ctx, cancel := context.WithCancel(d.T.Context())
	r.cancel, r.ended = cancel, make(chan error, 1)
	cmd := Root("test")
	cmd.SetArgs(args)
	cmd.SetOut(&r.screen)
	cmd.SetErr(&r.screen)
	go func() { r.ended <- cmd.ExecuteContext(ctx) }()
	r.wait(d.T, "Serving main read-only")
	r.stop(d.T)
}

// drillExport exports a volume with a junction, whose files must be included.
func drillExport(d *drill) {
	d.form(3)
	d.exec(d.nodes[0], "volume", "create", "inner")
	d.mount(d.nodes[0], "main", func(c *client.Client, root client.FH) {
		_, err := c.Mkdir(d.Context(), root, "joined", 0o755)
		d.must(err)
	})
	d.exec(d.nodes[0], "junction", "add", "/main/joined", "inner")
	d.exec(d.nodes[0], "mkdir", "/main/joined/within")
	to := filepath.Join(d.dir, "exported")
	values := append(d.stopAll(), "/backup/main="+to)
	out := d.do(d.nodes[0], "hawser data export --to /backup/main --volume main n1.yaml n2.yaml n3.yaml", values...)
	if _, err := os.Stat(filepath.Join(to, "joined/within")); err != nil {
		d.Errorf("the export lacks the volume in the junction: %v\n%s", err, out)
	}
	if got, err := os.ReadFile(filepath.Join(to, "file")); err != nil || !bytes.Equal(got, drillData) {
		d.Errorf("the exported file has %d bytes: %v", len(got), err)
	}
}
