package metrics

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const root = "../../../../../"

func readRules(t *testing.T) string {
	t.Helper()
	rules, err := os.ReadFile(root + "conf/prometheus-rules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return string(rules)
}

// TestRulesAreComplete checks that each rule has a severity, and that its metrics and its runbook exist.
func TestRulesAreComplete(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr         string
				Labels, Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(readRules(t)), &file); err != nil {
		t.Fatal(err)
	}
	for _, r := range file.Groups[0].Rules {
		for _, name := range regexp.MustCompile(`hawser_\w+`).FindAllString(r.Expr, -1) {
			if !slices.ContainsFunc(All, func(m *Metric) bool { return m.Name == strings.TrimSuffix(name, "_bucket") }) {
				t.Errorf("%s: there is no %s", r.Alert, name)
			}
		}
		if !slices.Contains([]string{"critical", "warning", "info"}, r.Labels["severity"]) {
			t.Errorf("%s has the labels %v", r.Alert, r.Labels)
		}
		if r.Annotations["runbook"] == "{{ $labels.runbook }}" {
			continue
		}
		page, anchor, _ := strings.Cut(r.Annotations["runbook"], "#")
		text, err := os.ReadFile(root + page)
		if err != nil {
			t.Fatalf("%s: %v", r.Alert, err)
		}
		if !strings.Contains(strings.ToLower(string(text)), "# "+strings.ReplaceAll(anchor, "-", " ")) {
			t.Errorf("%s: %s lacks the heading %s", r.Alert, page, anchor)
		}
	}
}

// scrapeProblems returns the values of one metric of a node with some problems, by their labels.
func scrapeProblems(t *testing.T, m *Metric, list problem.List) map[string]float64 {
	t.Helper()
	families, err := Registry(func(s Sink) { s.Problems(list) }).Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, family := range families {
		if family.GetName() != m.Name {
			continue
		}
		for _, series := range family.GetMetric() {
			var labels []string
			for _, label := range series.GetLabel() {
				labels = append(labels, fmt.Sprintf("%s=%q", label.GetName(), label.GetValue()))
			}
			values[strings.Join(labels, ",")] = series.GetGauge().GetValue()
		}
	}
	return values
}

// TestProblemSeriesAreBounded reports a thousand disks twice each, and client names that are no valid or distinct
// labels. The scrape must succeed, and count every problem in few and short series.
func TestProblemSeriesAreBounded(t *testing.T) {
	var list problem.List
	for i := range 2000 {
		list.Add(problem.StoreDown, fmt.Sprint(i/2), "down")
	}
	long := strings.Repeat("é", 1000)
	for _, name := range []string{"\xfe", "\xff", long + "a", long + "b", problem.OtherSubjects} {
		list.Add(problem.ClientNameClash, name, "clash")
	}
	series, sum := scrapeProblems(t, Problem, list), 0
	for labels, count := range series {
		sum += int(count)
		if len(labels) > 600 {
			t.Errorf("a series has the labels %s", labels)
		}
	}
	if want := 20 + 1 + 3; len(series) != want || sum != len(list) {
		t.Errorf("%d series count %d problems, want %d and %d", len(series), sum, want, len(list))
	}
	for want, list := range []problem.List{nil, list, append(list, problem.NoLeader.New("0", "no leader"))} {
		if got, ok := scrapeProblems(t, Health, list)[""]; !ok || int(got) != want {
			t.Errorf("the health of %d problems is %v, want %d", len(list), got, want)
		}
	}
}

// A ruleCase has series with a sample for each minute, and the labels of the alerts that must fire after six minutes.
type ruleCase struct {
	series map[string]string
	firing []string
}

// The samples of a series that stays 1, that stays 0, and that ends after two minutes.
const steady, zero, ending = "1x6", "0x6", "1 1 stale"

// everyProblem has two nodes that both report a problem of each kind.
func everyProblem(t *testing.T) ruleCase {
	var list problem.List
	c := ruleCase{series: map[string]string{`hawser_node_info{job="hawser"}`: steady}}
	for _, d := range problem.Descriptions() {
		p := d.Kind.New("x", "text")
		list = append(list, p)
		name := "HawserWarning"
		if p.Severity == problem.Critical {
			name = "HawserCritical"
		} else if p.Kind == problem.StoreFilling || p.Kind == problem.NodeDataFilling {
			name = "HawserDiskFillsUp"
		}
		c.firing = append(c.firing, fmt.Sprintf(`alertname=%q,job="hawser",kind=%q,severity=%q,subject="x",runbook=%q`, name, p.Kind, p.Severity, p.Runbook))
	}
	for labels, value := range scrapeProblems(t, Problem, list) {
		for _, instance := range []string{"a", "b"} {
			c.series[fmt.Sprintf(`hawser_problem{job="hawser",instance=%q,%s}`, instance, labels)] = fmt.Sprint(value, "x6")
		}
	}
	return c
}

// TestRulesFire runs the rules in the engine of Prometheus, with a simulated clock. Exactly the expected alerts must fire.
func TestRulesFire(t *testing.T) {
	testtier.FullOnly(t)
	if _, err := exec.LookPath("promtool"); err != nil {
		testtier.Missing(t, "promtool")
	}
	const (
		upA, infoA    = `up{job="hawser",instance="a"}`, `hawser_node_info{job="hawser",instance="a",node="n1"}`
		upB, infoB    = `up{job="hawser",instance="b"}`, `hawser_node_info{job="hawser",instance="b",node="n2"}`
		otherCluster  = `hawser_node_info{job="hawser-2",instance="c",node="n1"}`
		maintenance   = `hawser_cluster_node_maintenance{job="hawser",instance="b",node="n1"}`
		nodeSilent    = `alertname="HawserNodeSilent",severity="warning",job="hawser",instance="a"`
		allSilent     = `alertname="HawserClusterSilent",severity="critical"`
		clusterSilent = allSilent + `,job="hawser"`
	)
	type series = map[string]string
	var script strings.Builder
	script.WriteString("rule_files: [rules.yaml]\ntests:\n")
	for name, c := range map[string]ruleCase{
		"every problem":            everyProblem(t),
		"all is well":              {series: series{upA: steady, infoA: steady}},
		"a problem has ended":      {series: series{infoA: steady, `hawser_problem{job="hawser",severity="critical"}`: ending}},
		"one node is silent":       {series: series{upA: zero, infoA: ending, upB: steady, infoB: steady}, firing: []string{nodeSilent}},
		"it is in maintenance":     {series: series{upA: zero, infoA: ending, upB: steady, infoB: steady, maintenance: steady}},
		"all nodes are silent":     {series: series{upA: zero, infoA: ending}, firing: []string{nodeSilent, clusterSilent}},
		"a cluster never answered": {series: series{upA: zero, otherCluster: steady}, firing: []string{nodeSilent, clusterSilent}},
		"a cluster has no targets": {series: series{upA: ending, infoA: ending, otherCluster: steady}, firing: []string{clusterSilent}},
		"nothing is scraped":       {firing: []string{allSilent}},
	} {
		fmt.Fprintf(&script, "- name: %s\n  interval: 1m\n  input_series:\n", name)
		for labels, values := range c.series {
			fmt.Fprintf(&script, "  - {series: %q, values: %q}\n", labels, values)
		}
		script.WriteString("  promql_expr_test:\n  - expr: ALERTS\n    eval_time: 6m\n    exp_samples:\n")
		for _, labels := range c.firing {
			fmt.Fprintf(&script, "    - {labels: %q, value: 1}\n", `ALERTS{alertstate="firing",`+labels+"}")
		}
	}
	cmd := exec.CommandContext(t.Context(), "promtool", "test", "rules", "cases.yaml")
	cmd.Dir = t.TempDir()
	for name, text := range map[string]string{"rules.yaml": readRules(t), "cases.yaml": script.String()} {
		if err := os.WriteFile(filepath.Join(cmd.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}
