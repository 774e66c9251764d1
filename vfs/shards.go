package vfs

import (
	"iter"
	"math/rand/v2"
	"sync"
)

// fileShards is the number of parts of a table that every read or open uses.
const fileShards = 32

// A sharded table divides a volume's files among several mutexes, so that requests for different
// files rarely wait for each other. The zero value has a zero T in each shard.
type sharded[T any] [fileShards]shard[T]

type shard[T any] struct {
	sync.Mutex
	part T
	_    [56]byte // keeps the next shard out of this one's CPU cache line
}

// lock locks and returns the shard of a file.
func (t *sharded[T]) lock(ino Ino) *shard[T] {
	s := &t[ino%fileShards]
	s.Lock()
	return s
}

// each yields every part under its lock. It begins with a random one, so that a caller who stops
// early neglects none.
func (t *sharded[T]) each() iter.Seq[*T] {
	return func(yield func(*T) bool) {
		first := Ino(rand.IntN(fileShards))
		for i := range Ino(fileShards) {
			s := t.lock(first + i)
			more := yield(&s.part)
			s.Unlock()
			if !more {
				return
			}
		}
	}
}
