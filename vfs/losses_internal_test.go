package vfs

import "testing"

// TestFullTableOfLosses overtakes more files than the table holds. No file may get a verifier that it has had before.
func TestFullTableOfLosses(t *testing.T) {
	var l losses
	for range 5 {
		l.addOvertaken(1)
	}
	before := l.of(1)
	for ino := range Ino(maxOvertakenFiles) {
		l.addOvertaken(ino + 2)
	}
	if len(l.files) > maxOvertakenFiles {
		t.Errorf("the table has %d files", len(l.files))
	}
	if after := l.of(1); after < before {
		t.Errorf("the file's count has gone back from %d to %d", before, after)
	}
}
