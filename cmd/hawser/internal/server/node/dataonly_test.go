package node

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestDataOnlyNode(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCoded(t, 4, "3+1", 2, func(c *conf.Config) {
		if c.Repair.After = patience; c.Node.Name == "n4" {
			c.Node.Roles = []string{"data"}
		}
	})
	data, store := x.nodes[3], x.nodes[3].storeOf()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	refused := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	_, err := data.CreateVolume(within(t), api.Volume{Name: "more"})
	must(err)
	eventually(t, "its status has all volumes and no problem", func() bool {
		s, err := data.Status(within(t))
		c := s.Cluster
		return err == nil && c.Self == "n4" && len(c.Volumes) == 2 && len(c.Groups) == 3 && len(c.Groups[1].Members) == 3 && len(c.Problems) == 0
	})
	if groups, _ := filepath.Glob(filepath.Join(x.confs[3].Node.Data, "groups", "*")); len(groups) != 1 {
		t.Errorf("it has the groups %v", groups)
	}
	_, err = data.RemoveDisk(within(t), api.DiskRequest{Store: store})
	refused(err, "volume main")

	// Garbage collection leaves only the shards; scrub rebuilds them when they are lost.
	shards := len(blobIDs(x.nodes[0], "/main/f0")) + len(blobIDs(x.nodes[0], "/main/f1"))
	eventually(t, "the copies are collected", func() bool { return data.blobsOf(1) == shards })
	held, err := data.disks.All()[0].List(1, cluster.BlobKey{Group: 1}, 1)
	must(err)
	lost := []cluster.BlobKey{held[0].Key}
	must(data.disks.All()[0].Delete(within(t), lost))
	if sum, problems := data.scrubNow(api.ScrubRequest{}); data.blobsOf(1) != shards || len(problems) > 0 {
		t.Errorf("scrub did not restore the shard: %+v, %q", sum, problems)
	}
	x.clean(data)

	conn, err := data.peer.DialStream(within(t), x.confs[0].Listen.Peer, math.MaxUint32)
	must(err)
	defer conn.Close()
	fmt.Fprint(conn, "GET /v1/certs HTTP/1.0\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	must(err)
	if body, _ := io.ReadAll(response.Body); !strings.Contains(string(body), "only on the admin socket") {
		t.Errorf("a peer's request for a local route got %s", body)
	}

	// Without metadata, nothing may look healthy or empty.
	for _, n := range x.nodes[:3] {
		n.stop()
	}
	data.awaitProblem("the state of the volumes is unknown")
	_, err = data.Volumes(within(t))
	refused(err, "data-only node n4")
	for _, op := range []string{jobs.ScrubStep, jobs.ScrubCheck} {
		if a, err := data.jobs.Scrubs.Ask(within(t), store, jobs.ScrubRequest{Op: op, Store: store, Keys: lost}, patience); err != nil || a.Stopped == "" {
			t.Errorf("scrub %s was not interrupted: %+v, %v", op, a, err)
		}
	}
	data.stop()
	refused(offline.Recover(within(t), x.confs[3], goOn), "data-only")
	refused(offline.Recoverer(x.confs[3]).Run(), "data-only")

	req := offline.ExportRequest{Volume: "main", To: filepath.Join(t.TempDir(), "out")}
	for i := 3; i > 0; i-- {
		req.Data, req.Disks = append(req.Data, x.confs[i].Node.Data), append(req.Disks, x.confs[i].Node.Disks...)
	}
	exported(t, req)
	wantFile(t, filepath.Join(req.To, "f0"), content(0, 700_000))
}
