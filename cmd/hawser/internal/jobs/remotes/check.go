package remotes

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
)

// checkTimeout bounds each step of a check.
const checkTimeout = 10 * time.Second

// A Step is one request of a check.
type Step struct {
	Op      objstore.Op `json:"op"`
	Seconds float64     `json:"seconds"`
	Error   string      `json:"error,omitempty"`
}

// Check lists a store and reads from an object. With write, it instead reads a small
// object that it puts and deletes. The notices say what versioning means for the store.
func Check(ctx context.Context, s objstore.Store, write bool) (steps []Step, notices []string) {
	run := func(op objstore.Op, request func(context.Context) error) bool {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		start, step := time.Now(), Step{Op: op}
		if err := request(ctx); err != nil {
			step.Error = err.Error()
		}
		step.Seconds = time.Since(start).Seconds()
		steps = append(steps, step)
		return step.Error == ""
	}
	var page objstore.Page
	if !run(objstore.OpList, func(ctx context.Context) (err error) {
		page, err = s.List(ctx, "", objstore.Position{}, 100)
		return err
	}) {
		return steps, nil
	}
	if keepsVersions(ctx, s) {
		notices = append(notices, "the bucket is versioned: pruned backups and replaced copies take space until a rule of the bucket expires old versions")
		if !write {
			notices = append(notices, "deleted cold data is freed only if the credentials may list and delete versions: test that with --write")
		}
	}
	if write {
		if retained := checkWrite(s, run); retained != nil {
			notices = append(notices, fmt.Sprintf("deleted cold data is not freed: allow s3:ListBucketVersions and s3:DeleteObjectVersion, or let the bucket expire old versions (%v)", retained))
		}
		return steps, notices
	}
	for _, o := range page.Objects {
		if o.Size > 0 {
			run(objstore.OpRead, func(ctx context.Context) error {
				return s.Read(ctx, o.Key, o.ETag, 0, make([]byte, min(o.Size, 1<<20)))
			})
			break
		}
	}
	return steps, notices
}

func keepsVersions(ctx context.Context, s objstore.Store) bool {
	v, ok := s.(objstore.Versioned)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	keeps, _ := v.KeepsVersions(ctx) // the credentials need not allow this request
	return keeps
}

// checkWrite returns why the bucket keeps the object's versions, or nil.
func checkWrite(s objstore.Store, run func(objstore.Op, func(context.Context) error) bool) (retained error) {
	key := ".hawser-check-" + rand.Text()
	if !run(objstore.OpPut, func(ctx context.Context) error {
		_, err := objstore.PutBytes(ctx, s, key, []byte(key))
		return err
	}) {
		return nil
	}
	run(objstore.OpRead, func(ctx context.Context) error {
		got, err := objstore.ReadAll(ctx, s, key, int64(len(key)))
		if err == nil && !bytes.Equal(got, []byte(key)) {
			err = errors.New("the server returned other bytes than it received")
		}
		return err
	})
	run(objstore.OpDelete, func(ctx context.Context) error {
		err := objstore.Erase(ctx, s, key)
		if errors.Is(err, objstore.ErrRetained) {
			retained, err = err, nil
		}
		return err
	})
	return retained
}
