package objtest

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/internal/objstore"
)

var _ objstore.Versioned = (*Fake)(nil)

// EnableVersioning makes Delete leave an old version, which only Erase removes.
func (f *Fake) EnableVersioning() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deleted = map[string]bool{}
}

// KeepsVersions implements objstore.Versioned.
func (f *Fake) KeepsVersions(context.Context) (bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.deleted != nil, nil
}

// Erase implements objstore.Versioned.
func (f *Fake) Erase(ctx context.Context, key string) error {
	return f.do(ctx, Request{objstore.OpDelete, key}, nil, func() error {
		delete(f.objects, key)
		delete(f.deleted, key)
		return nil
	})
}

// Deleted implements objstore.Versioned. It is not counted as a request, and never fails.
func (f *Fake) Deleted(_ context.Context, prefix, after string) (keys []string, next string, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.deleted)), func(key string) bool {
		_, exists := f.objects[key]
		return exists || key <= after || !strings.HasPrefix(key, prefix)
	}), "", nil
}
