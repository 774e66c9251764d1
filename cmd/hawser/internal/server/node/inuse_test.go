package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestRemovedFilesInUse leaves two hidden names in a directory that is then removed. The user ends one, and an administrator the other.
func TestRemovedFilesInUse(t *testing.T) {
	t.Parallel()
	const dir = "home"
	n := startSingle(t, config(t, "n1"), api.Class{Copies: 1})
	n.serving()
	n.exportTo(t, "/", "rw,no_root_squash,self_service")
	n.mountAs(t, client.Options{}).mkdirs(dir)
	ctx, user := within(t), n.mountAs(t, client.Options{UID: 1001, GID: 1001, Owner: []byte("gpu7")})
	colleague := n.mountAs(t, client.Options{UID: 1002, GID: 1002})
	user.mkdirs(dir + "/job")
	job := user.handle(dir + "/job")
	var names []string
	for _, size := range []int{2000, 1000} {
		user.write(dir+"/job/tmp", size)
		a, err := user.Getattr(ctx, user.handle(dir+"/job/tmp"), proto.AttrFileid)
		succeed(t, err)
		names = append(names, fmt.Sprintf(".nfs%016x00000001", a.Fileid))
		_, _, err = user.Rename(ctx, job, "tmp", job, names[len(names)-1])
		succeed(t, err)
	}
	// The users of a machine share its cache, so each gets the same text, which names nothing in a subdirectory.
	for _, reader := range []mountUser{user, colleague} {
		reader.expect(dir+"/.hawser/removed", "files file below", `2  "job" 3000`)
	}
	succeed(t, user.rmdir(dir+"/job"))
	if last := user.report(dir+"/.hawser/removed", "file"); !strings.HasPrefix(last, fmt.Sprintf("%q 1000 ", names[1])) || !strings.HasSuffix(last, ` 1001 "gpu7"`) {
		t.Errorf("the report ends with %s", last)
	}
	wantStatus(t, "another user's removal", colleague.rmdir(dir+"/"+names[1]), proto.ErrNoent)
	succeed(t, user.rmdir(dir+"/"+names[1]))

	list, err := n.Removals(ctx, "/main/"+dir)
	succeed(t, err)
	if len(list) != 1 || list[0].InUse == nil {
		t.Fatalf("the removals are %+v", list)
	}
	r := list[0]
	if got, want := fmt.Sprint(r.Exact(), *r.InUse, *r.Size), "/main/"+dir+"/"+names[0]+"{1001 gpu7} {1 2000}"; got != want {
		t.Errorf("the removal is %s, want %s", got, want)
	}
	succeed(t, errorOf(n.FreeRemoval(ctx, api.RemovalRequest{FilePath: r.FilePath})))
	user.expect(dir+"/.hawser/removed", "files", "0")
}
