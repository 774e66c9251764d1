package lin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hawserfs/hawser/internal/testutil/serverproc"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/kclient"
)

// identities is how many floating addresses there are.
const identities = 2

func floating(i int) string { return fmt.Sprintf("%s.%d", kclient.Subnet, 50+i) }

// labName is the environment variable that names the lab on whose bridge this process runs.
const labName = "HAWSER_LIN_LAB"

// testMessage matches the first line of what a test logs. The nodes' logs would hide those lines.
var testMessage = regexp.MustCompile(`\w+_test\.go:\d+: .*`)

// runInLab reruns the test in a child process on the bridge of a lab with three hosts, between
// which floating addresses can move. It returns the lab in the child, and nil in the parent.
func runInLab(t *testing.T) *kclient.Lab {
	t.Helper()
	if name := os.Getenv(labName); name != "" {
		return kclient.OpenLab(name, 3, 0)
	}
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root, for floating addresses")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		testtier.Missing(t, "the package iproute2")
	}
	name := fmt.Sprintf("lin%d", os.Getpid())
	lab, err := kclient.NewLab(name, 3, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := lab.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx := t.Context()
	if end, ok := t.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-10*time.Second))
		defer cancel()
	}
	serverproc.DependOnSource(t)
	cmd := lab.Command(ctx, 0, os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = append(os.Environ(), labName+"="+name)
	var said bytes.Buffer
	cmd.Stdout = &said
	if testing.Verbose() {
		cmd.Stdout = io.MultiWriter(&said, os.Stdout)
	}
	cmd.Stderr = cmd.Stdout
	err = cmd.Run()
	switch {
	case err != nil:
		if !testing.Verbose() {
			t.Log(said.String())
		}
		messages := testMessage.FindAllString(said.String(), -1)
		t.Errorf("at the bridge: %v, after these messages:\n%s", err, strings.Join(messages[max(0, len(messages)-15):], "\n"))
	case !strings.Contains(said.String(), "--- PASS: "+t.Name()):
		t.Errorf("at the bridge nothing was tested:\n%s", said.String())
	}
	return nil
}

// A scene holds the files that the survivors work on during one part of the test.
type scene struct {
	trees [][]client.FH // the directories of each tree
	share []client.FH
	lock  client.FH
}

// The numbers of clients that work on names, share reservations and locks.
const (
	trees      = 2
	treeEach   = 4
	shareCount = 4
	lockCount  = Owners / 2
)

func makeScene(t *testing.T, name string) (sc scene) {
	t.Helper()
	for i := range trees {
		sc.trees = append(sc.trees, makePlace(t, floating(0)+":2049", "main", fmt.Sprint(name, "-", i), proto.FileSync).dirs)
	}
	p := makePlace(t, floating(1)+":2049", "main", name, proto.FileSync)
	sc.share = p.files
	ctx, cancel := context.WithTimeout(context.Background(), answerWithin)
	defer cancel()
	c, err := client.Dial(ctx, floating(1)+":2049", client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	f, err := c.CreateFile(ctx, p.dirs[0], "locked", 0o666)
	if err == nil {
		sc.lock = f.FH()
		err = errors.Join(f.Close(ctx), c.Close(ctx))
	}
	if err != nil {
		t.Fatal(err)
	}
	return sc
}

// play starts clients of all floating addresses on a scene. Forgetful clients work only on names.
func play(cr *crew, sc scene, seed uint64, forgetful bool) (names, shared, locked *workload) {
	var longest atomic.Int64
	cr.t.Cleanup(func() {
		cr.t.Logf("the longest operation took %v", time.Duration(longest.Load()).Round(time.Millisecond))
	})
	id := 0
	add := func(load *workload, work job) {
		s := &survivor{
			t: cr.t, id: id, addr: floating(id%identities) + ":2049", opt: client.Options{Minor: uint32(1 + id/2%2)},
			rng: rand.New(rand.NewPCG(seed, uint64(id))), rec: load.rec, work: work, done: &load.answered, longest: &longest, forgetful: forgetful,
		}
		id++
		cr.start(s.run)
	}
	names = cr.addWorkload("names", 300)
	for i := range trees * treeEach {
		add(names, &treeWorker{tree: i / treeEach, dirs: sc.trees[i/treeEach]})
	}
	if forgetful {
		return names, nil, nil
	}
	shared = cr.addWorkload("share reservations", 100)
	for i := range shareCount {
		add(shared, &shareWorker{owner: i, files: sc.share})
	}
	locked = cr.addWorkload("locks", 100)
	for i := range lockCount {
		add(locked, &lockWorker{first: 2 * i, fh: sc.lock})
	}
	return names, shared, locked
}

// TestFailover runs clients of two floating addresses that create, remove, rename and link
// files, open them with deny modes, and lock them. Meanwhile the addresses move, and their nodes
// are killed, frozen, partitioned and drained. Each client retransmits unanswered requests, so
// every operation has a known outcome, and the history must be linearizable. It reads the same
// environment variables as TestCluster.
func TestFailover(t *testing.T) {
	testtier.FullOnly(t)
	lab := runInLab(t)
	if lab == nil {
		return
	}
	seed := chooseSeed(t)
	c := startCluster(t, lab)
	for i := range identities {
		c.must(0, "address", "add", floating(i)+"/24")
	}
	c.served()

	t.Run("the check detects clients that send new requests instead of repeating old ones", func(t *testing.T) {
		// A lost reply affects a history only by chance, so this may take several tries.
		findViolation(t, "names", Trees, func(try uint64) *Recorder {
			cr := newCrew(t)
			names, _, _ := play(cr, makeScene(t, fmt.Sprint("forgetful-", try)), seed+try, true)
			cr.finish()
			return names.rec
		})
	})

	eachPart(t, func(part uint64) {
		cr := newCrew(t)
		names, shared, locked := play(cr, makeScene(t, fmt.Sprint("part-", part)), seed+part, false)
		cr.endure(rand.New(rand.NewPCG(seed, part)), c.injectFailover)
		for _, x := range []struct {
			what  string
			model porcupine.Model
			rec   *Recorder
		}{{"names", Trees, names.rec}, {"share reservations", Shares, shared.rec.With(Excused)}, {"locks", Locks, locked.rec}} {
			if !check(t, x.what, x.model, x.rec) {
				t.Errorf("operations on %s are not linearizable", x.what)
				show(t, x.model, x.rec)
			}
		}
		c.healthy()
	})
}

// holder returns the node that serves a floating address, according to node at.
func (c *testCluster) holder(at int, address string) (int, error) {
	out, err := c.admin(at, "address", "list", "-o", "json")
	if err != nil {
		return 0, err
	}
	var list []struct{ Address, Node string }
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		return 0, err
	}
	for _, a := range list {
		if strings.HasPrefix(a.Address, address+"/") && a.Node != "" {
			var n int
			_, err := fmt.Sscanf(a.Node, "n%d", &n)
			return n - 1, err
		}
	}
	return 0, fmt.Errorf("nobody serves %s: %s", address, out)
}

// served waits until all addresses are served.
func (c *testCluster) served() {
	c.t.Helper()
	for i := range identities {
		testtier.Retry(c.t, floating(i), func() error {
			_, err := c.holder(0, floating(i))
			return err
		})
	}
}

// injectFailover moves a floating address or injects a fault, mostly into a node that serves such an
// address. It leaves all nodes running.
func (c *testCluster) injectFailover(rng *rand.Rand, long time.Duration) {
	// try runs a command that may be refused while the cluster is still recovering.
	try := func(i int, args ...string) {
		if out, err := c.admin(i, args...); err != nil {
			c.t.Logf("%v: %s", err, out)
		}
	}
	i, address := rng.IntN(len(c.nodes)), floating(rng.IntN(identities))
	if h, err := c.holder(i, address); err == nil && rng.IntN(4) > 0 {
		i = h
	}
	other := (i + 1 + rng.IntN(len(c.nodes)-1)) % len(c.nodes)
	switch rng.IntN(7) {
	case 0:
		c.t.Logf("node %d is killed", i+1)
		c.kill(i)
		pause(rng, 100*time.Millisecond, 2500*time.Millisecond)
		c.start(i)
	case 1:
		c.t.Logf("node %d is frozen for up to %v", i+1, long)
		c.signal(i, syscall.SIGSTOP)
		pause(rng, long/4, long)
		c.signal(i, syscall.SIGCONT)
	case 2:
		way := rng.IntN(4)
		in, out := way != 1, way != 2
		c.t.Logf("node %d is cut off from the others for up to %v (to it %v, from it %v)", i+1, long, in, out)
		c.net.cut(i, in, out)
		pause(rng, long/4, long)
		c.net.heal(i)
	case 3:
		c.t.Logf("node %d's cable is pulled for up to %v", i+1, long)
		if err := c.lab.Cut(i + 1); err != nil {
			c.t.Error(err)
		}
		pause(rng, long/4, long)
		if err := c.lab.Heal(i + 1); err != nil {
			c.t.Error(err)
		}
	case 4:
		c.t.Logf("node %d is drained", i+1)
		try(other, "address", "drain", fmt.Sprint("n", i+1))
		pause(rng, 200*time.Millisecond, 2*time.Second)
		try(other, "address", "undrain", fmt.Sprint("n", i+1))
	default:
		c.t.Logf("%s moves to node %d", address, other+1)
		try(i, "address", "move", address, fmt.Sprint("n", other+1))
	}
}
