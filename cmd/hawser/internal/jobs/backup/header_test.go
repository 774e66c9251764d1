package backup

import (
	"context"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/objcrypt"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// overtakenSource returns a volume with a file. While its first call is about to write the header,
// another one creates an encrypted repository and finishes a backup.
func overtakenSource(t *testing.T) *site {
	s := newSource(t).withoutCheckpoints()
	s.withKeys(map[string]*objcrypt.Key{"vault": objcrypt.GenerateKey()})
	s.file("f", 5000)
	s.store.SetFault(func(r objtest.Request) error {
		if r.Op == objstore.OpPut {
			s.store.SetFault(nil)
			must(0, s.createWithKey(Now, "vault"))
			s.finish(TypeBackup)
		}
		return nil
	})
	return s
}

// TestOverlappingFirstCalls checks that the slower of two first calls leaves the other's backup readable.
// It joins the repository if it is for the same volume, and is refused otherwise.
func TestOverlappingFirstCalls(t *testing.T) {
	for _, key := range []string{"vault", ""} {
		s := overtakenSource(t)
		first := s.tree()
		must(0, s.createWithKey(Now, key))
		s.file("g", 5000)
		second := s.backUp()
		s.restored(1).wantTree(first)
		s.restored(0).wantTree(second)
	}
	s := overtakenSource(t)
	wantError(t, s.second().createWithKey(Now, "vault"), "another volume")
	s.restored(1).wantTree(s.tree())
}

// An unconditionalStore is a server that ignores the condition of Create.
type unconditionalStore struct{ objstore.Store }

func (s unconditionalStore) Create(ctx context.Context, key string, data []byte) error {
	_, err := objstore.PutBytes(ctx, s, key, data)
	return err
}

// TestOverwrittenHeaderIsNoticed lets the slower call replace the header. That call and the job must fail,
// instead of adding to a backup whose key is lost, and a full backup must repair it.
func TestOverwrittenHeaderIsNoticed(t *testing.T) {
	s := overtakenSource(t)
	s.Stores.Remote = func(cluster.RemoteID) (objstore.Store, error) { return unconditionalStore{s.store}, nil }
	for _, err := range []error{s.createWithKey(Now, "vault"), s.attempt(t.Context(), TypeBackup)} {
		if !errors.Is(err, errReplaced) {
			t.Errorf("got %v, want a replaced repository", err)
		}
	}
	must(0, s.createWithKey(NowFull, "vault"))
	s.finish(TypeBackup)
	s.restored(0).wantTree(s.tree())
}
