package faulttest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestMoveBackAwaitsFollower lets a client ask where a volume has gone, and then fall silent, as Linux
// does until it has arrived. Even a forced move back must wait and name the client, and finish after its next request.
func TestMoveBackAwaitsFollower(t *testing.T) {
	scenario(t, "follower", testtier.Seed(t), func(c *testCluster) {
		c.formIdlePools()
		nfs := c.dialPool("c")
		defer nfs.Abort()
		root, err := nfs.Walk(c.ctx(), "in-c")
		c.must(err)
		admin := c.inPool("b")[0].node.Backend()
		awaitMove := func(done func(api.VolumeMove) bool) {
			c.await(func() string {
				if move, err := admin.MoveStatus(c.ctx(), "in-c"); err != nil || !done(move) {
					return fmt.Sprintf("the move is %+v: %v", move, err)
				}
				return ""
			})
		}
		c.must(errOf(admin.MoveVolume(c.ctx(), api.MoveRequest{Volume: "in-c", Pool: "b"})))
		awaitMove(func(m api.VolumeMove) bool { return m.Pool == "b" && m.To == "" })
		reply, err := nfs.Do(c.ctx(), client.NewCompound().PutFH(root).Getattr(proto.AttrFSLocations))
		c.must(err)
		reply.Release()

		c.must(errOf(admin.MoveVolume(c.ctx(), api.MoveRequest{Volume: "in-c", Pool: "c", Force: true})))
		c.run(3 * time.Second)
		awaitMove(func(m api.VolumeMove) bool {
			return m.Phase == "copying" && strings.Contains(m.Waiting, "at 10.0.0.200) may still be following")
		})
		c.must(errOf(nfs.Root(c.ctx())))
		awaitMove(func(m api.VolumeMove) bool { return m.Pool == "c" && m.To == "" })
	})
}
