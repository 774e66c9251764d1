package api

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestTreeTokenStaysInItsPath puts other paths into each place of each call of the role, while the other places stay inside.
func TestTreeTokenStaysInItsPath(t *testing.T) {
	const inside = claimRoot + "/a"
	f := startGateway(t, Endpoints{Removals: func(context.Context, string) ([]Removal, error) {
		return []Removal{{FilePath: NewFilePath(inside), ID: "1", Origin: NewFilePath(claimRoot)}}, nil
	}})
	c := f.client(RoleTree)
	outside := []string{
		"/", "/main", "/other/claims/a", "/main/claims2", "/main/claims2/a", "/main/claims/..", "/main/claims/a/../../home",
		"/main/claims/junction", "/main/claims/junction/a", "/main/claims\xff/a", inside + strings.Repeat("/a", 2048),
	}
	for _, r := range Routes {
		if !RoleTree.allows(r) {
			continue
		}
		places := r.rule.places
		if r.local {
			places = []place{{}}
		}
		for _, p := range places {
			try := func(name string) error {
				call := newCall(r, zeros(slices.Values(r.params)))
				for _, other := range places {
					setPath(other.in(call.args), inside)
				}
				setPath(p.in(call.args), name)
				return callWith(t, c, r, interfaces(call.args)...)
			}
			if err := try(inside); err != nil || !f.reached(r.Name) && r.Name != "Removals" {
				t.Errorf("%s of %s: %v", r.Name, inside, err)
			}
			refused := outside
			if !r.readOnly && r.Name != "CreateDirectory" {
				refused = append([]string{claimRoot, claimRoot + "/", inside + "/.."}, outside...)
			}
			for _, name := range refused {
				err := try(name)
				if f.reached(r.Name) || !errors.Is(err, cluster.EACCES) && !errors.Is(err, cluster.ENOENT) {
					t.Errorf("%s of %.50q was not refused: %v", r.Name, name, err)
				}
			}
		}
	}
}

func interfaces(values []reflect.Value) (list []any) {
	for _, v := range values {
		list = append(list, v.Interface())
	}
	return list
}
