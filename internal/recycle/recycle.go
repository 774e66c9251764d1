// Package recycle reuses buffers of several MiB, which would otherwise each cost their page faults.
package recycle

import "sync"

// granule is the size of the smallest buffer that is kept. Capacities are multiples of it, so that similar sizes can share buffers.
const granule = 1 << 20

// A Pool holds buffers until the garbage collector takes them. The zero value is empty. It is safe for concurrent use.
type Pool struct{ pool sync.Pool }

// Get returns n bytes with any contents.
func (p *Pool) Get(n int) []byte {
	if n < granule {
		return make([]byte, n)
	}
	kept, _ := p.pool.Get().(*[]byte)
	if kept != nil && cap(*kept) >= n {
		return (*kept)[:n]
	}
	return make([]byte, n, (n+granule-1)/granule*granule)
}

// Put keeps a buffer, which nothing may use afterwards.
func (p *Pool) Put(b []byte) {
	if cap(b) >= granule {
		p.pool.Put(&b)
	}
}
