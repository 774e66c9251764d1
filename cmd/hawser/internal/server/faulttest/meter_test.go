package faulttest

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// A cost is work of all nodes together.
type cost struct {
	messages  float64 // writes to connections between nodes
	sent      float64 // bytes in those
	commits   float64 // of group 0
	allocated float64 // bytes; unlike CPU time, they do not depend on the machine
	cpu       float64 // seconds, including those of the simulation
}

func (c cost) minus(o cost) cost {
	return cost{c.messages - o.messages, c.sent - o.sent, c.commits - o.commits, c.allocated - o.allocated, c.cpu - o.cpu}
}

func (c cost) per(n float64) cost {
	return cost{c.messages / n, c.sent / n, c.commits / n, c.allocated / n, c.cpu / n}
}

func (c cost) String() string {
	return fmt.Sprintf("%.1f messages, %.1f kB sent, %.2f commits, %.0f kB allocated, %.2f ms of CPU", c.messages, c.sent/1e3, c.commits, c.allocated/1e3, c.cpu*1e3)
}

// A meter counts the work of a cluster. Nothing else may run in the process.
type meter struct {
	c              *testCluster
	messages, sent atomic.Int64
}

func newMeter(c *testCluster) *meter {
	m := &meter{c: c}
	c.lan.LoseMessages(func(message memnet.Message) bool {
		if message.Listener.Port() == peerPort {
			m.messages.Add(1)
			m.sent.Add(int64(len(message.Data)))
		}
		return false
	})
	return m
}

// read returns the totals so far.
func (m *meter) read() cost {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	var usage syscall.Rusage
	m.c.must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	total := cost{
		messages: float64(m.messages.Load()), sent: float64(m.sent.Load()), allocated: float64(memory.TotalAlloc),
		cpu: time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds(),
	}
	for _, machine := range m.c.running() {
		if zero, err := machine.node.Member().Replica(cluster.ClusterGroup); err == nil {
			total.commits = max(total.commits, float64(zero.Group.Applied()))
		}
	}
	return total
}

// during returns the cost of an action. It postpones garbage collection as far as the memory limit
// allows, because one cycle over the heap of all nodes would outweigh a short measurement.
func (m *meter) during(action func()) cost {
	runtime.GC()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	began := m.read()
	action()
	return m.read().minus(began)
}
