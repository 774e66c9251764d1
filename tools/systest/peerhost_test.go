package systest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A peerHost runs a server that the cluster is compared with. Each one exports /main.
type peerHost struct {
	c         *testCluster
	host      int
	addr, dir string
	daemons   []*exec.Cmd
}

func (c *testCluster) addPeerHost() *peerHost {
	c.t.Helper()
	host, err := c.lab.AddHost()
	if err != nil {
		c.t.Fatal(err)
	}
	return &peerHost{c: c, host: host, addr: c.lab.HostAddr(host), dir: c.t.TempDir()}
}

func (p *peerHost) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := p.c.lab.Command(ctx, p.host, program, args...)
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Environ(), "CEPH_CONF="+filepath.Join(p.dir, "ceph.conf"), "HAWSER_CONFIG="+filepath.Join(p.dir, "hawser.yaml"))
	return cmd
}

// run runs a command that must succeed, and returns its output.
func (p *peerHost) run(program string, args ...string) string {
	p.c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testtier.Guard)
	defer cancel()
	out, err := p.command(ctx, program, args...).CombinedOutput()
	if err != nil {
		p.c.t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return string(out)
}

// daemon starts a process that runs until the test ends.
func (p *peerHost) daemon(program string, args ...string) {
	t := p.c.t
	t.Helper()
	cmd := p.command(t.Context(), program, args...)
	var console strings.Builder
	cmd.Stdout, cmd.Stderr = &console, &console
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cmd.Wait(); t.Failed() {
			t.Logf("%s: %v\n%.2000s", program, err, console.String())
		}
	})
	p.daemons = append(p.daemons, cmd)
}

// cpuSeconds returns the CPU time of all the host's daemons.
func (p *peerHost) cpuSeconds(t *testing.T) (sum float64) {
	for _, cmd := range p.daemons {
		sum += cpuSeconds(t, cmd)
	}
	return sum
}

// configure writes a file from a template, in which %[1]s is the host's directory and %[2]s its address.
func (p *peerHost) configure(name, template string) string {
	p.c.t.Helper()
	path := filepath.Join(p.dir, name)
	if err := os.WriteFile(path, fmt.Appendf(nil, template, p.dir, p.addr), 0o644); err != nil {
		p.c.t.Fatal(err)
	}
	return path
}

func (p *peerHost) waitForNFS() {
	p.c.t.Helper()
	p.c.wait(testtier.Guard, "an NFS server on "+p.addr, func() error {
		return p.command(context.Background(), "bash", "-c", "exec 3<>/dev/tcp/"+p.addr+"/2049").Run()
	})
}

// stopDaemons sends a signal to the daemons of some hosts, and waits until they have ended.
func stopDaemons(t *testing.T, signal syscall.Signal, hosts ...*peerHost) {
	t.Helper()
	var daemons []*exec.Cmd
	for _, p := range hosts {
		daemons = append(daemons, p.daemons...)
		p.daemons = nil
	}
	for _, cmd := range daemons {
		if err := cmd.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
	}
	for _, cmd := range daemons {
		_ = cmd.Wait() // the signal may be its status
	}
}

// startGanesha exports path through an nfs-ganesha back-end, with no grace period and
// no portmapper. All other settings are the package's defaults.
func (p *peerHost) startGanesha(backend, path string) {
	p.c.t.Helper()
	p.launchGanesha(backend, path)
	p.waitForNFS()
}

// launchGanesha starts nfs-ganesha with a host name of its own, because servers with one name end each other's Ceph sessions.
func (p *peerHost) launchGanesha(backend, path string) {
	p.c.t.Helper()
	conf := p.configure(fmt.Sprintf("ganesha%d.conf", p.host), `
NFS_CORE_PARAM { Protocols = 4; Enable_RQUOTA = false; }
NFSv4 { Graceless = true; Only_Numeric_Owners = true; RecoveryBackend = fs; RecoveryRoot = %[1]s/%[2]s; }
EXPORT {
	Export_Id = 1;
	Path = `+path+`;
	Pseudo = /main;
	Access_Type = RW;
	Squash = No_Root_Squash;
	SecType = sys;
	FSAL { Name = `+backend+`; }
}
`)
	const script = `hostname "$1"; mkdir -p "$2"; ulimit -n "$(ulimit -Hn)"; exec ganesha.nfsd -F -L STDERR -p "$0.pid" -f "$0"`
	p.daemon("unshare", "--uts", "sh", "-ec", script, conf, fmt.Sprint("host", p.host), p.addr)
}

const cephID = "00000000-0000-4000-8000-000000000001"

// cephOpen begins a configuration without authentication.
const cephOpen = `
[global]
auth_client_required = none
auth_cluster_required = none
auth_service_required = none
`

// cephSecure begins a configuration that authenticates and encrypts all of Ceph's connections.
const cephSecure = `
[global]
keyring = %[1]s/keyring
ms_bind_msgr1 = false
ms_client_mode = secure
ms_cluster_mode = secure
ms_service_mode = secure
`

// cephConfig follows cephOpen or cephSecure. It lets any three OSDs hold the replicas.
const cephConfig = `
fsid = ` + cephID + `
mon_host = v2:%[2]s:3300
public_addr = %[2]s
run_dir = %[1]s
log_file = %[1]s/$name.log
osd_crush_chooseleaf_type = 0
osd_pool_default_pg_autoscale_mode = off
[mon]
mon_data = %[1]s/mon
mon_cluster_log_to_file = false
[osd]
osd_data = %[1]s/osd$id
bluestore_block_size = 8G
`

// ceph runs Ceph's admin tool, whose modules are installed for Debian's Python only.
func (p *peerHost) ceph(args string) string {
	p.c.t.Helper()
	return p.run("/usr/bin/python3", strings.Fields("/usr/bin/ceph "+args)...)
}

// startCephFS starts nfs-ganesha on a CephFS with three replicas.
func (p *peerHost) startCephFS() {
	p.c.t.Helper()
	p.configure("ceph.conf", cephOpen+cephConfig)
	p.startMonitor()
	p.formatOSDs(3)
	for i := range 3 {
		p.startOSD(i)
	}
	p.createFileSystem(32)
	p.startMDS()
	p.startGanesha("CEPH", "/")
}

func (p *peerHost) startMonitor() {
	p.c.t.Helper()
	p.run("mkdir", "mon")
	p.run("monmaptool", "monmap", "--create", "--fsid", cephID, "--addv", "a", "[v2:"+p.addr+":3300]")
	p.run("ceph-mon", "--id", "a", "--mkfs", "--monmap", "monmap")
	p.daemon("ceph-mon", "--id", "a", "--foreground")
}

// formatOSDs registers and formats the OSDs 0 to count-1, all at once.
func (p *peerHost) formatOSDs(count int) {
	p.c.t.Helper()
	const script = `uuid=00000000-0000-4000-8000-00000000001$0
		mkdir -p osd$0
		/usr/bin/python3 /usr/bin/ceph osd new $uuid $0
		ceph-osd --id $0 --mkfs --osd-uuid $uuid`
	p.run("sh", "-c", `seq 0 "$1" | xargs -P0 -n1 sh -ec "$0"`, script, fmt.Sprint(count-1))
}

func (p *peerHost) startOSD(id int) {
	p.c.t.Helper()
	p.daemon("ceph-osd", "--id", fmt.Sprint(id), "--foreground", "--public-addr", p.addr)
}

func (p *peerHost) createFileSystem(placementGroups int) {
	p.c.t.Helper()
	p.ceph("osd pool create metadata 16")
	p.ceph(fmt.Sprint("osd pool create data ", placementGroups))
	p.ceph("fs new main metadata data")
}

func (p *peerHost) startMDS() {
	p.c.t.Helper()
	p.daemon("ceph-mds", "--id", "a", "--foreground")
	p.awaitCeph("mds stat", "up:active")
}

// awaitCeph waits until the output of Ceph's admin tool contains want.
func (p *peerHost) awaitCeph(args, want string) {
	p.c.t.Helper()
	p.c.wait(testtier.Guard, want, func() error {
		if state := p.ceph(args); !strings.Contains(state, want) {
			return errors.New(state)
		}
		return nil
	})
}

// setEarlyReply sets whether the MDS replies to a change before its journal is durable, as it does by default.
func (p *peerHost) setEarlyReply(on bool) {
	p.c.t.Helper()
	p.ceph(fmt.Sprint("tell mds.a config set mds_early_reply ", on))
	if got := p.ceph("tell mds.a config get mds_early_reply"); !strings.Contains(got, fmt.Sprintf(`"%v"`, on)) {
		p.c.t.Fatalf("mds_early_reply is not %v: %s", on, got)
	}
}

// startSingleNode starts a Hawser cluster of one node with one copy.
func (p *peerHost) startSingleNode() {
	p.c.t.Helper()
	p.configure("hawser.yaml", `
node: {name: single, data: %[1]s/data, disks: [%[1]s/disk]}
listen: {peer: "%[2]s:7420", nfs: ["%[2]s:2049"], admin: %[1]s/admin.sock}
store: {high_water: 100%%}
repair: {high_water: 100%%}
`)
	p.daemon(hawser, "server")
	p.c.wait(testtier.Guard, "the single node", func() error {
		return p.command(context.Background(), hawser, "cluster", "init", "--copies", "1").Run()
	})
	p.run(hawser, "export", "add", "/", labRule)
	p.waitForNFS()
}
