package client

import (
	"math"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestRangesToReclaim follows the ranges that the client would reclaim after each call.
func TestRangesToReclaim(t *testing.T) {
	const (
		read, write, unlock = proto.ReadLt, proto.WriteLt, 0
		toEnd               = math.MaxUint64
	)
	f := &File{locks: map[string]*lockState{}}
	for _, step := range []struct {
		call Range
		want []Range
	}{
		{Range{write, 0, toEnd}, []Range{{write, 0, toEnd}}},
		{Range{unlock, 10, 10}, []Range{{write, 0, 10}, {write, 20, toEnd}}},
		{Range{unlock, 10, 10}, []Range{{write, 0, 10}, {write, 20, toEnd}}},
		{Range{read, 5, 20}, []Range{{write, 0, 5}, {write, 25, toEnd}, {read, 5, 20}}},
		{Range{unlock, 0, 6}, []Range{{write, 25, toEnd}, {read, 6, 19}}},
		{Range{unlock, 26, toEnd}, []Range{{write, 25, 1}, {read, 6, 19}}},
		{Range{unlock, 0, toEnd}, nil},
	} {
		if step.call.Type == unlock {
			f.released("o", Stateid{}, step.call)
		} else {
			f.locked("o", Stateid{}, step.call)
		}
		if got := f.locks["o"].held; !slices.Equal(got, step.want) {
			t.Fatalf("after %v: got %v, want %v", step.call, got, step.want)
		}
	}
}
