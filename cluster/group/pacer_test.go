package group

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/internal/wait"
)

func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var last, commit atomic.Uint64
		last.Store(5)
		p := &pacer{wake: wait.NewSignal(), progress: func() (uint64, uint64) { return last.Load(), commit.Load() }}
		acknowledge := func(req *raft.AppendEntriesRequest, committed uint64) {
			commit.Store(committed)
			p.acknowledged(req)
		}
		one := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 5}}}
		expect := func(when string, req *raft.AppendEntriesRequest, want time.Duration) {
			t.Helper()
			begun := time.Now()
			if p.rest(req, nil); time.Since(begun) != want {
				t.Errorf("%s: rested for %v, want %v", when, time.Since(begun), want)
			}
		}
		expect("at first", one, 0)
		acknowledge(one, 4)
		expect("after an acknowledgement that a commit needed", one, 0)
		acknowledge(one, 5)
		expect("after a late acknowledgement", one, maxRest)
		expect("without entries", &raft.AppendEntriesRequest{}, 0)
		expect("with a backlog", &raft.AppendEntriesRequest{Entries: make([]*raft.Log, maxAppendEntries)}, 0)

		time.AfterFunc(restCheck/2, func() { acknowledge(one, 4) })
		expect("when a commit has needed it", one, restCheck/2)

		acknowledge(one, 5)
		time.AfterFunc(restCheck/2, func() { last.Store(6) })
		expect("when the other follower stops answering", one, 2*restCheck)
		last.Store(5)

		acknowledge(one, 5)
		time.AfterFunc(restCheck/2, p.want)
		expect("when the follower begins to read", one, restCheck/2)
		time.Sleep(readlease.Duration)
		expect("at the end of its lease", one, 0)
		time.Sleep(time.Nanosecond)
		expect("after its lease", one, maxRest)
	})
}
