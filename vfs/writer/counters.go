package writer

// counters allocates blob numbers, and tracks the low-water mark below which all are final.
type counters struct {
	next uint32 // the next number to allocate
	low  uint32 // all lower numbers are final
	// done[i] reports whether low+i is final. done[0], if it exists, is false.
	done []bool
}

func (c *counters) alloc() uint32 {
	n := c.next
	c.next++
	c.done = append(c.done, false)
	return n
}

// finish makes n final. It is idempotent.
func (c *counters) finish(n uint32) {
	if n < c.low || n >= c.next {
		return
	}
	c.done[n-c.low] = true
	i := 0
	for i < len(c.done) && c.done[i] {
		i++
	}
	c.low += uint32(i)
	c.done = c.done[i:]
}
