package recode

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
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
