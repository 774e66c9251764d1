package faulttest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestMoveAwaitsUnmount moves a volume of a pool that an idle Linux client has mounted. The dry run and the move must
// name that client for longer than a lease. The move must end once the client has unmounted.
func TestMoveAwaitsUnmount(t *testing.T) {
	testtier.FullOnly(t)
	scenario(t, "linux", testtier.Seed(t), func(c *testCluster) {
		const named = "may have the volume mounted (10.0.0.200)"
		c.formIdlePoolsOf("abbc")
		admin := c.inPool("b")[0].node.Backend()
		nfs, err := client.Dial(c.ctx(), c.addressOf("b"), client.Options{Owner: []byte("Linux NFSv4.2 host"), Verifier: 1, Slots: 2, Dial: c.clients.Dial})
		c.must(err)
		defer nfs.Abort()
		preview, err := admin.PreviewMove(c.ctx(), "in-b", "c")
		c.must(err)
		if !preview.NeedsForce || !strings.Contains(fmt.Sprint(preview.Warnings), named) {
			c.fail("the dry run warns of %q", preview.Warnings)
		}
		c.must(errOf(admin.MoveVolume(c.ctx(), api.MoveRequest{Volume: "in-b", Pool: "c"})))
		stillWaits := func() {
			c.run(10 * time.Second)
			c.must(errOf(nfs.Root(c.ctx())))
			for _, m := range c.inPool("b") { // only one of them leads the volume
				move, err := m.node.Backend().MoveStatus(c.ctx(), "in-b")
				c.must(err)
				if !strings.Contains(move.Waiting, named) {
					c.fail("the move is %+v", move)
				}
			}
		}
		for range 9 {
			stillWaits()
		}
		c.must(nfs.Close(c.ctx()))
		c.await(func() string {
			if move, _ := admin.MoveStatus(c.ctx(), "in-b"); move.Pool != "c" {
				return fmt.Sprintf("the move is %+v", move)
			}
			return ""
		})
	})
}
