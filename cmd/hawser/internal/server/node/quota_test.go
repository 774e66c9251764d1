package node

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestQuotaMetricsAreBounded(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := config(t, "n1")
	c.Listen.Metrics = "127.0.0.1:0"
	n := startSingle(t, c, api.Class{Copies: 1})
	for id := range uint32(metrics.MaxQuotaSeries + 1) {
		one := uint64(1)
		req := api.QuotaRequest{Path: "/main", Kind: api.QuotaUser, ID: id, Files: &one}
		if id == 0 {
			req.Kind = api.QuotaGroup // the last record, and full with the root directory
		}
		if _, err := n.SetQuota(within(t), req); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := n.backend.CreateSnapshot(within(t), api.SnapshotRequest{Volume: "main", Name: "s"}); err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testtier.Guard}
	resp, err := web.Get("http://" + n.metrics.Addr().String() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	for series, want := range map[string]int{
		"hawser_quota_bytes{": metrics.MaxQuotaSeries,
		`hawser_quota_files{name="group:0",value="used",volume="main"} 1`:              1,
		`hawser_snapshots{state="readable",volume="main"} 1`:                           1,
		`hawser_snapshot_held_bytes{kind="data",volume="main"} 0`:                      1,
		`hawser_quotas{state="full",volume="main"} 1`:                                  1,
		fmt.Sprint(`hawser_quotas{state="ok",volume="main"} `, metrics.MaxQuotaSeries): 1,
	} {
		if got := strings.Count(string(text), series); err != nil || got != want {
			t.Errorf("%s: got %d, %v; want %d", series, got, err, want)
		}
	}
}
