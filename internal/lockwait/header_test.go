package lockwait

import (
	"encoding/binary"
	"testing"
)

// Nodes of different releases exchange headers, so new fields of File must stay out of them.
func TestHeaderFileSize(t *testing.T) {
	if got := binary.Size(header{}.File); got != 16 {
		t.Errorf("a file takes %d bytes, want 16", got)
	}
}
