package faulttest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// stopIfSafe asks every node about every node. If safe-to-stop approves any, it stops one,
// and checks that the floating addresses that served still do. It prefers a node whose
// stop leaves no majority, because that approval is the most likely to be wrong.
func (c *testCluster) stopIfSafe() {
	c.t.Helper()
	if c.unobserved {
		return
	}
	approvedBy := c.askSafeToStop()
	approved := slices.DeleteFunc(c.running(), func(m *machine) bool { return approvedBy[m] == nil })
	if len(approved) == 0 {
		c.note("safe-to-stop approves no node")
		return
	}
	victim := c.pick(approved)
	for _, m := range approved {
		if len(c.majorities(slices.DeleteFunc(c.running(), func(x *machine) bool { return x == m }))) == 0 {
			victim = m
		}
	}
	working := slices.DeleteFunc(c.floatingClients(), func(m *mount) bool { return m.progress().waiting() > maxStall })
	began := time.Now()
	victim.stop()
	c.watch(began, 3*time.Second, working, fmt.Sprintf("safe-to-stop on %s approved %s", approvedBy[victim], victim))
}

// askSafeToStop returns, for each node that is approved, one node that approves it.
func (c *testCluster) askSafeToStop() map[*machine]*machine {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	approvedBy := map[*machine]*machine{}
	for _, asked := range c.running() {
		for _, m := range c.running() {
			wg.Go(func() {
				if answer, err := asked.node.Backend().SafeToStop(ctx, string(m.name)); err == nil && len(answer.Reasons) == 0 {
					mu.Lock()
					defer mu.Unlock()
					approvedBy[m] = asked
				}
			})
		}
	}
	wg.Wait()
	return approvedBy
}
