package systest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	nfsclient "github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// startImportNode starts one node with metrics and a data cache of the given size.
func startImportNode(t *testing.T, clients int, cache string) (*testCluster, testRemote) {
	config := strings.NewReplacer("listen: {", `listen: {metrics: "%[3]s:9420", `, "data: 128MiB", "data: "+cache, "debug", "info").Replace(nodeConfig)
	c := startNodes(t, 1, clients, config)
	c.initCompared("--copies", "1")
	c.joinAll()
	return c, c.addRemote()
}

// TestAgainstRclone compares a cold sequential read of an imported object with rclone's
// download of it. The reader is the Go client, because a test kernel is slower than both.
func TestAgainstRclone(t *testing.T) {
	runs := compareRuns(t)
	const size = 512 << 20
	c, r := startImportNode(t, 0, "512MiB") // the default
	r.put("set/object", objectData(size, 1))
	config := r.configure("rclone.conf", fmt.Sprintf("[lake]\ntype = s3\nprovider = Minio\nenv_auth = false\nregion = us-east-1\nendpoint = %s\naccess_key_id = %s\nsecret_access_key = %s\n",
		r.Endpoint, r.AccessKey, r.SecretKey))
	rclone := func(flags ...string) float64 {
		start := time.Now()
		cmd := c.lab.Command(t.Context(), 1, "rclone", append([]string{"--config", config, "cat", "--discard", "lake:bucket/set/object"}, flags...)...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("rclone: %v: %s", err, out)
		}
		return time.Since(start).Seconds()
	}
	read := func(path string) (took, cpu float64) {
		c.must(1, "dataset", "import", "lake:set", path) // a new import shares no cached data
		use := c.useDuring(1, func() { took = c.readSequentially(path+"/object", size) })
		return took, use.cpu
	}
	rclone()
	read("/main/warm-up") // the cache allocates its memory
	for _, link := range []string{"unshaped", "2500mbit"} {
		if link != "unshaped" {
			if err := c.lab.Shape(r.host, link); err != nil {
				t.Fatal(err)
			}
		}
		var ours, cpus, theirs seconds
		for i := range runs {
			took, cpu := read(fmt.Sprintf("/main/%s-%d", link, i))
			ours, cpus = append(ours, took), append(cpus, cpu)
			theirs = append(theirs, rclone()-rclone("--head", "1")) // without its startup
		}
		t.Logf("%s: Hawser %.0f MiB/s, rclone %.0f MiB/s, ratio %.2f (goal: 0.8); seconds: %.2f and %.2f; the node's CPU seconds: %.2f",
			link, size>>20/ours.median(), size>>20/theirs.median(), theirs.median()/ours.median(), ours, theirs, cpus)
	}
	t.Logf("%.0f S3 requests per read", c.s3Requests()/float64(2*runs+1))
}

// readSequentially reads a file from node 1 with two READs of 1 MiB in flight, and returns the seconds.
func (c *testCluster) readSequentially(path string, size uint64) float64 {
	ctx := c.t.Context()
	must := func(err error) {
		if err != nil {
			c.t.Fatal(err)
		}
	}
	k, err := nfsclient.Dial(ctx, c.lab.HostAddr(1)+":2049", nfsclient.Options{Dial: c.lab.Dial})
	must(err)
	defer k.Close(ctx)
	start := time.Now()
	fh, err := k.Walk(ctx, path)
	must(err)
	f, _, err := k.OpenFH(ctx, fh, proto.ShareAccessRead)
	must(err)
	defer f.Close(ctx)
	var g errgroup.Group
	var total atomic.Uint64
	g.SetLimit(2)
	for off := uint64(0); off < size; off += 1 << 20 {
		g.Go(func() error {
			n, err := f.ReadDiscard(ctx, off, 1<<20)
			total.Add(uint64(n))
			return err
		})
	}
	if must(g.Wait()); total.Load() != size {
		c.t.Fatalf("read %d of %d bytes", total.Load(), size)
	}
	return time.Since(start).Seconds()
}

// TestAgainstSecondEpoch counts the S3 requests of two shuffled passes over a dataset that fits the cache.
func TestAgainstSecondEpoch(t *testing.T) {
	compareRuns(t)
	c, r := startImportNode(t, 1, "256MiB")
	r.fill("set/samples", 500, 110<<10)
	r.fill("set/shards", 4, 20<<20)
	c.must(1, "dataset", "import", "lake:set", "/main/set")
	k := c.client(1, "256M")
	for epoch := 1; epoch <= 2; epoch++ {
		before := c.s3Requests()
		k.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+"; find /mnt/nfs/main/set -type f | shuf | xargs cat >/dev/null; umount /mnt/nfs")
		n := c.s3Requests() - before
		if t.Logf("epoch %d: %.0f S3 requests for 504 files", epoch, n); (n == 0) != (epoch == 2) {
			t.Error("want requests in the first epoch only")
		}
	}
}

// TestAgainstImportSize measures a freshly started node during imports of two sizes.
func TestAgainstImportSize(t *testing.T) {
	compareRuns(t)
	c, r := startImportNode(t, 0, "128MiB")
	admin := func(context.Context, string) (net.Conn, error) { return net.Dial("unix", c.path(1, "admin.sock")) }
	for _, x := range []struct {
		prefix string
		added  int
	}{{"set/part", 10_000}, {"set", 90_000}} {
		for dir := range x.added / 1000 {
			first := fmt.Sprintf("%s/%03d/sample", x.prefix, dir)
			r.put(first, []byte{1})
			for i := range 999 {
				r.Duplicate(first, fmt.Sprint(first, i))
			}
		}
		c.stop(1)
		c.start(1)
		c.waitHealthy(testtier.Guard)
		path, start, heap, out := fmt.Sprint("/main/", x.added), time.Now(), 0.0, ""
		c.must(1, "dataset", "import", "lake:"+x.prefix, path, "--no-wait")
		c.wait(30*time.Minute, "the import", func() error {
			heap = max(heap, c.sumOfLines(admin, "http://hawser/debug/pprof/heap?gc=1&debug=1", "# HeapAlloc ="))
			if out = c.must(1, "dataset", "status", path); !strings.Contains(out, ": done") {
				time.Sleep(400 * time.Millisecond) // each sample forces a garbage collection
				return errors.New(out)
			}
			return nil
		})
		t.Logf("%s in %.0f s: peak live heap %.0f MiB, resident %.0f MiB with the 64 MiB metadata cache",
			firstLine(out), time.Since(start).Seconds(), heap/(1<<20), c.firstNodeMetric("process_resident_memory_bytes")/(1<<20))
	}
}

// fill stores n objects of one size, 250 to a directory.
func (r testRemote) fill(prefix string, n, size int) {
	g, ctx := errgroup.WithContext(r.c.t.Context())
	g.SetLimit(16)
	for i := range n {
		g.Go(func() error {
			_, err := objstore.PutBytes(ctx, r.Store, fmt.Sprintf("%s/%04d/%07d", prefix, i/250, i), objectData(size, byte(i)))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		r.c.t.Fatal(err)
	}
}

func (c *testCluster) s3Requests() float64 { return c.firstNodeMetric("hawser_remote_requests_total") }

func (c *testCluster) firstNodeMetric(name string) float64 { return c.metric(1, name) }

// metric returns the sum of node i's metrics whose names begin with name.
func (c *testCluster) metric(i int, name string) float64 {
	return c.sumOfLines(c.lab.Dial, "http://"+c.lab.HostAddr(i)+":9420/metrics", name)
}

// sumOfLines fetches a page and adds up the numbers at the ends of the lines with a prefix.
func (c *testCluster) sumOfLines(dial func(context.Context, string) (net.Conn, error), url, prefix string) (sum float64) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) }}
	response, err := (&http.Client{Transport: transport}).Get(url)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil || !strings.Contains(string(page), "\n"+prefix) {
		c.t.Fatalf("%s has no %q: %v", url, prefix, err)
	}
	for line := range strings.SplitSeq(string(page), "\n") {
		if n, err := strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:], 64); err == nil && strings.HasPrefix(line, prefix) {
			sum += n
		}
	}
	return sum
}
