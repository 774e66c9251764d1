package vfs_test

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/vfstest"
)

// inEachClass runs fn in both classes.
func inEachClass(t *testing.T, fn func(*env)) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) {
			fn(newEnv(t, class, nil))
		})
	}
}

// A user outside the group clears set-user-id, and set-group-id even without group execute permission.
func TestStrangerClearsSetID(t *testing.T) {
	inEachClass(t, func(e *env) {
		for _, op := range []string{"write", "allocate", "punch", "clone", "truncate", "open"} {
			args := vfs.CreateArgs{Type: cluster.TypeRegular, Attr: vfs.SetAttr{Mask: cluster.SetMode | cluster.SetSize, Mode: 0o6666, Size: 9}}
			made, err := e.Create(req(), e.root(), op, args)
			if err != nil {
				e.Fatal(err)
			}
			f, r := made.File, vfs.NewRequest(e.Context(), vfstest.Bob)
			args.Attr = vfs.SetAttr{Mask: cluster.SetSize}
			switch op {
			case "write":
				_, err = e.Write(r, f, 0, []byte{1})
			case "allocate":
				err = e.Allocate(r, f, 0, 1)
			case "punch":
				err = e.Deallocate(r, f, 0, 1)
			case "clone":
				err = e.Clone(r, f, 0, f, 1, 1)
			case "truncate":
				_, err = e.Setattr(r, f, args.Attr, false)
			case "open":
				_, err = e.Create(r, e.root(), op, args)
			}
			const want = 0o666
			if a, _ := e.view().Inode(f.Ino); err != nil || a.Mode != want {
				e.Errorf("%s: got mode %o, %v; want %o", op, a.Mode, err, want)
			}
		}
	})
}

func TestExclusiveCreateOnlyRepeatsForItsCreator(t *testing.T) {
	inEachClass(t, func(e *env) {
		args := vfs.CreateArgs{
			Type: cluster.TypeRegular, How: vfs.Exclusive, Verifier: 42,
			Attr: vfs.SetAttr{Mask: cluster.SetUID, UID: vfstest.Alice.UID},
		}
		first, err := e.Create(req(), e.root(), "f", args)
		if err != nil {
			e.Fatal(err)
		}
		if again, err := e.Create(req(), e.root(), "f", args); err != nil || again.File != first.File {
			e.Errorf("the creator's retry: got %v, %v; want %v", again.File, err, first.File)
		}
		args.Open = &vfs.State{Other: vfs.StateID{1}, Client: 1, Access: vfs.ShareWrite}
		if _, err := e.Create(vfs.NewRequest(e.Context(), vfstest.Bob), e.root(), "f", args); !errors.Is(err, cluster.EEXIST) {
			e.Errorf("another user: got %v, want EEXIST", err)
		}
		if states, err := e.States(req(), first.File); err != nil || len(states) != 0 {
			e.Errorf("got opens %v, %v; want none", states, err)
		}
	})
}
