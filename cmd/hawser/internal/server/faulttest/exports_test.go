package faulttest

import (
	"bytes"
	"errors"
	"path"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestFileHandlesAndExports changes the exports around open files. Their handles must stay the
// same, and the exports must apply to those handles.
func TestFileHandlesAndExports(t *testing.T) {
	scenario(t, "three", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 3)
		defer w.unmount()
		nfs := w.nfs()
		open := func(name string) *client.File {
			f, err := nfs.CreateFile(w.ctx(), w.parent(nfs, name), path.Base(name), 0o644)
			w.must(err)
			return f
		}
		export := func(name, mode string) {
			req := api.ExportRequest{Action: api.ExportSet, Exports: []api.Export{{Path: name, Clients: []string{"*(no_root_squash,insecure," + mode + ")"}}}}
			if mode == "" {
				req = api.ExportRequest{Action: api.ExportRemove, Exports: []api.Export{{Path: name}}}
			}
			w.note("export %s: %q", name, mode)
			_, err := w.admin().ChangeExports(w.ctx(), req)
			w.must(err)
		}
		// expect writes to an open file. If it has a name, every node must give it its first handle.
		expect := func(f *client.File, name string, want error) {
			t.Helper()
			if err := f.WriteAll(w.ctx(), 0, []byte("x")); !errors.Is(err, want) {
				w.fail("writing to %q has the result %v, want %v", name, err, want)
			}
			for i := 0; name != "" && i < 4; i++ {
				if !bytes.Equal(w.handle(w.nfs(), inMain(name)), f.FH()) {
					w.fail("the handle of %s has changed", name)
				}
			}
		}
		w.mkdir("three/lab")
		w.mkdir("three/lab/tmp")
		old, outside, shared := open("three/lab/old"), open("three/outside"), open("three/shared")
		_, err := nfs.Link(w.ctx(), shared.FH(), w.handle(nfs, "/main/three/lab"), "link")
		w.must(err)

		export("/main/three/lab", "rw")
		created, unlinked := open("three/lab/created"), open("three/lab/tmp/unlinked")
		w.must(errors.Join(w.remove("three/lab/tmp/unlinked"), w.remove("three/lab/tmp")))
		expectInside := func(want error) {
			t.Helper()
			expect(old, "three/lab/old", want)
			expect(created, "three/lab/created", want)
			expect(unlinked, "", want)
		}
		expectInside(nil)

		export("/main/three/lab", "ro")
		expectInside(proto.ErrRofs)
		expect(outside, "three/outside", nil)
		expect(shared, "three/shared", nil)
		if _, _, err := nfs.OpenFH(w.ctx(), w.handle(nfs, "/main/three/lab/link"), proto.ShareAccessWrite); !errors.Is(err, proto.ErrRofs) {
			w.fail("opening a hard link in the read-only export has the result %v", err)
		}

		export("/main/three/lab", "rw")
		export("/", "")
		expectInside(nil)
		expect(shared, "three/lab/link", nil)
		expect(outside, "", proto.ErrStale)

		export("/main/one", "rw")
		export("/main/three/lab", "")
		for _, f := range []*client.File{old, created, unlinked, shared} {
			expect(f, "", proto.ErrStale)
		}

		export("/", "rw")
		expectInside(nil)
		w.checkStored()
	})
}
