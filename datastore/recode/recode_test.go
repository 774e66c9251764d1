package recode

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	bg     = context.Background()
	code21 = cluster.Code{K: 2, M: 1}
)

// A fake is a volume, its writer and its stores, by the rules of the state machine.
type fake struct {
	forms  map[cluster.BlobID]Form // by what extents call them
	listed map[cluster.BlobID]Listed
	bytes  map[cluster.BlobID][]byte // by what stores call them
	next   uint32
	open   map[cluster.BlobID]bool // allocated, not final
	sets   map[cluster.BlobID]Form // the form that was put
	mu     sync.Mutex

	putErr    []error // of the next puts
	recodeErr []error // of the next commands
	puts      int
	lost      bool   // the outcome of commands is not known
	before    func() // called before the next command
	reads     int
}

func newFake() *fake {
	return &fake{
		forms: map[cluster.BlobID]Form{}, listed: map[cluster.BlobID]Listed{}, bytes: map[cluster.BlobID][]byte{},
		open: map[cluster.BlobID]bool{}, sets: map[cluster.BlobID]Form{}, next: 1000,
	}
}

// add makes a blob of copies, in the list since a time.
func (f *fake) add(n uint32, since cluster.Time) cluster.BlobID {
	id := cluster.MakeBlobID(1, n)
	p := bytes.Repeat([]byte{byte(n), 1, 2}, 30_000)
	f.bytes[id] = p
	f.forms[id] = Form{Stored: id, Len: uint32(len(p)), CRC: checksum.Sum(p), Members: []cluster.StoreID{1}}
	f.listed[id] = Listed{Blob: id, Since: since, Code: code21}
	return id
}

func (f *fake) ToCode(after cluster.BlobID, n int) (list []Listed) {
	for id, x := range f.listed {
		if id > after {
			list = append(list, x)
		}
	}
	slices.SortFunc(list, func(a, b Listed) int { return int(int64(a.Blob) - int64(b.Blob)) })
	return list[:min(n, len(list))]
}

func (f *fake) Form(b cluster.BlobID) (Form, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x, ok := f.forms[b]
	_, x.Queued = f.listed[b]
	return x, ok
}

func (f *fake) Writer(context.Context) (Writer, error) { return f, nil }

func (f *fake) Alloc() (cluster.BlobID, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.next++
	id := cluster.MakeBlobID(1, f.next)
	f.open[id] = true
	return id, nil
}

func (f *fake) Finish(ids ...cluster.BlobID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range ids {
		delete(f.open, id)
	}
}

func (f *fake) Recode(_ context.Context, b, from cluster.BlobID, to placement.Placed) (bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if fn := f.before; fn != nil {
		f.before = nil
		fn()
	}
	if len(f.recodeErr) > 0 {
		err := f.recodeErr[0]
		if f.recodeErr = f.recodeErr[1:]; err != nil {
			return true, err
		}
	}
	old, ok := f.forms[b]
	switch {
	case !ok:
		return true, cluster.ENOENT
	case old.Stored != from:
		return true, cluster.ECONFLICT
	}
	delete(f.listed, b)
	if to.Blob != 0 {
		if !f.open[to.Blob] || to.Len != old.Len || to.CRC != old.CRC {
			return true, cluster.EINVAL
		}
		form := f.sets[to.Blob]
		form.Stored, form.Len, form.CRC, form.Members = to.Blob, to.Len, to.CRC, make([]cluster.StoreID, max(1, form.Code.Shards()))
		form.Classes, form.Known = old.Classes, old.Known
		f.forms[b] = form
		delete(f.bytes, old.Stored)
	}
	if f.lost {
		return false, cluster.EAGAIN
	}
	return true, nil
}

func (f *fake) read(id cluster.BlobID, off, n uint32) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reads++
	p, ok := f.bytes[id]
	if !ok {
		return nil, cluster.ENOBLOB
	}
	return p[off:][:n], nil
}

func (f *fake) Fill(_ context.Context, _ cluster.GroupID, c placement.Coded, off uint32, dst []byte) error {
	p, err := f.read(c.Blob, off, uint32(len(dst)))
	copy(dst, p)
	return err
}

func (f *fake) Place(_ context.Context, _ cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	id, err := alloc()
	if err != nil {
		return placement.Placed{}, nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.puts++
	if len(f.putErr) > 0 {
		err := f.putErr[0]
		if f.putErr = f.putErr[1:]; err != nil {
			return placement.Placed{}, []cluster.BlobID{id}, err
		}
	}
	p := bytes.Join(data, nil)
	f.bytes[id], f.sets[id] = p, Form{Copies: o.Copies, Disk: o.Disk}
	if !o.Code.IsZero() {
		f.sets[id] = Form{Code: o.Code, Copies: 1, Disk: o.Disk}
	}
	return placement.Placed{Blob: id, Len: uint32(len(p)), CRC: checksum.Sum(p)}, nil, nil
}

func (f *fake) recoder() *Recoder {
	return New(Config{Group: 1, Volume: f, Blobs: f, After: time.Hour, Batch: 3, Wait: pace.New(0).Wait})
}

// weigh makes a blob one of copies, which files of some classes refer to.
func (f *fake) weigh(b cluster.BlobID, copies uint8, classes ...cluster.Class) {
	x := f.forms[b]
	x.Copies, x.Classes, x.Known = copies, classes, true
	f.forms[b] = x
}

// TestWeaker: a blob is given no form that survives fewer losses than a file that
// refers to it asks for, and none that nobody asks for.
func TestWeaker(t *testing.T) {
	ec := func(copies, k, m uint8) cluster.Class {
		return cluster.Class{Copies: copies, Code: cluster.Code{K: k, M: m}}
	}
	for _, c := range []struct {
		name    string
		classes []cluster.Class
		known   bool
		code    cluster.Code // 2+1 was listed
		copies  uint8
	}{
		{"its file has the code", []cluster.Class{ec(3, 2, 1)}, true, code21, 1},
		{"its files have a code that survives as much", []cluster.Class{ec(3, 2, 1), ec(3, 4, 1)}, true, code21, 1},
		{"a file of another class refers to it", []cluster.Class{ec(3, 2, 1), {Copies: 3}}, true, cluster.Code{}, 3},
		{"a file of another class does with less", []cluster.Class{ec(3, 2, 1), {Copies: 2}}, true, code21, 1},
		{"a file of another code refers to it", []cluster.Class{ec(3, 2, 1), ec(3, 4, 2)}, true, cluster.Code{}, 3},
		{"there may be other files", []cluster.Class{ec(3, 2, 1)}, false, cluster.Code{}, 3},
		{"its files have no code any more", []cluster.Class{{Copies: 2}}, true, cluster.Code{}, 3},
	} {
		f := newFake()
		b := f.add(1, 0)
		f.weigh(b, 3, c.classes...)
		x := f.forms[b]
		x.Known = c.known
		f.forms[b] = x
		r := f.recoder()
		if _, _, err := r.Step(bg, hour); err != nil {
			t.Error(err)
		}
		kept := map[bool]uint64{true: 1}[c.code.IsZero()]
		if x := f.forms[b]; x.Code != c.code || x.Copies != c.copies || len(f.listed) != 0 || r.Counters().Kept != kept {
			t.Errorf("%s: code %v, copies %d, %d listed, %+v", c.name, x.Code, x.Copies, len(f.listed), r.Counters())
		}
	}
}

// TestIdle: a walk through the list says when the next one is worth its while.
func TestIdle(t *testing.T) {
	f := newFake()
	r := f.recoder()
	step := func(now cluster.Time) {
		t.Helper()
		for done := false; !done; {
			_, done, _ = r.Step(bg, now)
		}
	}
	if r.Idle(0) {
		t.Error("idle before it has looked")
	}
	step(10)
	if !r.Idle(10+hour-1) || r.Idle(10+hour) {
		t.Error("an empty list: what comes is not cold for an hour")
	}
	for n := range uint32(5) {
		f.add(n, cluster.Time(20+n))
	}
	step(100)
	if n := r.Counters().Waiting; n != 5 {
		t.Errorf("%d are waiting, not 5", n)
	}
	if !r.Idle(20+hour-1) || r.Idle(20+hour) {
		t.Error("not idle until the first is cold")
	}
	f.putErr = []error{cluster.ENOSPC}
	step(20 + hour)
	if r.Idle(20 + hour) {
		t.Error("idle though one could not be coded")
	}
}

const hour = cluster.Time(time.Hour)

// TestStep: what is cold is coded, some at a time; what is not stays, and what
// can't be coded now does, too, and is tried again.
func TestStep(t *testing.T) {
	f := newFake()
	var ids []cluster.BlobID
	for n := range uint32(7) {
		ids = append(ids, f.add(n, cluster.Time(n%2)*hour))
	}
	f.putErr = []error{nil, cluster.ENOSPC}
	r := f.recoder()
	coded := func() (s string) {
		for _, id := range ids {
			s += map[bool]string{true: "c", false: "-"}[f.forms[id].Code == code21]
		}
		return s
	}
	for i, want := range []struct {
		now   cluster.Time
		coded string
		done  bool
		err   error
	}{
		{hour - 1, "-------", false, nil},
		{hour, "----c--", false, nil},
		{hour, "----c--", true, cluster.ENOSPC},
		{hour, "c-c-c--", false, nil},
		{hour, "c-c-c-c", false, nil},
		{2 * hour, "c-c-c-c", true, nil},
		{2 * hour, "ccccccc", false, nil},
		{2 * hour, "ccccccc", true, nil},
	} {
		n, done, err := r.Step(bg, want.now)
		if got := coded(); got != want.coded || done != want.done || !errors.Is(err, want.err) {
			t.Fatalf("step %d: %s, %d bytes, done %v, %v; want %+v", i, got, n, done, err, want)
		}
	}
	if len(f.listed) != 0 || len(f.open) != 0 {
		t.Errorf("listed %v, not final %v", f.listed, f.open)
	}
	if c := r.Counters(); c != (Counters{Blobs: 7, Bytes: 7 * 90_000, Errors: 1}) {
		t.Errorf("%+v", c)
	}
}

func TestRecode(t *testing.T) {
	for _, c := range []struct {
		name   string
		setup  func(f *fake, b cluster.BlobID)
		code   cluster.Code // that it has afterwards
		want   error
		listed bool
		open   int // ids that are not final
		gone   uint64
	}{
		{"all well", func(*fake, cluster.BlobID) {}, code21, nil, false, 0, 0},
		{"gone", func(f *fake, b cluster.BlobID) { delete(f.forms, b); delete(f.listed, b) }, cluster.Code{}, nil, false, 0, 1},
		{"gone meanwhile", func(f *fake, b cluster.BlobID) {
			f.before = func() { delete(f.forms, b); delete(f.listed, b) }
		}, cluster.Code{}, nil, false, 0, 1},
		{"coded by another meanwhile", func(f *fake, b cluster.BlobID) {
			f.before = func() {
				x := f.forms[b]
				x.Stored, x.Code = 7, code21
				f.forms[b] = x
			}
		}, code21, nil, true, 0, 1},
		{"coded already", func(f *fake, b cluster.BlobID) {
			x := f.forms[b]
			x.Code = code21
			f.forms[b] = x
		}, code21, nil, false, 0, 0},
		{"the set has changed", func(f *fake, _ cluster.BlobID) { f.recodeErr = []error{cluster.ERETRY, cluster.ERETRY} }, code21, nil, false, 0, 0},
		{"the sets change all the time", func(f *fake, _ cluster.BlobID) {
			f.recodeErr = []error{cluster.ERETRY, cluster.ERETRY, cluster.ERETRY}
		}, cluster.Code{}, cluster.EAGAIN, true, 0, 0},
		{"no space", func(f *fake, _ cluster.BlobID) { f.putErr = []error{cluster.ENOSPC} }, cluster.Code{}, cluster.ENOSPC, true, 0, 0},
		{"bytes are gone", func(f *fake, b cluster.BlobID) { delete(f.bytes, b) }, cluster.Code{}, cluster.EAGAIN, true, 0, 0},
		{"outcome not known", func(f *fake, _ cluster.BlobID) { f.lost = true }, code21, cluster.EAGAIN, false, 1, 0},
		{"other bytes", func(f *fake, b cluster.BlobID) { f.bytes[b][17] ^= 1 }, cluster.Code{}, cluster.EIO, true, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFake()
			b := f.add(1, 0)
			c.setup(f, b)
			r := f.recoder()
			_, err := r.Recode(bg, b, code21, 0)
			if _, listed := f.listed[b]; !errors.Is(err, c.want) || f.forms[b].Code != c.code || listed != c.listed {
				t.Errorf("%v, code %v, listed %v", err, f.forms[b].Code, listed)
			}
			if got := r.Counters().Gone; len(f.open) != c.open || got != c.gone {
				t.Errorf("%d ids are not final, %d were gone", len(f.open), got)
			}
		})
	}
}

// TestBack: shards become copies again.
func TestBack(t *testing.T) {
	f := newFake()
	b := f.add(1, 0)
	f.weigh(b, 1)
	r := f.recoder()
	content := bytes.Clone(f.bytes[b])
	for _, code := range []cluster.Code{code21, {K: 4, M: 2}, {}, code21} {
		if n, err := r.Recode(bg, b, code, 3); err != nil || n != 90_000 {
			t.Fatal(n, err)
		}
		if x := f.forms[b]; x.Code != code || !bytes.Equal(f.bytes[x.Stored], content) || len(f.bytes) != 1 {
			t.Fatalf("%+v", x)
		}
		if n, err := r.Recode(bg, b, code, 3); err != nil || n != 0 {
			t.Fatal("again:", n, err)
		}
	}
}

// TestRules: with a rule switched off, harm is done.
func TestRules(t *testing.T) {
	testtier.Mutation(t)
	f := newFake()
	b := f.add(1, 0)
	f.lost = true
	mutation.Break(mutation.RecodeUnknown)
	_, err := f.recoder().Recode(bg, b, code21, 0)
	mutation.Restore()
	if !errors.Is(err, cluster.EAGAIN) || len(f.open) != 0 {
		t.Error("an id that is in use was not given up, though the rule is off")
	}
	f = newFake()
	b = f.add(1, 0)
	f.weigh(b, 3, cluster.Class{Copies: 3})
	mutation.Break(mutation.RecodeNoWeaker)
	_, err = f.recoder().Recode(bg, b, code21, 0)
	mutation.Restore()
	if err != nil || f.forms[b].Code != code21 {
		t.Error("a blob of which a file asks for three copies was kept, though the rule is off")
	}
	f = newFake()
	b = f.add(1, 0)
	f.bytes[b][17] ^= 1
	mutation.Break(mutation.RecodeVerifies)
	_, err = f.recoder().Recode(bg, b, code21, 0)
	mutation.Restore()
	if errors.Is(err, cluster.EIO) {
		t.Error("other bytes were refused, though the rule is off")
	}
}

// TestAnyOrder: whatever fails, a blob's bytes are what they were, and in the
// end all that are there are coded.
func TestAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := newFake()
		want := map[cluster.BlobID][]byte{}
		for n := range rapid.Uint32Range(1, 9).Draw(t, "blobs") {
			id := f.add(n, 0)
			want[id] = bytes.Clone(f.bytes[id])
		}
		fails := rapid.SliceOfN(rapid.SampledFrom([]error{nil, cluster.ENOSPC, cluster.EAGAIN}), 0, 12)
		f.putErr = fails.Draw(t, "puts")
		f.recodeErr = rapid.SliceOfN(rapid.SampledFrom([]error{nil, cluster.ERETRY, cluster.EFENCED}), 0, 12).Draw(t, "commands")
		r := f.recoder()
		for steps := 0; len(f.listed) > 0; steps++ {
			if steps > 100 {
				t.Fatal("it does not end")
			}
			if rapid.IntRange(0, 9).Draw(t, "leader") == 0 {
				r = f.recoder() // another one, which remembers nothing
			}
			_, _, _ = r.Step(bg, 2*hour)
			for id, p := range want {
				if x := f.forms[id]; !bytes.Equal(f.bytes[x.Stored], p) {
					t.Fatalf("blob %v has other bytes", id)
				}
			}
		}
		if len(f.open) != 0 {
			t.Fatalf("ids that are not final: %v", f.open)
		}
		for id := range want {
			if f.forms[id].Code != code21 {
				t.Fatalf("blob %v is %v", id, f.forms[id].Code)
			}
		}
	})
}

// TestShares lets three recoders take one share of the queue each. Each must encode about a third.
func TestShares(t *testing.T) {
	f := newFake()
	for n := range uint32(30) {
		f.add(n, 0)
	}
	for i := range 3 {
		share := Share{Index: i, Of: 3}
		r := New(Config{Group: 1, Volume: f, Blobs: f, Takes: share.Has, Wait: pace.New(0).Wait})
		if _, _, err := r.Step(bg, hour); err != nil {
			t.Fatal(err)
		}
		if n := r.Counters().Blobs; n < 5 || n > 15 {
			t.Errorf("share %d has %d of 30 blobs", i, n)
		}
	}
	if len(f.listed) != 0 {
		t.Errorf("no share has the blobs %v", f.listed)
	}
}
