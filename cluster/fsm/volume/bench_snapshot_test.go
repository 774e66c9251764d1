package volume

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// timeBatch applies n commands as one batch and returns the CPU time of that, which
// depends less on the machine's load than the elapsed time does.
func (e *dataEnv) timeBatch(first, n int, command func(i int) fsm.Body) time.Duration {
	e.log, e.events = e.log[:0], e.events[:0]
	for i := range n {
		e.entry("a", command(first+i))
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	used := func() time.Duration {
		var t unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
			e.t.Fatalf("%v", err)
		}
		return time.Duration(t.Nano())
	}
	start := used()
	for _, r := range e.m.Apply(e.log) {
		if _, err := fsm.SplitResult(r); err != nil {
			e.t.Fatalf("%v", err)
		}
	}
	return used() - start
}

func createNumbered(i int) fsm.Body {
	return Create{Dir: cluster.RootIno, Name: strconv.Itoa(i), Type: cluster.TypeRegular, Gen: 1}
}

// newBenchVolume returns a volume with files numbered from inode 2, in thousands.
func newBenchVolume(b *testing.B, files int) (*dataEnv, ReplicaSet) {
	m, err := fsm.Open(fsm.Options{Dir: b.TempDir(), Core: New(), CacheBytes: 256 << 20})
	if err != nil {
		b.Fatal(err)
	}
	e := newDataOn(b, m)
	b.Cleanup(e.close)
	e.open("a", "n1")
	for i := 0; i < files; i += 1000 {
		e.timeBatch(i, 1000, createNumbered)
	}
	return e, e.set(1, 2)
}

// BenchmarkSnapshotCost reports the median time of each command in a snapshot's life.
func BenchmarkSnapshotCost(b *testing.B) {
	for _, files := range []int{10_000, 1_000_000} {
		b.Run(fmt.Sprint("files=", files), func(b *testing.B) {
			e, _ := newBenchVolume(b, files)
			var took [3][]time.Duration
			for id := SnapshotID(1); b.Loop(); id++ {
				for i, c := range []fsm.Body{CreateSnapshot{Name: "s"}, DeleteSnapshot{ID: id}, SweepSnapshot{ID: id}} {
					took[i] = append(took[i], e.timeBatch(0, 1, func(int) fsm.Body { return c }))
				}
			}
			for i, unit := range []string{"ns/create", "ns/delete", "ns/sweep"} {
				b.ReportMetric(float64(median(took[i])), unit)
			}
		})
	}
}

// BenchmarkSnapshotOverhead alternates batches between two volumes with the same past, one
// of which has 100 snapshots of it. It reports the median ratio of their times.
func BenchmarkSnapshotOverhead(b *testing.B) {
	const files = 1000
	file := func(i int) cluster.Ino { return cluster.RootIno + 1 + cluster.Ino(i%files) }
	data := make([]byte, 4096)
	overwrite := func(e *dataEnv, set ReplicaSet, i int) fsm.Body { return commitOf(file(i), e.blob("a", set, 1<<20)) }
	for _, c := range []struct {
		name    string
		command func(e *dataEnv, set ReplicaSet, i int) fsm.Body
	}{
		{"create", func(_ *dataEnv, _ ReplicaSet, i int) fsm.Body { return createNumbered(files + i) }},
		{"chmod", func(_ *dataEnv, _ ReplicaSet, i int) fsm.Body {
			return SetAttr{Ino: file(i), Attr: cluster.SetAttr{Mask: cluster.SetMode}}
		}},
		{"append", func(e *dataEnv, set ReplicaSet, i int) fsm.Body {
			c := commitOf(file(i), e.blob("a", set, 1<<20))
			c.Extents[0].Off = uint64(1+i/files) << 20
			return c
		}},
		{"overwrite-4k", func(_ *dataEnv, _ ReplicaSet, i int) fsm.Body {
			return CommitExtents{Ino: file(i), Extents: []NewExtent{inline(0, data)}}
		}},
		{"overwrite", overwrite},
		{"first-overwrite", overwrite}, // each record is in a new snapshot
	} {
		b.Run(c.name, func(b *testing.B) {
			plain, set := newBenchVolume(b, files)
			versioned, _ := newBenchVolume(b, files)
			run := func(e *dataEnv, round int, command func(*dataEnv, ReplicaSet, int) fsm.Body) time.Duration {
				return e.timeBatch(round*benchBatch, benchBatch, func(i int) fsm.Body { return command(e, set, i) })
			}
			for round := range 100 {
				run(plain, round, overwrite)
				run(versioned, round, overwrite)
				versioned.snapshot(strconv.Itoa(round))
			}
			var ratios []float64
			var base []time.Duration
			for round := 0; b.Loop(); round++ {
				if c.name == "first-overwrite" && round%(files/benchBatch) == 0 {
					versioned.dropSnapshot(versioned.snapshot(strconv.Itoa(100+round)) - 100)
				}
				base = append(base, run(plain, round, c.command))
				ratios = append(ratios, float64(run(versioned, round, c.command))/float64(base[round]))
			}
			slices.Sort(ratios)
			b.ReportMetric(100*(ratios[len(ratios)/2]-1), "%overhead")
			b.ReportMetric(float64(median(base))/benchBatch, "ns/plain-command")
		})
	}
}
