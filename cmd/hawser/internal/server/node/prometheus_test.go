package node

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/loopback"
)

const prometheusConfig = `
global: {scrape_interval: 2s, evaluation_interval: 1s}
rule_files: [rules.yaml]
scrape_configs: [{job_name: hawser, static_configs: [{targets: ["%s"]}]}]
`

type prometheusServer struct {
	t    *testing.T
	addr string
}

// prometheusData has the fields of the query and rules APIs that the test reads.
type prometheusData struct {
	Result []struct{ Value [2]json.RawMessage }
	Groups []struct {
		Rules []struct{ Name, Health, LastError string }
	}
}

// startPrometheus scrapes targets, with the alert rules of the package.
func startPrometheus(t *testing.T, targets []string) prometheusServer {
	t.Helper()
	rules, err := os.ReadFile("../../../../../conf/prometheus-rules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	p, dir := prometheusServer{t, loopback.Addr(t)}, t.TempDir()
	for name, text := range map[string]string{"rules.yaml": string(rules), "config.yaml": fmt.Sprintf(prometheusConfig, strings.Join(targets, `", "`))} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file=config.yaml", "--storage.tsdb.path=data", "--log.level=warn", "--web.listen-address="+p.addr)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return p
}

// get returns no data while the server starts.
func (p prometheusServer) get(path string) prometheusData {
	p.t.Helper()
	var reply struct{ Data prometheusData }
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testtier.Guard}
	resp, err := c.Get("http://" + p.addr + "/api/v1/" + path)
	if err != nil {
		return reply.Data
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusServiceUnavailable {
		return reply.Data
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(body, &reply) != nil {
		p.t.Fatalf("%s: %s, %v: %s", path, resp.Status, err, body)
	}
	return reply.Data
}

// await waits until a query returns a finite number.
func (p prometheusServer) await(query string) {
	p.t.Helper()
	eventually(p.t, "data for "+query, func() bool {
		for _, r := range p.get("query?query=" + url.QueryEscape(query)).Result {
			if !slices.Contains([]string{`"NaN"`, `"+Inf"`, `"-Inf"`}, string(r.Value[1])) {
				return true
			}
		}
		return false
	})
}

// dashboardQueries returns the queries by panel title, with the variables filled in.
func dashboardQueries(t *testing.T) map[string][]string {
	t.Helper()
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	text, err := os.ReadFile("../../../../../conf/grafana-dashboard.json")
	if err == nil {
		err = json.Unmarshal(text, &dashboard)
	}
	if err != nil {
		t.Fatal(err)
	}
	queries, variables := map[string][]string{}, strings.NewReplacer("$job", "hawser", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries[panel.Title] = append(queries[panel.Title], variables.Replace(target.Expr))
		}
	}
	return queries
}

func TestDashboardAndAlertsInPrometheus(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	needProgram(t, "prometheus")
	targets := []string{loopback.Addr(t), loopback.Addr(t), loopback.Addr(t)}
	p := startPrometheus(t, targets)
	x := startCluster(t, 3, func(i int, c *conf.Config) { c.Listen.Metrics = targets[i] })
	stop := startHostileClient(t, x.nodes[0])
	panels := dashboardQueries(t)
	problems := panels["List of problems"][0]
	delete(panels, "List of problems") // it is empty while all is well
	for _, queries := range panels {
		for _, query := range queries {
			p.await(query)
		}
	}
	stop()
	// The exception depends on the machine.
	p.await(`absent(ALERTS{alertname!="HawserSlowCommits"})`)

	if _, err := x.nodes[0].SetQuota(within(t), api.QuotaRequest{Path: "/main/dir" + markup, Size: new(uint64(4096))}); err != nil {
		t.Fatal(err)
	}
	x.nodes[2].stop()
	for _, alert := range []string{`"HawserQuotaExceeded"`, `"HawserQuotaFillsUp"`, `"HawserNodeSilent"`, `"HawserWarning",kind="node-down",subject="n3"`} {
		p.await("ALERTS{alertname=" + alert + "}")
	}
	for _, title := range []string{"Unreachable nodes", "Disks down", "Quotas exceeded"} {
		p.await(panels[title][0] + " == 1")
	}
	p.await(problems + ` and on (kind, subject) hawser_problem{kind="node-down",subject="n3"}`)

	const nodeAlerts = `ALERTS{alertname="HawserNodeSilent"} or ALERTS{kind="node-down"}`
	if _, err := x.nodes[0].BeginMaintenance(within(t), api.NodeMaintenanceRequest{Node: "n3", For: time.Hour, Force: true}); err != nil {
		t.Fatal(err)
	}
	p.await("absent(" + nodeAlerts + ")")
	x.nodes[1].stop()
	p.await(`ALERTS{alertname="HawserCritical",severity="critical",kind="no-leader",runbook="docs/recovery.md#quorum-is-lost"}`)
	p.await(fmt.Sprintf(`ALERTS{alertname="HawserNodeSilent",instance=%q}`, targets[1]))
	x.nodes[0].stop()
	p.await(`ALERTS{alertname="HawserClusterSilent",job="hawser"}`)

	groups := p.get("rules").Groups
	if len(groups) != 1 || len(groups[0].Rules) == 0 {
		t.Fatalf("got %+v, want one group of rules", groups)
	}
	for _, r := range groups[0].Rules {
		if r.Health != "ok" {
			t.Errorf("rule %s is %s: %s", r.Name, r.Health, r.LastError)
		}
	}
}
