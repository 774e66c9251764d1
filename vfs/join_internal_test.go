package vfs

import "testing"

// TestEndedBatchLeavesNothing checks that a joiner does not grow with each file and client that has ever written.
func TestEndedBatchLeavesNothing(t *testing.T) {
	var j joiner
	w := &write{terms: writeTerms{ino: 7}, data: []byte{1}}
	b, _, _ := j.enter(w)
	j.end(b, w.terms)
	for part := range j.batches.each() {
		if len(*part) > 0 {
			t.Errorf("the joiner still has %d lists of batches", len(*part))
		}
	}
}
