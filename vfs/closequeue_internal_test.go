package vfs

import "testing"

// TestOpenPassesBusyCloseQueue holds the mutex of a queue that has a close. The open of another file
// must not wait for it, and this test hangs if it does.
func TestOpenPassesBusyCloseQueue(t *testing.T) {
	var q closeQueue
	q.countOf(1).Add(1)
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.finishFile(t.Context(), 2); err != nil {
		t.Error(err)
	}
}
