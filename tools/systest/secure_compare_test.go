package systest

import (
	"strings"
	"testing"
)

// TestAgainstOpenCluster benchmarks replicated writes with and without TLS between the
// nodes, first limited by the CPUs and then by the links. It prints ratios and judges none.
func TestAgainstOpenCluster(t *testing.T) {
	runs := compareRuns(t)
	clusters := map[string]*testCluster{"secure": startComparedCluster(t, 3, 0), "open": startCluster(t, 3, 0)}
	addr := clusters["open"].lab.HostAddr(1) // the same in both labs
	compare := func(t *testing.T) {
		comparison{runs, []contender{{"secure", addr}}, []contender{{"open", addr}}}.run(t, func(s contender) rates {
			return clusters[s.name].benchNFS(t, "seq-write")(s)
		})
	}
	t.Run("unlimited", compare)
	for _, c := range clusters {
		shape := c.lab.Command(t.Context(), 1, "tc", strings.Fields("qdisc add dev eth0 root tbf rate 1gbit burst 1m latency 20ms")...)
		if out, err := shape.CombinedOutput(); err != nil {
			t.Fatalf("shaping the link: %v\n%s", err, out)
		}
	}
	t.Run("1Gbit", compare)
}
