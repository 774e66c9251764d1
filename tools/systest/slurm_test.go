//go:build slurm

package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testcert"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

const siteUsers = `root:x:0:0::/root:/bin/sh
slurm:x:64030:64030::/:/bin/sh
ana:x:1001:1001::/mnt/home/ana:/bin/sh
ben:x:1002:1002::/:/bin/sh
eve:x:1003:1003::/:/bin/sh
`

// siteGroups puts ana and ben into the project's group, which for ben follows 20 others.
func siteGroups() string {
	groups := "root:x:0:\nslurm:x:64030:\nclimate:x:2000:ana,ben\n"
	for id := 1100; id < 1120; id++ {
		groups += fmt.Sprintf("g%d:x:%[1]d:ben\n", id)
	}
	return groups
}

// slurmConfig lacks the lines that the manual gives.
const slurmConfig = `ClusterName=lab
SlurmctldHost=client1
SlurmctldHost=client2
SlurmUser=slurm
SlurmctldTimeout=20
SlurmdTimeout=0
MessageTimeout=60
BatchStartTimeout=120
SlurmdSpoolDir=/var/spool/slurmd
SlurmctldLogFile=/tmp/slurmctld.log
SlurmdLogFile=/tmp/slurmd.log
ProctrackType=proctrack/pgid
ReturnToService=2
NodeName=client[1-2]
PartitionName=all Nodes=ALL Default=YES
`

// siteShell defines user NAME COMMAND..., submit ARGUMENTS..., which prints the id of a job of ana,
// and finished JOB, which waits until the job and its epilogue have ended, and fails unless the job has succeeded.
const siteShell = selfServiceShell + `
	user() { name=$1; shift; setpriv --reuid $name --regid $(id -g $name) --init-groups "$@"; }
	submit() { user ana sbatch --parsable -D /mnt/home/ana "$@"; }
	finished() {
		while [ -n "$(squeue -h -j $1)" ]; do sleep 2; done
		user ana cat /mnt/home/ana/slurm-$1.out
		is "$(squeue -h -t all -j $1 -o %T)" COMPLETED
	}
`

// A siteMachine is a client that is both a controller and a compute node.
type siteMachine struct{ *client }

func (m siteMachine) do(script string) string {
	m.t.Helper()
	return strings.TrimSpace(m.run(recipeLimit, fmt.Sprintf(
		"# %s\nscript=$(mktemp); cat >$script <<'SCRIPT'\ncd /\n%s%s\nSCRIPT\nnsenter --mount --target $(cat /tmp/machine.pid) sh -eu $script",
		strings.TrimPrefix(firstLine(script), "# "), siteShell, script)))
}

// TestSlurm builds the site of automation.md's layout and nfs.md's files, with Debian's Slurm on two clients of different nodes.
func TestSlurm(t *testing.T) {
	packages := recipeInput(t, "../../bin/unpacked/slurm")
	c, files := startSite(t)
	primary, backup := bootSiteMachine(t, c, 1, packages, files), bootSiteMachine(t, c, 2, packages, files)
	for _, m := range []siteMachine{primary, backup} {
		m.do("slurmctld; slurmd")
		defer func() {
			if t.Failed() {
				t.Log(m.do("grep -v pmix /tmp/*.log /tmp/hawser-* || true"))
			}
		}()
	}
	primary.do(`until [ "$(sinfo -h -o '%D %T')" = '2 idle' ]; do sleep 2; done`)
	check := func(name string, step func(primary, backup siteMachine)) {
		t.Run(name, func(t *testing.T) {
			step(siteMachine{&client{t, c, primary.guest}}, siteMachine{&client{t, c, backup.guest}})
		})
	}
	check("project", checkProject)
	check("state", checkSavedState)
	check("scripts", checkJobScripts)
	check("mpi", checkMPIIO)
	check("health", checkNodeCheck)
	check("takeover", checkTakeover)
}

func inLab(text string) string { return strings.ReplaceAll(text, "10.0.0.", kclient.Subnet+".") }

// startSite starts a cluster whose nodes know the users, and returns it with a directory of files for its clients.
func startSite(t *testing.T) (*testCluster, string) {
	files, ca := t.TempDir(), testcert.NewCA(t)
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	write(files+"/passwd", siteUsers)
	write(files+"/group", siteGroups())
	write(files+"/hawser-ca.crt", string(ca.CertPEM))
	config := strings.NewReplacer(
		"nfs: {lease: 15s}", manualBlock(t, "nfs.md", "group_lookup")+"api: {tls_cert: %[2]s/api.crt, tls_key: %[2]s/api.key}",
		"listen: {", `listen: {api: "%[3]s", `, "level: debug", "",
	).Replace(nodeConfig)
	lab, node := newLab(t, 3, 2), 0
	c := startNodesIn(t, lab, 3, config, func(dir string) {
		node++
		cert := ca.Issue(t, lab.HostAddr(node))
		write(dir+"/api.crt", string(cert.CertPEM))
		write(dir+"/api.key", string(cert.KeyPEM))
		write(dir+"/hawser", fmt.Sprintf(`#!/bin/sh
			exec unshare --mount sh -ec 'for f in passwd group; do mount --bind %s/$f /etc/$f; done; exec "$@"' sh %s "$@"`, files, hawser))
	})
	c.must(1, "cluster", "init", "--name", "site")
	c.joinAll("--token", c.must(1, "cluster", "token"))
	for i := range 2 {
		c.must(1, "address", "add", floating(i)+"/24", "--home", fmt.Sprint("n", i+1))
	}
	write(files+"/layout.yaml", inLab(manualBlock(t, "automation.md", "default_acl")))
	write(files+"/slurm.yaml", `directories: [{path: /main/slurm, mode: "0700", user: 64030}, {path: /scratch/jobs, mode: "1777"}]`)
	for _, file := range []string{"/layout.yaml", "/slurm.yaml"} {
		if out := c.must(1, "apply", "-f", files+file); strings.Contains(out, "keep what the purge rule") {
			t.Errorf("the layout keeps scratch in snapshots:\n%s", out)
		}
	}
	c.must(1, "apply", "-f", files+"/layout.yaml", "--dry-run", "--exit-code")
	_, create, _ := strings.Cut(manualBlock(t, "nfs.md", "token create"), "hawser ")
	create, _, _ = strings.Cut(create, ">")
	token, err := c.nodes[0].Command(t.Context(), append(strings.Fields(create), "--config", c.nodes[0].Config())...).Output()
	if err != nil {
		t.Fatal(err)
	}
	write(files+"/hawser.token", string(token))
	write(files+"/slurm.conf", slurmConfig+manualBlock(t, "nfs.md", "StateSaveLocation="))
	c.waitHealthy(testtier.Guard)
	return c, files
}

func bootSiteMachine(t *testing.T, c *testCluster, i int, packages, files string) siteMachine {
	m := siteMachine{c.client(i, "1G")}
	m.run(recipeLimit, fmt.Sprintf("modprobe -q -d /run/kmod overlay || true # it may be built in\ncd /; unshare --mount sh -eu %s %s /mnt/host%s",
		recipeInput(t, "testdata/slurm.sh"), packages, hawser))
	hosts := fmt.Sprintf("127.0.0.1 localhost\n%s client1\n%s client2\n", kclient.GuestAddr(1), kclient.GuestAddr(2))
	m.do("# The files of the manual\n" + strings.ReplaceAll(computeNodeFiles(t), floating(0), floating(i-1)) + fmt.Sprintf(`
		printf %%s '%s' >>/etc/hosts; printf %%s '%s' >>/etc/fstab
		cd /run/host%s; cat passwd >/etc/passwd; cat group >/etc/group; cp slurm.conf hawser-ca.crt /etc/slurm
		install -o slurm -m 600 hawser.token /etc/slurm; chmod +x /etc/slurm/hawser-*
		echo CgroupPlugin=cgroup/v1 >/etc/slurm/cgroup.conf
		mount -a -t nfs4`, hosts, manualBlock(t, "nfs.md", "/main/slurm"), files))
	return m
}

// checkProject has colleagues change each other's files under umask 022, over both versions of NFS. The
// project's group is not among the 16 that ben's client sends. Each mount caches attributes for itself, so stat asks the server.
func checkProject(a, b siteMachine) {
	const mount = "mkdir /tmp/3; mount -t nfs -o vers=3,nolock,lookupcache=none hawser:/main /tmp/3; "
	a.do(mount + `for dir in /mnt /tmp/3; do
			user ana sh -ec "umask 022; cd $dir/projects/climate; mkdir ${dir##*/}; echo ana >${dir##*/}/file"
		done
		umount /tmp/3`)
	b.do(mount + `for dir in /mnt /tmp/3; do
			user ben sh -ec "cd $dir/projects/climate; for made in mnt 3; do echo ben >>\$made/file; touch \$made/new; done"
			refused 'Permission denied' 1003 "cat $dir/projects/climate/3/file"
		done
		is "$(user ben stat --cached=never -c '%a %g %s' /mnt/projects/climate/mnt/file /mnt/projects/climate/3/file | xargs)" '660 2000 12 660 2000 12'
		umount /tmp/3; user ana quota -vw | grep -w $((50 << 20))`)
}

// checkSavedState replaces a file as slurmctld does, while the other controller has just read it.
func checkSavedState(primary, backup siteMachine) {
	const file = "/var/spool/slurmctld/probe"
	primary.do("user slurm touch " + file)
	for i := range 4 {
		primary.do(fmt.Sprintf(`user slurm sh -ec 'f=%s; echo %d >$f.new; ln -f $f $f.old; rm $f; ln $f.new $f; rm $f.new'`, file, i))
		backup.do(fmt.Sprintf(`is "$(user slurm cat %s)" %d`, file, i))
	}
}

// scratchJob fills its scratch directory, and ends when its home has the file end-JOBID.
const scratchJob = `--wrap 'mkdir -m 700 /scratch/jobs/$SLURM_JOB_ID || exit
	mkdir /scratch/jobs/$SLURM_JOB_ID/dir; seq 1000 >/scratch/jobs/$SLURM_JOB_ID/dir/file; touch started-$SLURM_JOB_ID
	until test -e end-$SLURM_JOB_ID; do sleep 2; done'`

// checkJobScripts checks that the prologue warms a job's dataset, and that the epilogue removes only that job's scratch.
func checkJobScripts(m, _ siteMachine) {
	m.do(`user ana mkdir /scratch/jobs/other /mnt/home/ana/set; user ana sh -c "seq 9 >/mnt/home/ana/set/file"
		job=$(submit -w client1 --comment=warm=/mnt/home/ana/set ` + scratchJob + `)
		until user ana test -e /mnt/home/ana/started-$job && test -e /tmp/hawser-warm-$job; do sleep 2; done
		cat /tmp/hawser-warm-$job; is "$(field /tmp/hawser-warm-$job files)" 1
		user ana touch /mnt/home/ana/end-$job; finished $job
		cat /tmp/hawser-clean-$job; is "$(ls /scratch/jobs)" other`)
}

func checkMPIIO(m, _ siteMachine) {
	program, err := filepath.Abs("testdata/mpiio.py")
	if err != nil {
		m.t.Fatal(err)
	}
	m.do("user ana sh -c 'cat >/mnt/home/ana/mpiio.py' </run/host" + program)
	for _, io := range []string{"ompio", "romio321"} {
		m.do(fmt.Sprintf(`# MPI-IO with %s
			finished $(submit -N 2 --wrap 'for dir in . /scratch; do
				mpirun.openmpi --mca io %[1]s --mca btl self,tcp --mca mpi_yield_when_idle 1 /usr/bin/python3 mpiio.py $dir/%[1]s || exit
			done')`, io))
	}
}

// checkNodeCheck runs the check on client2, with the environment that slurmd gives it.
func checkNodeCheck(controller, node siteMachine) {
	node.do(`# The node check
		check() { env -i SLURMD_NODENAME=client2 /etc/slurm/hawser-check 2>&1 | cat; is "$(sinfo -h -n client2 -o %E)" "$1"; }
		check none
		ip route add blackhole ` + floating(1) + `; check hawser-check
		ip route del blackhole ` + floating(1) + `; stat -f /mnt; check none
		umount /scratch; check hawser-check
		scontrol update NodeName=client2 State=DRAIN Reason=repair; check repair
		mount /scratch; check repair`)
	controller.do("scontrol update NodeName=client2 State=RESUME")
}

// checkTakeover kills the primary controller, and the node of the cluster that it has mounted. The backup must know a running
// job and a held one, and finish both.
func checkTakeover(primary, backup siteMachine) {
	jobs := primary.do(`running=$(submit -w client2 ` + scratchJob + `)
		until user ana test -e /mnt/home/ana/started-$running; do sleep 2; done
		held=$(submit -w client2 --hold -J the-newest-job --wrap true)
		until user slurm grep -q the-newest-job /var/spool/slurmctld/job_state; do sleep 2; done 2>/dev/null
		kill -KILL $(cat /run/slurmctld.pid)
		echo "running=$running held=$held"`)
	primary.c.kill(primary.c.server(floating(0)))
	backup.do("# The takeover\n" + jobs + `
		until grep -q 'Running as primary' /tmp/slurmctld.log; do sleep 2; done
		is "$(squeue -h -S i -o '%i %T' | xargs)" "$running RUNNING $held PENDING"
		test -e /scratch/jobs/$running
		user ana touch /mnt/home/ana/end-$running; finished $running
		scontrol release $held; finished $held
		cat /tmp/hawser-clean-$running; ! ls /scratch/jobs | grep -x $running`)
}
