package recode

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/pace"
)

func TestRecallKeepsRedundancy(t *testing.T) {
	one, coded := cluster.Class{Copies: 1}, cluster.Class{Copies: 2, Code: cluster.Code{K: 4, M: 2}}
	for _, c := range []struct {
		form Form
		want cluster.Class
	}{
		{Form{Len: 1 << 20, Known: true}, one},
		{Form{Len: 1 << 20}, cluster.Class{Copies: 3}},
		{Form{Len: 1 << 20, Known: true, Classes: []cluster.Class{coded, one}}, coded},
		{Form{Len: 100, Known: true, Classes: []cluster.Class{coded, one}}, cluster.Class{Copies: 2}},
	} {
		if code, copies := c.form.recalled(one); code != c.want.Code || copies != c.want.Copies {
			t.Errorf("%+v: got ec=%v copies=%d, want %+v", c.form, code, copies, c.want)
		}
	}
}

// A keepingTier finds every file cold, and every blob needed locally by another file.
type keepingTier struct{ Tier }

func (keepingTier) Cold(cluster.Ino) bool { return true }

func (keepingTier) Offload(context.Context, cluster.BlobID, cluster.RemoteID) (uint64, bool, error) {
	return 0, true, nil
}

func TestBlobThatStaysLocalGetsItsCopies(t *testing.T) {
	w := newTree()
	w.classes[1] = cluster.Class{Copies: 1}
	dir := w.make(1, cluster.TypeDirectory)
	shared := w.data(1, w.make(dir, cluster.TypeRegular), w.make(1, cluster.TypeRegular))
	r := New(Config{
		Group: 1, Volume: w, Blobs: w, Tier: keepingTier{},
		Wait: pace.New(0).Wait, NoSpace: func(cluster.Class) bool { return false },
	})
	if _, err := r.Convert(Conversion{Dir: dir, Copies: 3, Remote: 1}, w, nil).Pass(bg); err != nil {
		t.Fatal(err)
	}
	w.want(t, "a blob that cannot be offloaded", shared, cluster.Code{}, 3)
}
