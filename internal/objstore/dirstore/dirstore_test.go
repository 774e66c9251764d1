package dirstore

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

func TestContract(t *testing.T) { objtest.Run(t, New(t.TempDir(), "a/b")) }

func TestStaysInsideItsRoot(t *testing.T) {
	root, outside := t.TempDir(), t.TempDir()
	if err := os.Symlink(outside, root+"/link"); err != nil {
		t.Fatal(err)
	}
	missing := New(outside+"/unmounted", ".")
	for key, s := range map[string]*Store{"link/k": New(root, "."), "../k": New(root, "a"), "k": New(root, "link"), "m": missing} {
		if _, err := objstore.PutBytes(t.Context(), s, key, nil); err == nil {
			t.Errorf("put %q succeeded", key)
		}
	}
	if _, err := missing.List(t.Context(), "", objstore.Position{}, 1); !errors.Is(err, objstore.ErrUnavailable) {
		t.Errorf("list without a root: %v", err)
	}
	if entries, err := os.ReadDir(outside); len(entries) > 0 || err != nil {
		t.Errorf("outside the root: %v, %v", entries, err)
	}
}

func TestHungFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root, resume := t.TempDir(), make(chan struct{})
		var blocked atomic.Int32
		hang := func(*os.Root, string) error {
			blocked.Add(1)
			<-resume
			return nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if err := New(root, ".").do(ctx, "k", hang); !errors.Is(err, context.Canceled) {
			t.Errorf("a cancelled request: %v", err)
		}
		for range 2 * maxRequests {
			if err := New(root, ".").do(t.Context(), "k", hang); !errors.Is(err, objstore.ErrUnavailable) {
				t.Errorf("got %v, want a timeout", err)
			}
		}
		if n := blocked.Load(); n != maxRequests {
			t.Errorf("%d requests are blocked, want %d", n, maxRequests)
		}
		if err := New(t.TempDir(), ".").Delete(t.Context(), "k"); err != nil {
			t.Errorf("another root: %v", err)
		}
		close(resume)
		if err := New(root, ".").Delete(t.Context(), "k"); err != nil {
			t.Errorf("after the outage: %v", err)
		}
	})
}
