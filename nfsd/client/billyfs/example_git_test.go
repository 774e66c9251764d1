//go:build gogit

package billyfs_test

import (
	"context"
	"log"

	"github.com/go-git/go-git/v5"
	"github.com/go-git/go-git/v5/plumbing/cache"
	"github.com/go-git/go-git/v5/storage/filesystem"

	"github.com/hawserfs/hawser/nfsd/client/billyfs"
)

// Clone a repository into /main/project with go-git.
func Example_git() {
	volume, err := billyfs.Dial(context.Background(), "nfs.example.com:2049", "/main", billyfs.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer volume.Close()
	tree, _ := volume.Chroot("project") // fails only for a path outside the root
	dotGit, _ := tree.Chroot(".git")
	storage := filesystem.NewStorage(dotGit, cache.NewObjectLRUDefault())
	if _, err := git.Clone(storage, tree, &git.CloneOptions{URL: "https://example.com/project.git"}); err != nil {
		log.Print(err)
	}
}
