package faulttest

import (
	"cmp"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	webhistory "github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/web"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

var htmlTag = regexp.MustCompile(`<[^>]*>`)

// awaitPage waits until each section of a node's web page, given by its id, has its texts. A space separates cells.
func (m *machine) awaitPage(want map[string][]string) {
	m.c.await(func() string {
		page := web.NewPage(&m.node.Backend().Endpoints, webhistory.NewSpace())
		defer page.Close()
		reply := httptest.NewRecorder()
		page.ServeHTTP(reply, httptest.NewRequest(http.MethodGet, "/", nil))
		for id, texts := range want {
			_, section, _ := strings.Cut(strings.ReplaceAll(reply.Body.String(), "<wbr>", ""), `<section id="`+id+`"`)
			section, _, _ = strings.Cut(section, "</section>")
			section = strings.Join(strings.Fields(html.UnescapeString(htmlTag.ReplaceAllString(section, " "))), " ")
			for _, text := range texts {
				if !strings.Contains(section, text) {
					return fmt.Sprintf("the section %s lacks %q: %s", id, text, section)
				}
			}
		}
		return ""
	})
}

// TestWebPage reads the page of a cluster with three pools, floating addresses, two client addresses, a lock, a
// remote and a default quota. It reads the page again during a repair, and after the loss of a pool.
func TestWebPage(t *testing.T) {
	scenario(t, "pools", testtier.Seed(t), func(c *testCluster) {
		c.bucket = newBucket(c.rng.Uint64())
		c.tune = func(cfg *conf.Config) { cfg.Repair.Rate = 1 << 20 }
		c.formPools("aaaabcc")
		c.load.stop()
		c.must(c.load.history.check())
		viewer, other := c.inPool("a")[0], c.inPool("b")[0]
		admin := viewer.node.Backend()
		c.must(errOf(admin.AddRemote(c.ctx(), bucketRequest(remoteName))))
		c.must(errOf(admin.SetQuota(c.ctx(), api.QuotaRequest{Path: "/in-b", Kind: api.QuotaEachUser, Size: new(uint64(1 << 30))})))

		second := netip.AddrFrom4([4]byte{10, 0, 0, 77})
		nfs, err := client.Dial(c.ctx(), netip.AddrPortFrom(c.floating[0], nfsPort).String(), client.Options{Dial: c.lan.Boot(second).Dial})
		c.must(err)
		defer nfs.Abort()
		file, err := nfs.CreateFile(c.ctx(), c.load.dir, "locked", 0o666)
		c.must(err)
		c.must(file.WriteAll(c.ctx(), 0, []byte(strings.Repeat("data", 4<<20))))
		c.must(file.Lock(c.ctx(), "owner", client.Range{Type: proto.WriteLt, Length: 10}))
		viewer.awaitPage(map[string][]string{
			"health": {"All is well"}, "pools": {"a 4 of 4 4", "b 1 of 1 1"}, "volumes": {"main", "in-b"},
			"addresses": {fmt.Sprintf("%s/24 b %s serving", c.addresses["b"][0], other)},
			"clients":   {second.String(), clientAddr.String()}, "locks": {second.String(), "0-9 " + c.load.path + "/locked"},
			"remotes": {"s3://" + remoteName}, "quotas": {"/in-b each-user - - 1.0 GiB"}, "repair": {"No repair is running"},
		})

		var fullest member.StoreStatus
		c.await(func() string { // a repair of less data could end between two readings of the page
			fullest = slices.MaxFunc(admin.LocalStatus().Cluster.Stores, func(a, b member.StoreStatus) int { return cmp.Compare(a.Used, b.Used) })
			if fullest.Used < 6<<20 {
				return "no disk reports its share of the file"
			}
			return ""
		})
		c.must(admin.DrainDisk(c.ctx(), api.DiskRequest{Store: fullest.ID}))
		viewer.awaitPage(map[string][]string{"repair": {"main", " moving, ", "MiB"}, "disks": {"draining"}})
		c.must(admin.DrainDisk(c.ctx(), api.DiskRequest{Store: fullest.ID, Undo: true}))
		c.must(file.Close(c.ctx()))

		time.Sleep(20 * time.Second) // the charts get points of every node
		other.kill()
		missing := fmt.Sprint("no report from node ", other)
		viewer.awaitPage(map[string][]string{
			"pools": {"b 0 of 1 1 ? ?", "pool b does not answer"}, "volumes": {"[in-b] is unknown"}, "addresses": {"unserved"},
			"activity": {missing, fmt.Sprint("figures are missing from ", other)}, "busiest": {missing},
			"clients": {missing}, "jobs": {missing}, "events": {missing},
		})
		c.load = startWorkload(c)
	})
}
