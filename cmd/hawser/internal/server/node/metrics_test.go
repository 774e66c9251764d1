package node

import (
	"io"
	"net/http"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestMetrics: a node tells what it is and does, in all of its lives.
func TestMetrics(t *testing.T) {
	t.Parallel()
	c := config(t, "n1")
	if c.Listen.Metrics != "" {
		t.Error("metrics are served without having been asked for")
	}
	c.Listen.Metrics = "127.0.0.1:0"
	n := start(t, c)
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 20 * time.Second}
	scrape := func() string {
		t.Helper()
		resp, err := web.Get("http://" + n.metrics.Addr().String() + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v\n%s", resp.Status, err, text)
		}
		return string(text)
	}
	value := func(text, series string) float64 {
		m := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\S+)$`).FindStringSubmatch(text)
		if m == nil {
			t.Errorf("there is no %s", series)
			return -1
		}
		v, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			t.Error(err)
		}
		return v
	}
	if text := scrape(); value(text, "hawser_node_member") != 0 || value(text, "hawser_node_serving") != 0 {
		t.Errorf("before it is a member:\n%s", text)
	}
	healthStatus := func() int {
		t.Helper()
		resp, err := web.Get("http://" + n.metrics.Addr().String() + "/healthz")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.StatusCode
	}
	if got := healthStatus(); got != http.StatusServiceUnavailable {
		t.Errorf("/healthz has the status %d before the node is a member", got)
	}
	if err := n.Init(within(t), api.InitRequest{Name: "c", Class: api.Class{Copies: 1}}); err != nil {
		t.Fatal(err)
	}
	n.use(func(c *client.Client) {
		writeFiles(t, c, "/main")
		testtier.Eventually(t, "/healthz to pass", func() bool { return healthStatus() == http.StatusOK })
		readFiles(t, c, "/main")
		if _, err := c.Walk(within(t), "/main/missing"); err == nil {
			t.Error("a file that is not there was found")
		}
		text := scrape()
		for series, least := range map[string]float64{
			`hawser_node_info{node="n1",version="test"}`:                              1,
			`hawser_node_member`:                                                      1,
			`hawser_node_serving`:                                                     1,
			`hawser_cluster_node_up{node="n1"}`:                                       1,
			`hawser_cluster_store_up{node="n1",store="1"}`:                            1,
			`hawser_cluster_store_capacity_bytes{node="n1",store="1"}`:                1 << 20,
			`hawser_cluster_store_free_bytes{node="n1",store="1"}`:                    1 << 20,
			`hawser_volume_files{volume="main"}`:                                      3,
			`hawser_volume_bytes{volume="main"}`:                                      5 << 20,
			`hawser_volume_replica_sets{health="healthy",volume="main"}`:              1,
			`hawser_raft_term{group="1"}`:                                             1,
			`hawser_raft_leader{group="1"}`:                                           1,
			`hawser_raft_leader_known{group="0"}`:                                     1,
			`hawser_raft_applied_total{group="1"}`:                                    3,
			`hawser_raft_commit_duration_seconds_count{group="1"}`:                    3,
			`hawser_nfs_operation_duration_seconds_count{operation="WRITE"}`:          3,
			`hawser_nfs_operation_duration_seconds_count{operation="SEQUENCE"}`:       10,
			`hawser_nfs_operation_errors_total{operation="LOOKUP"}`:                   1,
			`hawser_nfs_operation_errors_total{operation="WRITE"}`:                    0,
			`hawser_export_bytes_total{client="*",path="/"}`:                          10 << 20,
			`hawser_export_requests_total{client="*",path="/"}`:                       10,
			`hawser_export_paused_seconds_total{client="*",path="/"}`:                 0,
			`hawser_user_bytes_total{uid="0"}`:                                        10 << 20,
			`hawser_user_requests_total{uid="0"}`:                                     10,
			`hawser_user_paused_seconds_total{uid="0"}`:                               0,
			`hawser_nfs_connections`:                                                  1,
			`hawser_nfs_clients{identity="1"}`:                                        1,
			`hawser_nfs_sessions{identity="1"}`:                                       1,
			`hawser_nfs_opens{identity="1"}`:                                          0,
			`hawser_store_written_bytes_total{dir="` + c0(n) + `",store="1"}`:         5 << 20,
			`hawser_store_sync_duration_seconds_count{dir="` + c0(n) + `",store="1"}`: 1,
			`hawser_store_damaged_reads_total{dir="` + c0(n) + `",store="1"}`:         0,
			`hawser_read_queue_admitted_total{id="` + c0(n) + `",queue="disk"}`:       1,
			`hawser_read_queue_admitted_total{id="1",queue="store"}`:                  1,
			`hawser_read_queue_waiting{id="1",queue="store"}`:                         0,
			`hawser_read_queue_admitted_total{id="",queue="replies"}`:                 1,
			`hawser_write_queue_admitted_total{id="` + c0(n) + `",queue="disk"}`:      1,
			`hawser_write_queue_admitted_total{id="",queue="requests"}`:               1,
			`hawser_write_queue_waiting{id="",queue="dirty"}`:                         0,
			`hawser_repair_moves{volume="main"}`:                                      0,
			`hawser_collect_freed_blobs_total{volume="main"}`:                         0,
			`hawser_pack_errors_total{volume="main"}`:                                 0,
		} {
			if v := value(text, series); v < least {
				t.Errorf("%s is %v, want at least %v", series, v, least)
			}
		}
	})
	n.member.Faults().Set("test", syscall.EDQUOT)
	if got := value(scrape(), `hawser_cluster_node_sick{node="n1",reason="quota"}`); got != 1 {
		t.Errorf("hawser_cluster_node_sick is %v, want 1", got)
	}
	problems, err := testutil.GatherAndLint(metrics.Registry(n.exporter().Fill))
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
	if err != nil {
		t.Error(err)
	}
}

// c0 is the folder of the node's first store.
func c0(n *testNode) string { return n.disks.All()[0].Dir() }
