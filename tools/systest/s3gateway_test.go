package systest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// TestS3Gateway runs versitygw on two kernel clients with the commands of docs/object-storage.md, and
// checks what that page says about it. The first client mounts a floating address, and the second
// mounts a node that never has that address.
func TestS3Gateway(t *testing.T) {
	testtier.FullOnly(t)
	program, err := exec.LookPath("versitygw")
	if err != nil {
		testtier.Missing(t, "versitygw, which `make test-full` builds")
	}
	t.Parallel()
	c := startClusterOf(t, 3, 2, strings.Replace(nodeConfig, "listen: {", `listen: {metrics: "%[3]s:9420", `, 1))
	c.must(1, "address", "add", floating(0)+"/24")
	first := c.server(floating(0))
	second := first%3 + 1
	third := second%3 + 1
	a, b := c.startGateway(1, program, floating(0)), c.startGateway(2, program, c.lab.HostAddr(third))
	a.run(testtier.Guard, "cd /mnt/nfs/s3; install -d -o 1500 -g 1500 strict relaxed small")
	c.must(1, "class", "set", "/main/s3/relaxed", "consistency=relaxed")
	// A node exports its count of NFS bytes only after its first request.
	for _, n := range c.nodes {
		mount := "mount -t nfs4 -o X-mount.mkdir " + c.lab.HostAddr(n.i) + ":/main /mnt/node"
		b.run(testtier.Guard, mount+"; echo >/mnt/node/first; umount /mnt/node")
	}

	checkS3AndNFS(a, b)
	checkUploadInParts(a, b, "strict", first, second)
	checkUploadInParts(a, b, "relaxed", second, first)
	checkConditionalWrites(a, b)
	checkUploadQuota(a)
	checkUploadsAreDurable(a, b)
	c.check()
}

// A gateway is a kernel client that runs versitygw.
type gateway struct {
	*client
	host string
	s3   *minio.Core
}

// gatewayCommands returns the manual's commands that start a gateway and that use it.
func (c *testCluster) gatewayCommands() (serve, use string) {
	_, section, _ := strings.Cut(c.readFile("../../docs/object-storage.md"), "\n## Serving files over S3\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) != 2 {
		c.t.Fatalf("the manual has %d blocks of commands for the gateway, want 2", len(blocks))
	}
	return blocks[0][1], blocks[1][1]
}

// startGateway boots client i, and starts a gateway on its mount of an address. The guest has no route
// out of the lab. The S3 client has fixed keys, a fixed region and no proxy, and dials only the gateway.
func (c *testCluster) startGateway(i int, program, address string) *gateway {
	g := &gateway{client: c.client(i, "512M"), host: kclient.GuestAddr(i)}
	endpoint := g.host + ":7070"
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return c.lab.Dial(ctx, endpoint) }
	var err error
	g.s3, err = minio.NewCore(endpoint, &minio.Options{
		Creds: credentials.NewStaticV4("KEY", "SECRET", ""), Region: "us-east-1", BucketLookup: minio.BucketLookupPath,
		Transport:  &http.Transport{DialContext: dial, DisableKeepAlives: true, ResponseHeaderTimeout: testtier.Guard},
		MaxRetries: 1, // a second attempt would hide an error
	})
	c.noError(err)

	// With a low limit of dirty pages, the kernel writes to the server before an upload ends.
	g.run(testtier.Guard, "echo 65536 >/proc/sys/vm/dirty_background_bytes; install -D /mnt/host"+program+" /tmp/bin/versitygw")
	serve, _ := c.gatewayCommands()
	// A mount on /mnt itself would hide the guest's /mnt/host.
	serve = strings.NewReplacer("ADDRESS", address, "HOST", g.host, "/mnt", "/mnt/nfs").Replace(serve)
	g.start(10*testtier.Guard, "PATH=/tmp/bin:$PATH; exec >/tmp/gateway.log 2>&1\n"+serve) // it ends with the guest
	c.t.Cleanup(func() {
		if c.t.Failed() {
			log, err := g.tryQuietly(testtier.Guard, "tail -n 30 /tmp/gateway.log")
			c.t.Logf("the log of gateway %d (%v):\n%s", i, err, log)
		}
	})
	c.wait(testtier.Guard, "the gateway", func() error {
		_, err := g.s3.ListBuckets(c.t.Context())
		return err
	})
	return g
}

func (g *gateway) put(bucket, key string, data []byte, options minio.PutObjectOptions) (minio.UploadInfo, error) {
	return g.s3.PutObject(g.t.Context(), bucket, key, bytes.NewReader(data), int64(len(data)), "", "", options)
}

func (g *gateway) putPart(bucket, key, upload string, number int, data io.Reader, size int) (minio.CompletePart, error) {
	part, err := g.s3.PutObjectPart(g.t.Context(), bucket, key, upload, number, data, int64(size), minio.PutObjectPartOptions{})
	return minio.CompletePart{PartNumber: number, ETag: part.ETag}, err
}

// wantObject checks the contents of an object, and returns its metadata.
func (g *gateway) wantObject(bucket, key string, want []byte) minio.ObjectInfo {
	g.t.Helper()
	body, info, _, err := g.s3.GetObject(g.t.Context(), bucket, key, minio.GetObjectOptions{})
	g.c.noError(err)
	defer body.Close()
	got, err := io.ReadAll(body)
	g.c.noError(err)
	if !bytes.Equal(got, want) {
		g.t.Fatalf("%s/%s has %d bytes that differ from the expected %d", bucket, key, len(got), len(want))
	}
	return info
}

// wantKeys checks the listing of a bucket.
func (g *gateway) wantKeys(bucket string, want ...string) {
	g.t.Helper()
	list, err := g.s3.ListObjectsV2(bucket, "", "", "", "", 1000)
	g.c.noError(err)
	var got []string
	for _, object := range list.Contents {
		got = append(got, object.Key)
	}
	if !slices.Equal(got, want) {
		g.t.Errorf("%s lists %q, want %q", bucket, got, want)
	}
}

// seededData returns random bytes that depend on a name.
func seededData(name string, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(data) // it never fails
	return data
}

// checkS3AndNFS checks that each protocol reads what the other has written through another node, and
// the manual's limits for ETags, symbolic links and snapshots.
func checkS3AndNFS(a, b *gateway) {
	t, c := a.t, a.c
	_, use := c.gatewayCommands()
	b.run(testtier.Guard, "cd /tmp; seq 100000 >cat.jpg\n"+strings.ReplaceAll(use, "HOST", a.host)+`
		cmp cat.jpg copy.jpg
		cmp cat.jpg /mnt/nfs/s3/photos/2026/cat.jpg
		test $(stat -c %u:%g /mnt/nfs/s3/photos/2026/cat.jpg) = 1500:1500`)

	// The gateway lists an object's parts in one extended attribute, which can be as large as Linux allows.
	b.run(testtier.Guard, "cd /mnt/nfs; touch attribute; setfattr -n user.parts -v $(printf %065536d 1) attribute")
	a.run(testtier.Guard, "cd /mnt/nfs; test $(getfattr --only-values -n user.parts attribute | wc -c) = 65536")

	written := []byte(b.run(testtier.Guard, `cd /mnt/nfs/s3/photos
		echo outside >../../outside; ln -s ../../outside link
		seq 300000 | tee written`))
	if info := a.wantObject("photos", "written", written); info.ETag != "" {
		t.Errorf("a file that was written over NFS has the ETag %s", info.ETag)
	}
	_, _, _, err := a.s3.GetObject(t.Context(), "photos", "link", minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code != "AccessDenied" {
		t.Errorf("a link out of the bucket: got %v, want AccessDenied", err)
	}

	old, err := a.put("photos", "note", []byte("old\n"), minio.PutObjectOptions{UserMetadata: map[string]string{"Camera": "pinhole"}})
	c.noError(err)
	b.run(testtier.Guard, "echo new >/mnt/nfs/s3/photos/note")
	if info := a.wantObject("photos", "note", []byte("new\n")); info.ETag != old.ETag || info.UserMetadata["Camera"] != "pinhole" {
		t.Errorf("after a change in place, got the ETag %s and %v, want %s and the camera", info.ETag, info.UserMetadata, old.ETag)
	}

	c.must(1, "snapshot", "create", "/main", "monday")
	c.noError(a.s3.RemoveObject(t.Context(), "photos", "note", minio.RemoveObjectOptions{}))
	b.wantObject("photos", ".snapshot/monday/note", []byte("new\n"))
	b.wantKeys("photos", "2026/cat.jpg", "written")
}

// checkUploadInParts uploads an object through both gateways, and moves a's address between two nodes
// in the middle of the first part. The parts begin and end both at and off the boundaries of blocks.
// Joining them must move no data, and b must then read the whole object.
func checkUploadInParts(a, b *gateway, bucket string, from, to int) {
	t, c := a.t, a.c
	const key = "joined"
	sizes := []int{8 << 20, 5<<20 + 1, 5_500_000, 100}
	upload, err := a.s3.NewMultipartUpload(t.Context(), bucket, key, minio.PutObjectOptions{})
	c.noError(err)
	start := c.dataTraffic()
	whole := seededData(bucket, sizes[0])
	parts := []minio.CompletePart{a.putPartDuringMove(bucket, key, upload, whole, from, to)}
	for i, size := range sizes[1:] {
		data := seededData(fmt.Sprint(bucket, i), size)
		part, err := []*gateway{b, a}[i%2].putPart(bucket, key, upload, i+2, bytes.NewReader(data), size)
		c.noError(err)
		parts = append(parts, part)
		whole = append(whole, data...)
	}
	uploaded := c.dataTraffic()
	_, err = a.s3.CompleteMultipartUpload(t.Context(), bucket, key, upload, parts, minio.PutObjectOptions{})
	c.noError(err)
	sending, joining := uploaded.since(start), c.dataTraffic().since(uploaded)
	t.Logf("%s: %d bytes; sending the parts: %+v; joining them: %+v", bucket, len(whole), sending, joining)
	if sending.nfs < len(whole) || sending.stored < len(whole) {
		t.Errorf("%s: the counters have missed the parts", bucket)
	}
	// Packing can store the short ends of parts in the meantime, which is far less than a part.
	if joining.nfs > 0 || joining.stored > 1<<20 {
		t.Errorf("%s: the parts were copied", bucket)
	}
	b.wantObject(bucket, key, whole)
	b.run(testtier.Guard, fmt.Sprintf(`cd /mnt/nfs/s3/%s
		echo '%x  %s' | sha256sum -c
		test -z "$(find .sgwtmp -type f)"`, bucket, sha256.Sum256(whole), key))
}

// putPartDuringMove uploads part 1, and moves the floating address once its node has received some
// of the data. The new node must receive data too.
func (g *gateway) putPartDuringMove(bucket, key, upload string, data []byte, from, to int) minio.CompletePart {
	c := g.c
	oldNode, newNode := c.metric(from, nfsBytesMetric), c.metric(to, nfsBytesMetric)
	half := len(data) / 2
	rest, sender := io.Pipe()
	defer sender.Close()
	var part minio.CompletePart
	var putErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		part, putErr = g.putPart(bucket, key, upload, 1, io.MultiReader(bytes.NewReader(data[:half]), rest), len(data))
		rest.Close()
	})
	c.wait(testtier.Guard, "the first half of the part", func() error {
		if c.metric(from, nfsBytesMetric) == oldNode {
			return fmt.Errorf("node %d has received nothing", from)
		}
		return nil
	})
	c.must(from, "address", "move", floating(0), fmt.Sprint("n", to))
	c.wait(testtier.Guard, "the address to move", func() error {
		if node := c.server(floating(0)); node != to {
			return fmt.Errorf("it is on node %d", node)
		}
		return nil
	})
	_, sendErr := sender.Write(data[half:])
	sender.Close()
	wg.Wait()
	c.noError(errors.Join(putErr, sendErr))
	if c.metric(to, nfsBytesMetric) == newNode {
		g.t.Errorf("node %d has received nothing of the part", to)
	}
	return part
}

const nfsBytesMetric = "hawser_nfs_bytes_total"

// traffic counts the bytes that clients have read or written, and those written to the disks.
type traffic struct{ nfs, stored int }

func (a traffic) since(b traffic) traffic { return traffic{a.nfs - b.nfs, a.stored - b.stored} }

// dataTraffic returns the traffic of all nodes since they started.
func (c *testCluster) dataTraffic() (sum traffic) {
	for _, n := range c.nodes {
		sum.nfs += int(c.metric(n.i, nfsBytesMetric))
		sum.stored += int(c.metric(n.i, "hawser_store_written_bytes_total"))
	}
	return sum
}

// checkConditionalWrites has both gateways create a key at once, and then replace it at once. Each
// time, exactly one must succeed, and both must serve that one's data.
func checkConditionalWrites(a, b *gateway) {
	race := func(key string, condition minio.PutObjectOptions) (etag string) {
		var errs [2]error
		var contents [2][]byte
		var wg sync.WaitGroup
		for i, g := range []*gateway{a, b} {
			contents[i] = seededData(fmt.Sprint(key, i, condition.Header()), 50_000)
			wg.Go(func() { _, errs[i] = g.put("strict", key, contents[i], condition) })
		}
		wg.Wait()
		winner := slices.Index(errs[:], nil)
		if winner < 0 || minio.ToErrorResponse(errs[1-winner]).StatusCode != http.StatusPreconditionFailed {
			a.t.Fatalf("%s with %v: got %v, want one success and one failed condition", key, condition.Header(), errs)
		}
		a.wantObject("strict", key, contents[winner])
		return b.wantObject("strict", key, contents[winner]).ETag
	}
	for round := range 10 {
		key := fmt.Sprint("contended", round)
		var absent, unchanged minio.PutObjectOptions
		absent.SetMatchETagExcept("*")
		unchanged.SetMatchETag(race(key, absent))
		race(key, unchanged)
	}
}

// checkUploadQuota checks that an upload beyond a quota fails and leaves no object, and that joining
// parts needs room for the object twice.
func checkUploadQuota(g *gateway) {
	t, c := g.t, g.c
	const bucket, key = "small", "object"
	c.must(1, "quota", "set", "/main/s3/small", "--size", "8MiB")
	data := seededData(bucket, 9<<20)
	_, err := g.put(bucket, key, data, minio.PutObjectOptions{})
	t.Logf("an upload beyond the quota: %v", err)
	if minio.ToErrorResponse(err).Code == "" {
		t.Errorf("an upload beyond the quota: got %v, want a refusal", err)
	}

	data = data[:5<<20]
	upload, err := g.s3.NewMultipartUpload(t.Context(), bucket, key, minio.PutObjectOptions{})
	c.noError(err)
	part, err := g.putPart(bucket, key, upload, 1, bytes.NewReader(data), len(data))
	c.noError(err)
	complete := func() error {
		_, err := g.s3.CompleteMultipartUpload(t.Context(), bucket, key, upload, []minio.CompletePart{part}, minio.PutObjectOptions{})
		return err
	}
	if err := complete(); minio.ToErrorResponse(err).Code != "QuotaExceeded" {
		t.Errorf("joining without room for the object twice: got %v, want QuotaExceeded", err)
	}
	g.wantKeys(bucket)
	c.must(1, "quota", "set", "/main/s3/small", "--size", "11MiB") // the gateway's extended attributes count too
	c.noError(complete())
	g.wantObject(bucket, key, data)
}

// checkUploadsAreDurable kills a's machine and all nodes as soon as a has acknowledged uploads of
// both classes. Nobody can send the data again, and b must still find it.
func checkUploadsAreDurable(a, b *gateway) {
	c := a.c
	buckets := []string{"strict", "relaxed"}
	data := seededData("last", 300_000)
	for _, bucket := range buckets {
		_, err := a.put(bucket, "last", data, minio.PutObjectOptions{})
		c.noError(err)
	}
	c.noError(a.guest.Close())
	c.killAll(1, 2, 3)
	for _, n := range c.nodes {
		c.start(n.i)
	}
	c.waitHealthy(testtier.Guard)
	for _, bucket := range buckets {
		b.wantObject(bucket, "last", data)
	}
}
