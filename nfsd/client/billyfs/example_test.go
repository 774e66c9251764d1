package billyfs_test

import (
	"context"
	"log"

	"github.com/go-git/go-billy/v5/util"

	"github.com/hawserfs/hawser/nfsd/client/billyfs"
)

// Write a file in /main. The file example_git_test.go clones a repository with go-git instead.
func Example() {
	volume, err := billyfs.Dial(context.Background(), "nfs.example.com:2049", "/main", billyfs.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer volume.Close()
	if err := util.WriteFile(volume, "greeting", []byte("hello\n"), 0o644); err != nil {
		log.Print(err)
	}
}
