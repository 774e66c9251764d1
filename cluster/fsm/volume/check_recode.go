package volume

import "github.com/hawserfs/hawser/cluster"

// checkStandIn verifies that a stand-in names a blob that is stored under its id.
func (c *checker) checkStandIn(b *Blob) {
	of, ok := c.blob(b.Stored)
	if !ok || of.Stored != b.ID {
		c.blobf(b.ID, "stands in for blob %v, which is not stored there", b.Stored)
	}
	c.checkMaker(b.ID)
}

// checkForm verifies that a blob's kind matches its replica set, and calls checkStored.
func (c *checker) checkForm(b *Blob, set *ReplicaSet) {
	if b.Kind != set.blobKind() {
		c.blobf(b.ID, "is of kind %d, and its replica set %d has code %v", b.Kind, b.Set, set.Code)
	}
	c.checkStored(b)
}

// checkStored verifies a blob's stand-in and its place in the encoding queue.
func (c *checker) checkStored(b *Blob) {
	c.checkStrandedFlag(b)
	if b.moved() {
		if in, ok := c.rawBlob(b.Stored); !ok || in.Kind != standIn || in.Stored != b.ID {
			c.blobf(b.ID, "is stored as %v, which does not stand in for it", b.Stored)
		}
	}
	if _, queued := c.Get(nil, appendToCodeKey(nil, b.ID)); queued != b.Queued {
		c.blobf(b.ID, "has an encoding queue flag (%v) that disagrees with the queue", b.Queued)
	}
}

func (c *checker) checkMaker(id cluster.BlobID) {
	if _, known := c.writers[id.Writer()]; !known && !WasImported(id) {
		c.blobf(id, "belongs to an unknown writer")
	}
}

// checkToCode verifies the encoding queue.
func (c *checker) checkToCode() {
	c.each(prefixToCode, func(key, val []byte) {
		x, ok := decodeToCode(key, val)
		if !ok {
			c.blobf(x.Blob, "its encoding queue record is damaged")
			return
		}
		if _, there := c.blob(x.Blob); !there {
			c.blobf(x.Blob, "is queued for encoding, but is missing")
		}
	})
}
