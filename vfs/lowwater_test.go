package vfs_test

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A blob that a front-end abandons can be collected although the front-end makes no further change.
func TestIdleWriterReleasesAbandonedBlob(t *testing.T) {
	e := newEnv(t, strict, nil)
	job, err := e.Job(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	id, err := job.Alloc()
	if err != nil {
		t.Fatal(err)
	}
	if e.view().Deletable(id) {
		t.Fatal("a blob that may still be committed is deletable")
	}
	job.Finish(id)
	testtier.Eventually(t, "the blob to be deletable", func() bool { return e.view().Deletable(id) })
}
