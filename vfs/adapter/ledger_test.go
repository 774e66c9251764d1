package adapter

import (
	"context"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/repair"
)

// A failingReader fails each read of a copy.
type failingReader struct {
	err error
}

func (r failingReader) Fill(context.Context, cluster.GroupID, placement.Coded, uint32, []byte) error {
	return r.err
}

// TestProbe checks that only a blob which no waiting can bring back counts as missing or corrupt.
func TestProbe(t *testing.T) {
	s := newSite(t, 3)
	b, coded := s.add(s.open, 2), s.add(s.codedSet(1, 2, 3), 1)[0]
	good, damaged := b[0].Blob, b[1].Blob
	s.damage(1, b[1].data)
	foreign, longer := good, good
	foreign.CRC++
	longer.Len += 100
	for name, c := range map[string]struct {
		blob repair.Blob
		code cluster.Code
		from storeIDs
		want error
	}{
		"a good copy":          {blob: good, from: storeIDs{1}},
		"one good copy of two": {blob: damaged, from: storeIDs{1, 2}},
		"a damaged copy":       {blob: damaged, from: storeIDs{1}, want: cluster.ECORRUPT},
		"other contents":       {blob: foreign, from: storeIDs{1}, want: cluster.ECORRUPT},
		"a short copy":         {blob: longer, from: storeIDs{1}, want: cluster.ECORRUPT},
		"no copy":              {blob: good, from: storeIDs{3}, want: cluster.ENOBLOB},
		"enough shards":        {blob: coded.Blob, code: testCode, from: storeIDs{0, 2, 3}},
	} {
		if err := s.ledger().Probe(t.Context(), c.blob, c.code, c.from); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	for cause, want := range map[error]error{cluster.EIO: cluster.ECORRUPT, cluster.EAGAIN: cluster.EAGAIN, context.DeadlineExceeded: context.DeadlineExceeded} {
		l := Ledger{Reader: failingReader{err: cause}}
		if err := l.Probe(t.Context(), good, cluster.Code{}, storeIDs{1}); !errors.Is(err, want) {
			t.Errorf("a read fails with %v: got %v, want %v", cause, err, want)
		}
	}
}

func TestStrandedRecords(t *testing.T) {
	s := newSite(t, 0)
	l, set := s.ledger(), s.copiesSet(3, 4)
	b := s.add(set, 5)
	s.judge(repair.FateStranded, set, b[1:]...)
	set = s.move(set, 3, 5)
	s.judge(repair.FateLost, set, b[2])
	var want []repair.Stranded
	for _, x := range b[1:] {
		want = append(want, repair.Stranded{Blob: x.Blob, Set: RepairSet(set, true), Former: storeIDs{3, 4}, Fate: repair.FateStranded})
	}
	want[1].Fate = repair.FateLost
	s.equal("all records", l.Stranded(0, 10), want)
	s.equal("a page of records", l.Stranded(b[1].ID, 2), want[1:3])
	s.judge(repair.FateRescued, set, b[3])
	for i, want := range []bool{false, true, true, false, true} {
		s.equal("IsStranded", l.IsStranded(b[i].ID), want)
	}
	s.equal("IsStranded of an unknown blob", l.IsStranded(s.newSample().ID), false)
}

// A racingReader calls a function once, when a range has delivered its first record.
type racingReader struct {
	fsm.Reader
	meanwhile *func()
}

func (r racingReader) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	r.Reader.Ascend(lower, upper, func(key, val []byte) bool {
		if do := *r.meanwhile; do != nil {
			*r.meanwhile = nil
			do()
		}
		return fn(key, val)
	})
}

// TestStrandedSkipsChangedBlobs rescues one blob and frees another while their records are listed.
func TestStrandedSkipsChangedBlobs(t *testing.T) {
	s := newSite(t, 0)
	l, b := s.ledger(), s.add(s.open, 3)
	s.judge(repair.FateStranded, s.open, b...)
	change := func() {
		s.judge(repair.FateRescued, s.open, b[0])
		s.free(s.open, b[1])
	}
	l.View = func() volume.View { return volume.View{Reader: racingReader{s.Reader(), &change}} }
	if list := l.Stranded(0, 10); len(list) != 1 || list[0].ID != b[2].ID {
		t.Errorf("got %+v, want only the last blob", list)
	}
}

// TestJudgeInBatches gives more verdicts than a command takes. A failed commit must end the call.
func TestJudgeInBatches(t *testing.T) {
	s := newSite(t, 0)
	l, b := s.ledger(), s.add(s.open, volume.MaxVerdicts+2)
	outdated := s.open
	s.open = s.freeze(s.open)
	s.judge(repair.FateStranded, outdated, b...)
	s.equal("the records after verdicts of an earlier epoch", len(l.Stranded(0, 1000)), 0)
	s.judge(repair.FateStranded, s.open, b...)
	s.equal("the records", len(l.Stranded(0, 1000)), len(b))

	commits := 0
	l.Commit = func(context.Context, fsm.Body) error {
		commits++
		return errLostReply
	}
	if err := l.Judge(t.Context(), make([]repair.Verdict, len(b))); !errors.Is(err, errLostReply) || commits != 1 {
		t.Errorf("got %v after %d commits", err, commits)
	}
}

func TestLedgerNeedsDisks(t *testing.T) {
	s := newSite(t, 0)
	l := s.ledger()
	for known, want := range map[bool][]repair.Store{true: s.stores, false: nil} {
		l.Look = func() ([]repair.Store, bool) { return s.stores, known }
		s.equal("the disks", l.Disks(), want)
	}
}
