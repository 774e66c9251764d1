package faulttest

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestCrashAfterClose checks that a seal names the client that it waits for, and that a CLOSE
// ends the wait even if all nodes lose power just after the reply.
func TestCrashAfterClose(t *testing.T) {
	scenario(t, "seal", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 3)
		defer w.unmount()
		const dir = "three/set"
		w.mkdir(dir)
		nfs := w.nfs()
		f, err := nfs.CreateFile(w.ctx(), w.parent(nfs, dir+"/f"), "f", 0o644)
		w.must(err)
		administer(w, w.admin().Seal, inMain(dir))
		w.await(func() string {
			d := administer(w, w.admin().Dataset, inMain(dir))
			if strings.Contains(d.Reason, "at 10.0.0.200") && strings.Contains(d.Reason, dir+"/f") {
				return ""
			}
			return "the seal does not name the client and its file: " + d.Reason
		})
		w.must(f.Close(w.ctx()))
		for _, m := range w.machines {
			m.powerOff()
		}
		for _, m := range w.machines {
			m.start()
		}
		w.await(func() string { return w.unlessInState(dir, api.DatasetSealed) })
	})
}
