package faulttest

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestGrowth checks that growthTable names every NFSv4 operation, admin call and job. In the full tier,
// it runs the table on a cluster of size N and on a cluster of size 10 N, and compares the counts of each row.
func TestGrowth(t *testing.T) {
	table := growthTable(&grown{})
	checkGrowthCoverage(t, table)
	if !testtier.Full() {
		return
	}
	testtier.Mutation(t)
	var small, large []effort
	scenario(t, "N", testtier.Seed(t), func(c *testCluster) { growTo(c, grownSize).runTable(&small) })
	scenario(t, "10N", testtier.Seed(t), func(c *testCluster) { growTo(c, 10*grownSize).runTable(&large) })
	for i := range min(len(small), len(large)) {
		if row := table[i]; row.covers != "" {
			row.compare(t, small[i], large[i])
		}
	}
}

// A growth says how the cost of some work may follow the size of the cluster.
type growth struct {
	name    string
	factor  float64 // by which each count may rise at ten times the size
	records int64   // that may be read beyond that
}

var (
	constant = growth{name: "constant", factor: 1.5}
	byChange = growth{name: "by the change", factor: 1.5} // the row makes the same change at both sizes
	linear   = growth{name: "linear", factor: 15}
	// whileIdle is constant for the idle work itself, which the other rows do not count.
	whileIdle = growth{name: "constant while idle", factor: 1.5}
)

// bySnapshots is byChange for work that also reads some records for each snapshot. volume.MaxSnapshots bounds that cost.
func bySnapshots(records int64) growth {
	return growth{name: "by the change and the snapshots", factor: 1.5, records: records * 10 * grownSize / grownSnapshotEvery}
}

// A growthRow is one piece of work. The rows run in order, and may use what earlier rows have made.
type growthRow struct {
	// covers lists operations, calls and jobs, separated by commas. A remark may follow after a colon.
	// It is empty in a row that only prepares the next rows.
	covers string
	growth growth
	run    func() error
}

func (r growthRow) names() []string {
	if r.covers == "" {
		return nil
	}
	list, _, _ := strings.Cut(r.covers, ": ")
	return strings.Split(list, ", ")
}

// growthCounters lists what is counted, for all nodes together. The slack allows for the timing of background
// work. Work that visits each file, extent or blob once reads 900 more records in the larger cluster.
var growthCounters = [...]struct {
	name  string
	slack int64
	read  func(*grown) int64
}{
	recordCounter: {"records", 150, func(g *grown) int64 { return g.records.Load() }},
	{"commits", 10, (*grown).commits},
	{"segment reads", 5, (*grown).segmentReads},
	{"bucket requests", 5, (*grown).bucketRequests},
	{"KiB from the bucket", 4, func(g *grown) int64 { return g.bucket.bytesRead.Load() >> 10 }},
}

const (
	recordCounter = 0
	// idleSlack is how many records an idle cluster may read in a second beyond its measured rate.
	idleSlack = 150
)

// An effort is what a row has cost.
type effort struct {
	counts  [len(growthCounters)]int64 // without the records that an idle cluster reads in the same time
	seconds int64                      // at which the periodic jobs have run
}

func (r growthRow) compare(t *testing.T, small, large effort) {
	t.Logf("%v, then %v (%s): %s", small, large, r.growth.name, r.covers)
	for i, counter := range growthCounters {
		limit := int64(r.growth.factor * float64(small.counts[i]+counter.slack))
		if i == recordCounter {
			limit += r.growth.records + idleSlack*large.seconds
		}
		if large.counts[i] > limit {
			t.Errorf("%s: %d %s at N and %d at 10 N, but the declared growth is %s", r.covers, small.counts[i], counter.name, large.counts[i], r.growth.name)
		}
	}
}

// A grown is a cluster whose directory /main/old has a certain size and age.
type grown struct {
	*testCluster
	records atomic.Int64
	server  *machine        // leads the volume, and receives all requests
	admin   api.Endpoints   // of server
	called  map[string]bool // the admin calls of the current row
	nfs     *client.Client

	old   client.FH    // has N files
	spool client.FH    // has had N files
	big   *client.File // has N extents, each in its own blob
	log   *client.File // has been opened and locked N times
	work  client.FH    // has the same few files at both sizes
}

const (
	grownSize          = 100 // N
	grownSnapshotEvery = 5
	grownExtent        = 20 << 10
	grownStride        = 4 << 20 // keeps packing from joining the extents
)

// growTo forms a cluster with n files, extents, blobs, removed files and past opens. Its segments
// and snapshots are proportional to n.
func growTo(c *testCluster, n int) *grown {
	const never = 1000 * time.Hour
	c.rng = newRand("growth", testtier.Seed(c.t)) // both sizes get the same leader
	c.options, c.bucket = options{}, newBucket(1)
	c.collect = collect.Pace{Garbage: time.Second, Rest: never, Soon: never} // the search for orphans has its own row
	c.tune = func(cfg *conf.Config) {
		cfg.Node.Rack = "rack-" + cfg.Node.Name // so that each status judges the racks
		cfg.Raft = conf.Default().Raft          // frequent Raft snapshots would remove the deleted keys
		cfg.Raft.Reserve, cfg.Raft.CompareEvery = 0, never
		cfg.EC.After, cfg.EC.Every, cfg.Pack.After, cfg.Pack.Every = time.Second, time.Second, time.Second, time.Second
		cfg.Store.SegmentSize, cfg.Store.FreeDelay = smallSegment, time.Second
		cfg.NFS.Lease = 10 * time.Second
		cfg.Migrate.Directories = []string{path.Join(c.dir, migrationSources)}
	}
	g := &grown{testCluster: c, called: map[string]bool{}}
	g.server = c.found(3)
	c.clients = c.lan.Boot(clientAddr)
	c.load = &workload{c: c, cancel: func() {}}
	g.connectAdmin()
	c.must(errOf(g.admin.SetClass(c.ctx(), api.Class{Path: "/main", Copies: 2})))
	g.nfs, g.old = mountNewDirectory(c, g.server, "old")
	ctx, cancel := context.WithCancel(context.Background())
	c.load.cancel = cancel
	c.load.wg.Go(func() {
		defer g.nfs.Abort()
		for wait.NextTick(ctx, 2*time.Second) {
			_ = calls4{g.nfs}.renew(ctx) // the next row meets a lasting error too
		}
	})
	g.spool = c.load.mkdir(g.nfs, g.old, "spool")
	g.big, g.log = g.create(g.old, "big"), g.create(g.old, "log")
	g.work = g.smallTree("work")
	for i := range n {
		g.age(i)
	}
	time.Sleep(30 * time.Second) // the jobs finish
	if blobs := c.checkStored().Blobs; int(blobs) < n {
		c.fail("the cluster has only %d blobs, want %d", blobs, n)
	}
	return g
}

// age adds the i-th unit of size and age.
func (g *grown) age(i int) {
	ctx, name := g.ctx(), fmt.Sprint("f", i)
	g.must(writeNewFile(g.testCluster, g.nfs, g.old, name, 0))
	g.must(writeNewFile(g.testCluster, g.nfs, g.spool, name, 0))
	g.must(errOf(g.nfs.Remove(ctx, g.spool, name)))
	g.must(g.write(g.big, uint64(i)*grownStride, grownExtent))
	g.must(g.reopenLog())
	if i%grownSnapshotEvery == 0 {
		g.must(errOf(g.admin.CreateSnapshot(ctx, api.SnapshotRequest{Volume: "main", Name: fmt.Sprint("s", i)})))
	}
}

func (g *grown) connectAdmin() {
	for _, r := range api.Routes {
		in := func(e *api.Endpoints) reflect.Value { return reflect.ValueOf(e).Elem().FieldByName(r.Name) }
		in(&g.admin).Set(reflect.MakeFunc(r.Type, func(args []reflect.Value) []reflect.Value {
			g.called[r.Name] = true
			return in(&g.server.node.Backend().Endpoints).Call(args)
		}))
	}
}

func (g *grown) create(dir client.FH, name string) *client.File {
	f, err := g.nfs.CreateFile(g.ctx(), dir, name, 0o644)
	g.must(err)
	return f
}

func (g *grown) write(f *client.File, offset uint64, size int) error {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(g.rng.Uint32())
	}
	return errOf(f.Write(g.ctx(), offset, data, proto.FileSync))
}

// smallTree creates a directory of /main with three files.
func (g *grown) smallTree(name string) client.FH {
	parent, err := g.nfs.Walk(g.ctx(), path.Dir("main/"+name))
	g.must(err)
	dir := g.load.mkdir(g.nfs, parent, path.Base(name))
	for _, base := range []string{"a", "b", "c"} {
		f := g.create(dir, base)
		g.must(g.write(f, 0, 300<<10))
		g.must(f.Close(g.ctx()))
	}
	return dir
}

var firstByte = client.Range{Type: proto.WriteLt, Length: 1}

// reopenLog opens, locks, unlocks and closes the log as a new owner.
func (g *grown) reopenLog() error {
	ctx := g.ctx()
	f, _, err := g.nfs.OpenFH(ctx, g.log.FH(), proto.ShareAccessBoth)
	if err != nil {
		return err
	}
	owner := fmt.Sprint(g.rng.Uint64())
	g.must(f.Lock(ctx, owner, firstByte))
	g.must(f.Unlock(ctx, owner, firstByte))
	return f.Close(ctx)
}

// mountAgain connects a further client, and disconnects it.
func (g *grown) mountAgain(v40 bool) error {
	addr := netip.AddrPortFrom(g.server.addr, nfsPort).String()
	nfs, err := client.Dial(g.ctx(), addr, client.Options{Dial: g.clients.Dial, V40: v40})
	if err != nil {
		return err
	}
	return nfs.Close(g.ctx())
}

func (g *grown) commits() (applied int64) {
	for _, m := range g.running() {
		if replica, err := m.node.Member().Replica(mainVolume); err == nil {
			applied = max(applied, int64(replica.Group.Applied()))
		}
	}
	return applied
}

func (g *grown) segmentReads() (reads int64) {
	for _, m := range g.built {
		reads += m.store.segmentReads.Load()
	}
	return reads
}

func (g *grown) bucketRequests() (requests int64) {
	for _, op := range []objstore.Op{objstore.OpRead, objstore.OpPut, objstore.OpStat, objstore.OpList, objstore.OpDelete} {
		requests += int64(g.bucket.Count(op))
	}
	return requests
}

// runTable appends the effort of each row, so that a fatal failure leaves those of the earlier rows.
func (g *grown) runTable(efforts *[]effort) {
	defer mutation.CountRecords(&g.records)()
	time.Sleep(20 * time.Second)
	idleRate := g.records.Load() / 20
	for i, row := range growthTable(g) {
		// Periodic jobs run at whole seconds, so a short row that begins between them counts only its own work.
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1300 * time.Millisecond)))
		clear(g.called)
		began := time.Now().Unix()
		var e effort
		for k, counter := range growthCounters {
			e.counts[k] = -counter.read(g)
		}
		if err := row.run(); err != nil {
			g.t.Errorf("row %d (%s) fails: %v", i, row.covers, err)
		}
		time.Sleep(10 * time.Millisecond) // the followers apply the last command
		for k, counter := range growthCounters {
			e.counts[k] += counter.read(g)
		}
		e.seconds = time.Now().Unix() - began
		if row.growth != whileIdle {
			e.counts[recordCounter] = max(0, e.counts[recordCounter]-idleRate*e.seconds)
		}
		*efforts = append(*efforts, e)
		for _, r := range api.Routes {
			if slices.Contains(row.names(), r.Name) && !g.called[r.Name] {
				g.t.Errorf("row %d (%s) does not call %s", i, row.covers, r.Name)
			}
		}
	}
}

// checkGrowthCoverage compares the names in a table and in growthExemptions with those in the product.
func checkGrowthCoverage(t *testing.T, table []growthRow) {
	product := jobNames(t)
	for _, r := range api.Routes {
		product = append(product, r.Name)
	}
	for op := proto.OpAccess; op <= proto.MaxOp42; op++ {
		product = append(product, op.String())
	}
	var declared []string
	for _, row := range table {
		declared = append(declared, row.names()...)
	}
	for _, names := range growthExemptions {
		declared = append(declared, names...)
	}
	for _, name := range product {
		if !slices.Contains(declared, name) {
			t.Errorf("%q has no declared growth: add a row to growthTable", name)
		}
	}
	for _, name := range declared {
		if !slices.Contains(product, name) {
			t.Errorf("%q has a declared growth, but is no operation, admin call or job", name)
		}
	}
}

// jobNames finds the jobs in the source, because a node lists only those that it runs at the moment.
// A type of job record is named like "backup record".
func jobNames(t *testing.T) (names []string) {
	recordType := regexp.MustCompile(`(?m)^(?:const |\t)(?:\w*JobType|Type[A-Z]\w*) += "([^"]+)"`)
	namedByCall := regexp.MustCompile(`(?:startJob\(|job\.Name[\w., ]* = )"([^"]+)"`)
	visit := func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		data, err := os.ReadFile(name)
		text := string(data)
		if strings.Contains(name, "/internal/jobs/") {
			for _, match := range recordType.FindAllStringSubmatch(text, -1) {
				names = append(names, match[1]+" record")
			}
		}
		if strings.Contains(text, "runner.Job") || strings.Contains(text, "startJob(") {
			for _, match := range namedByCall.FindAllStringSubmatch(text, -1) {
				names = append(names, match[1])
			}
			names = append(names, namesInJobLiterals(t, name, text)...)
		}
		return err
	}
	for _, tree := range []string{"cluster", "cmd", "datastore", "internal", "nfsd", "vfs"} {
		if err := filepath.WalkDir(filepath.Join("../../../../..", tree), visit); err != nil {
			t.Fatal(err)
		}
	}
	return names
}

// namesInJobLiterals returns the Name of each literal of a runner.Job. A name that is no string
// literal is returned as it is written, unless it is the parameter of startJob.
func namesInJobLiterals(t *testing.T, fileName, text string) (names []string) {
	file, err := parser.ParseFile(token.NewFileSet(), fileName, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	written := func(e ast.Expr) string { return text[e.Pos()-file.FileStart : e.End()-file.FileStart] }
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return n.Name.Name != "startJob"
		case *ast.CompositeLit:
			fields := map[string]string{}
			for _, element := range n.Elts {
				if pair, ok := element.(*ast.KeyValueExpr); ok {
					fields[written(pair.Key)] = written(pair.Value)
				}
			}
			isJob := fields["Step"] != "" || n.Type != nil && written(n.Type) == "runner.Job"
			if isJob && fields["Name"] != "" {
				names = append(names, strings.Trim(fields["Name"], `"`))
			}
		}
		return true
	})
	return names
}
