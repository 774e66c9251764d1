package importer

import (
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/s3test"
)

// The listing has more than one page. SeaweedFS lists the directory train before train.csv, and
// in a versioned bucket it lists the file shard after all those whose names begin with shard-.
func TestImportFromServers(t *testing.T) {
	s3test.Each(t, func(t *testing.T, server *s3test.Server) {
		names := []string{"shard", "train/1", "train/1.jpg", "train-2/a", "train.csv"}
		for i := range objstore.MaxPage + 10 {
			names = append(names, fmt.Sprint("shard-", i))
		}
		var uploads errgroup.Group
		uploads.SetLimit(8)
		for _, name := range names {
			uploads.Go(func() error {
				_, err := objstore.PutBytes(t.Context(), server.Store, "p/"+name, nil)
				return err
			})
		}
		if err := uploads.Wait(); err != nil {
			t.Fatal(err)
		}
		f := newFixture(t)
		f.store = server.Store
		tree := make([]string, len(names))
		for i, name := range names {
			tree[i] = name + ":0"
		}
		if c := f.refresh(tree...); c.Files != uint64(len(names)) || f.record().Relisted {
			t.Errorf("got %+v, want each of %d objects listed once", c, len(names))
		}
		if err := server.Store.Delete(t.Context(), "p/shard"); err != nil {
			t.Fatal(err)
		}
		if c := f.refresh(tree[1:]...); c.Removed != 1 || c.Added != 0 {
			t.Errorf("refresh: got %+v, want one file removed", c)
		}
	})
}
