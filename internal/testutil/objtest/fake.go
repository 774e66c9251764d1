// Package objtest has an in-memory objstore.Store with fault injection, and a test suite
// that every implementation must pass.
package objtest

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
)

// Faults with a special effect. Any other error fails the request without executing it.
var (
	// ErrLostReply executes the request and then fails it.
	ErrLostReply = fmt.Errorf("%w: the reply was lost", objstore.ErrUnavailable)
	// ErrCorrupt makes Read return, or Put store, one wrong bit without an error.
	ErrCorrupt = errors.New("silent corruption")
)

// A Request is a call of a Fake. For List, Key is the prefix.
type Request struct {
	Op  objstore.Op
	Key string
}

type object struct {
	objstore.Info
	data []byte
}

// Fake is an objstore.Store in memory. It does not retry.
type Fake struct {
	mu       sync.Mutex
	objects  map[string]object
	deleted  map[string]bool // keys with old versions; nil without versioning
	fault    func(Request) error
	counts   map[objstore.Op]int
	bytesPut int64
}

// New returns an empty store.
func New() *Fake { return &Fake{objects: map[string]object{}, counts: map[objstore.Op]int{}} }

// Clone returns a Fake with the objects that f has at one moment. It has no fault, and has counted no request.
func (f *Fake) Clone() *Fake {
	f.mu.Lock()
	defer f.mu.Unlock()
	clone := New()
	clone.objects, clone.deleted = maps.Clone(f.objects), maps.Clone(f.deleted)
	return clone
}

// SetFault makes every request call fault first, unless that is nil. It may block or use f.
func (f *Fake) SetFault(fault func(Request) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = fault
}

// Set stores an object without a request.
func (f *Fake) Set(key string, data []byte) objstore.Info {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.set(key, bytes.Clone(data))
}

func (f *Fake) set(key string, data []byte) objstore.Info {
	info := objstore.Info{Key: key, Size: int64(len(data)), ETag: fmt.Sprintf("%x", md5.Sum(data)), Modified: time.Now()}
	f.objects[key] = object{info, data}
	return info
}

// Archive gives an object the storage class of an archive. Its reads fail only through SetFault.
func (f *Fake) Archive(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	o := f.objects[key]
	o.Archived = true
	f.objects[key] = o
}

// Get returns a copy of an object without a request.
func (f *Fake) Get(key string) ([]byte, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	o, ok := f.objects[key]
	return bytes.Clone(o.data), ok
}

// Keys returns all keys in order.
func (f *Fake) Keys() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.objects))
}

// Count returns the number of requests of a kind, including failed ones.
func (f *Fake) Count(op objstore.Op) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.counts[op]
}

// BytesPut returns how many bytes Put has stored.
func (f *Fake) BytesPut() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.bytesPut
}

// do runs execute under the lock. ErrCorrupt damages payload afterwards.
func (f *Fake) do(ctx context.Context, r Request, payload []byte, execute func() error) (err error) {
	f.mu.Lock()
	f.counts[r.Op]++
	fault := f.fault
	f.mu.Unlock()
	if fault != nil {
		err = fault(r)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil && err != ErrLostReply && err != ErrCorrupt {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := execute(); err != nil {
		return fmt.Errorf("%s %q: %w", r.Op, r.Key, err)
	}
	if err != ErrCorrupt {
		return err
	}
	if len(payload) > 0 {
		payload[len(payload)/2] ^= 1
	}
	return nil
}

// Read implements objstore.Store.
func (f *Fake) Read(ctx context.Context, key, etag string, off int64, p []byte) error {
	return f.do(ctx, Request{objstore.OpRead, key}, p, func() error {
		o, ok := f.objects[key]
		if !ok {
			return objstore.ErrNotFound
		}
		if etag != "" && etag != o.ETag || off+int64(len(p)) > o.Size {
			return objstore.ErrChanged
		}
		copy(p, o.data[off:])
		return nil
	})
}

// Put implements objstore.Store.
func (f *Fake) Put(ctx context.Context, key string, src io.ReaderAt, size int64) (info objstore.Info, err error) {
	data := make([]byte, size)
	if _, err := io.ReadFull(io.NewSectionReader(src, 0, size), data); err != nil {
		return info, err
	}
	err = f.do(ctx, Request{objstore.OpPut, key}, data, func() error {
		info = f.set(key, data)
		f.bytesPut += size
		return nil
	})
	return info, err
}

// Create implements objstore.Store.
func (f *Fake) Create(ctx context.Context, key string, data []byte) error {
	data = bytes.Clone(data)
	return f.do(ctx, Request{objstore.OpPut, key}, data, func() error {
		if _, ok := f.objects[key]; ok {
			return objstore.ErrExists
		}
		f.set(key, data)
		f.bytesPut += int64(len(data))
		return nil
	})
}

// Stat implements objstore.Store.
func (f *Fake) Stat(ctx context.Context, key string) (info objstore.Info, err error) {
	err = f.do(ctx, Request{objstore.OpStat, key}, nil, func() error {
		o, ok := f.objects[key]
		if info = o.Info; !ok {
			return objstore.ErrNotFound
		}
		return nil
	})
	return info, err
}

// List implements objstore.Store.
func (f *Fake) List(ctx context.Context, prefix string, from objstore.Position, limit int) (objstore.Page, error) {
	var page []objstore.Info
	err := f.do(ctx, Request{objstore.OpList, prefix}, nil, func() error {
		for key, o := range f.objects {
			if key > from.After && strings.HasPrefix(key, prefix) {
				page = append(page, o.Info)
			}
		}
		return nil
	})
	if err != nil {
		return objstore.Page{}, err
	}
	slices.SortFunc(page, func(a, b objstore.Info) int { return strings.Compare(a.Key, b.Key) })
	limit = min(max(limit, 1), objstore.MaxPage)
	return objstore.SortedPage(page[:min(len(page), limit)], len(page) >= limit), nil
}

// Delete implements objstore.Store.
func (f *Fake) Delete(ctx context.Context, key string) error {
	return f.do(ctx, Request{objstore.OpDelete, key}, nil, func() error {
		if delete(f.objects, key); f.deleted != nil {
			f.deleted[key] = true
		}
		return nil
	})
}

// Digest implements objstore.Digester.
func (f *Fake) Digest(ctx context.Context, key, etag string) (objstore.Digest, error) {
	info, err := f.Stat(ctx, key)
	if err == nil && info.ETag != etag {
		err = objstore.ErrChanged
	}
	data, _ := f.Get(key)
	sum := md5.Sum(data)
	return objstore.Digest{Size: info.Size, Hash: md5.New, Sum: sum[:]}, err
}
