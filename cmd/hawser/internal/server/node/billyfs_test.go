//go:build gogit

package node

import (
	"bytes"
	"testing"

	"github.com/go-git/go-billy/v5"
	"github.com/go-git/go-billy/v5/memfs"
	"github.com/go-git/go-billy/v5/util"
	"github.com/go-git/go-git/v5"
	gitcache "github.com/go-git/go-git/v5/plumbing/cache"
	gitobject "github.com/go-git/go-git/v5/plumbing/object"
	gitclient "github.com/go-git/go-git/v5/plumbing/transport/client"
	gitserver "github.com/go-git/go-git/v5/plumbing/transport/server"
	"github.com/go-git/go-git/v5/storage/filesystem"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/client/billyfs"
)

// go-git, as an ordinary user, clones through one node and commits through another.
func TestGitCloneIntoCluster(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	storage := func(fs billy.Filesystem) *filesystem.Storage {
		dotGit, err := fs.Chroot(".git")
		must(err)
		return filesystem.NewStorage(dotGit, gitcache.NewObjectLRUDefault())
	}
	commit := func(repo *git.Repository) error {
		tree, err := repo.Worktree()
		must(err)
		must(tree.AddWithOptions(&git.AddOptions{All: true}))
		_, err = tree.Commit("test", &git.CommitOptions{Author: &gitobject.Signature{Name: "test"}})
		return err
	}
	source, weights := memfs.New(), content(1, 100_000)
	must(util.WriteFile(source, "model/weights", weights, 0o644))
	must(util.WriteFile(source, "run", []byte("#!/bin/sh\n"), 0o755))
	must(source.Symlink("model/weights", "latest"))
	origin, err := git.Init(storage(source), source)
	must(err)
	must(commit(origin))
	const url = "memory://localhost/origin"
	gitclient.InstallProtocol("memory", gitserver.NewClient(gitserver.MapLoader{url: origin.Storer}))

	nodes := three(t, func(*conf.Config) {})
	dial := func(n *testNode, dir string, uid uint32) *billyfs.FS {
		n.serving()
		fs, err := billyfs.Dial(within(t), n.conf.Listen.NFS[0], dir, billyfs.Options{Client: client.Options{UID: uid, GID: uid}})
		must(err)
		t.Cleanup(func() { must(fs.Close()) })
		return fs
	}
	root := dial(nodes[0], "/main", 0)
	must(root.MkdirAll("clone", 0o755))
	must(root.Chown("clone", 1000, 1000))
	first, second := dial(nodes[0], "/main/clone", 1000), dial(nodes[1], "/main/clone", 1000)
	clone, err := git.Clone(storage(first), first, &git.CloneOptions{URL: url})
	must(err)

	if got, err := util.ReadFile(second, "latest"); err != nil || !bytes.Equal(got, weights) {
		t.Errorf("got %d bytes and %v, want the committed file", len(got), err)
	}
	reopened, err := git.Open(storage(second), second)
	must(err)
	if err := commit(reopened); err != git.ErrEmptyCommit {
		t.Errorf("got %v, want a clean work tree", err)
	}
	must(util.WriteFile(second, "notes", []byte("new"), 0o644))
	must(commit(reopened))
	head, err := clone.Head()
	must(err)
	tip, err := clone.CommitObject(head.Hash())
	must(err)
	_, err = tip.File("notes")
	must(err)
}
