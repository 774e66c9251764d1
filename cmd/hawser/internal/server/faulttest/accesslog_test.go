package faulttest

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestAccessLogUnderFaults kills each node right after it has acknowledged a change, and then makes one node's
// log unwritable. Every change must succeed, and must have a record with its current path or count in a gap.
// Each crash must leave a gap without a count. A search must name the node that is down, and every node must report the loss.
func TestAccessLogUnderFaults(t *testing.T) {
	scenario(t, "three", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 3)
		defer w.unmount()
		w.mkdir("three/d0")
		dir, parent := w.handle(w.nfs(), "/main/three/d0"), w.handle(w.nfs(), "/main/three")
		all := api.Export{Path: "/", Clients: []string{"*(rw,no_root_squash,insecure,audit=changes)"}}
		administer(w, w.admin().ChangeExports, api.ExportRequest{Action: api.ExportSet, Exports: []api.Export{all}})
		search := func() monitor.FileAudit {
			return administer(w, w.admin().FileAudit, api.FileAuditRequest{Path: "/main/three", Limit: 100})
		}

		var want []string
		for i, m := range w.machines {
			from, to := fmt.Sprint("d", i), fmt.Sprint("d", i+1)
			other := w.machines[(i+1)%len(w.machines)]
			_, _, err := w.nfsOf(other).Rename(w.ctx(), parent, from, parent, to)
			w.must(err)
			w.handle(w.nfsOf(m), "/main/three/"+to)
			w.must(errOf(w.nfsOf(m).Mkdir(w.ctx(), dir, to, 0o755)))
			m.kill()
			want = append(want, fmt.Sprint(other, " rename /main/three/", to), fmt.Sprint(m, " create /main/three/", to, "/", to))
			want = append(want, fmt.Sprint(m, " gap 0"))
			if missing := search().Missing; len(missing) != 1 || missing[0].Node != m.name {
				w.fail("while %s is down, a search misses %v", m, missing)
			}
			w.restartAfterCrash(m)
			w.awaitWell()
		}

		m := w.pick(w.machines)
		time.Sleep(2 * time.Second) // a sync that fails would count its records as lost too
		logDir := m.conf.AuditDirectory()
		w.must(os.Rename(logDir, logDir+".aside"))
		w.must(os.WriteFile(logDir, nil, 0o600))
		time.Sleep(2 * time.Second) // the log writes to its open file for another second
		for _, name := range []string{"lost1", "lost2"} {
			w.must(errOf(w.nfsOf(m).Mkdir(w.ctx(), dir, name, 0o755)))
		}
		w.await(func() string {
			for _, other := range w.machines {
				if !other.health().Details.Has(problem.AccessLog) {
					return fmt.Sprintf("%s does not report the access log of %s", other, m)
				}
			}
			return ""
		})
		w.must(os.Remove(logDir))
		w.must(os.Rename(logDir+".aside", logDir))
		want = append(want, fmt.Sprint(m, " gap 2"))
		w.await(func() string {
			var got []string
			for _, r := range search().Records {
				if r.Op == accesslog.OpGap {
					r.Path = fmt.Sprint(r.Lost)
				}
				if r.Result != "unknown" {
					got = append(got, fmt.Sprint(r.Node, " ", r.Op, " ", r.Path))
				}
			}
			if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
				return fmt.Sprintf("the logs have %q, want %q", got, want)
			}
			return ""
		})
		m.stop() // or health would report the loss for ten more minutes
		m.start()
	})
}
