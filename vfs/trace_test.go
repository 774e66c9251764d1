package vfs_test

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

func TestTrace(t *testing.T) {
	type spent = [optrace.NumPhases]time.Duration
	for _, class := range []cluster.Class{strict, relaxed} {
		bubble.Run(t, class.Consistency.String(), func(t *testing.T) {
			parents := new(activity.Parents)
			e := newEnv(t, class, func(c *vfs.Config) { c.Parents = parents })
			f := e.create("f")
			if got := parents.Get(optrace.File{Volume: f.Volume, Ino: f.Ino}); got != cluster.RootIno {
				t.Errorf("got directory %d, want the root", got)
			}
			check := func(what string, want spent, blobs int, do func(*vfs.Request) error) {
				t.Helper()
				r, trace := req(), new(optrace.Trace)
				trace.Start(trace.Client)
				trace.Enter(optrace.Other)
				r.SetTrace(trace)
				err := do(r)
				if last := trace.Enter(optrace.Queue); err != nil || last != optrace.Other || trace.Spent != want || len(trace.Blobs) != blobs {
					t.Errorf("%s: got %v and blobs %v, ending in %v (%v); want %v and %d blobs", what, trace.Spent, trace.Blobs, last, err, want, blobs)
				}
			}
			e.blobs.fail = func() error { time.Sleep(3 * time.Nanosecond); return nil }
			e.blobs.group.faults(func([]byte) fault { time.Sleep(5 * time.Nanosecond); return none })
			check("write", spent{optrace.Stores: 3, optrace.Raft: 5}, 1, func(r *vfs.Request) error {
				_, err := e.Write(r, f, 0, fill('x', 100_000))
				return err
			})
			e.blobs.group.faults(func([]byte) fault { return none })
			read := func(r *vfs.Request) error {
				r.Striped() // no read-ahead
				d, err := e.Read(r, f, 0, 100_000)
				if err == nil {
					d.Release()
				}
				return err
			}
			check("cache miss", spent{}, 1, read)
			check("cache hit", spent{}, 0, read)
		})
	}
}
