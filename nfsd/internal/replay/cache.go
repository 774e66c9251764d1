// Package replay makes retransmitted requests take effect once in protocols without
// sessions (for NFSv4.0, see RFC 7530 §16.33.5 and §16.34.5).
//
// A Cache answers retransmissions that reach the same front-end. Sessions derives the
// idempotency keys under which the file system stores results, which cover
// retransmissions that reach another node after a failover.
//
// # Known races
//
// Over RDMA, two nconnect connections of a client share their stored results with a chance of 1 in 256.
// A failover can then execute a call twice.
package replay

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
)

const (
	numShards = 16
	// maxShardReplies and maxShardBytes limit a Cache to 32 Ki replies and 32 MiB.
	maxShardReplies = 2048
	maxShardBytes   = 2 << 20
	// MaxReply is the size in bytes of the largest reply that callers should cache.
	// Replies to mutating requests are small unless the request also reads.
	MaxReply = 8 << 10
	// maxAge is how long a cached reply stays valid. It exceeds the time for which a
	// client tries to reconnect before it fails a request.
	maxAge = cluster.Time(10 * 60 * 1e9)
	// checksumBytes is the length of the request prefix that the checksum covers.
	checksumBytes = 1 << 10
)

// An Entry is a request in flight or its cached reply.
type Entry struct {
	key     Key
	at      cluster.Time // when it ended
	busy    bool
	reply   []byte
	waiters []chan []byte
	conn    atomic.Uint64 // the id of the connection with the latest transmission, or 0
}

// SetConn records the connection on which the request has arrived, for Cache.Follow.
func (x *Entry) SetConn(id uint64) { x.conn.Store(id) }

// A Cache is a duplicate request cache. The zero value is ready for concurrent use.
type Cache struct {
	shards [numShards]shard
}

type shard struct {
	mu    sync.Mutex
	m     map[Key]*Entry
	ended []*Entry // the oldest first
	bytes int
}

func (c *Cache) shard(k Key) *shard {
	return &c.shards[(k.xid^k.sum)%numShards]
}

// Begin looks up a request. For a retransmission it returns the original reply, which
// the caller must not modify, and waits for it if necessary. Otherwise it returns an
// Entry: the caller executes the request and then calls End or Abort. The error is that
// of ctx, if it ends during the wait.
func (c *Cache) Begin(ctx context.Context, k Key, now func() cluster.Time) ([]byte, *Entry, error) {
	for {
		reply, wait, fresh := c.begin(k, now())
		if wait == nil {
			return reply, fresh, nil
		}
		select {
		case reply = <-wait:
			if reply != nil {
				return reply, nil, nil
			}
		case <-ctx.Done():
		}
		if err := ctx.Err(); err != nil {
			return nil, nil, err
		}
	}
}

// begin is Begin without blocking. It returns a cached reply, a channel for the reply of
// a request in flight (nil on the channel means retry), or a new entry.
func (c *Cache) begin(k Key, now cluster.Time) (reply []byte, wait <-chan []byte, fresh *Entry) {
	s := c.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch x := s.m[k]; {
	case x == nil:
	case x.busy:
		ch := make(chan []byte, 1)
		x.waiters = append(x.waiters, ch)
		return nil, ch, nil
	case now-x.at <= maxAge:
		return x.reply, nil, nil
	}
	if s.m == nil {
		s.m = make(map[Key]*Entry)
	}
	x := &Entry{key: k, busy: true}
	s.m[k] = x
	return nil, nil, x
}

// Follow reports whether a request is in flight, and whether a transmission on the given connection
// already awaits its reply. If none does, the caller must await the reply with Begin.
func (c *Cache) Follow(k Key, conn uint64) (running, sameConn bool) {
	s := c.shard(k)
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.m[k]
	if x == nil || !x.busy {
		return false, false
	}
	previous := x.conn.Swap(conn)
	return true, previous == conn
}

// HasWaiters reports whether a retransmission is waiting for the reply of x.
func (c *Cache) HasWaiters(x *Entry) bool {
	s := c.shard(x.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(x.waiters) > 0
}

// End completes x. It caches a copy of reply for later retransmissions and passes
// forWaiters, without copying, to those already waiting. Where either is nil, the
// retransmission is executed instead.
func (c *Cache) End(x *Entry, now cluster.Time, reply, forWaiters []byte) {
	s := c.shard(x.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, ch := range x.waiters {
		ch <- forWaiters
	}
	x.waiters, x.busy = nil, false
	if reply == nil {
		delete(s.m, x.key)
		return
	}
	x.at, x.reply = now, append([]byte(nil), reply...)
	s.ended = append(s.ended, x)
	s.bytes += len(reply)
	drop := 0
	for len(s.ended)-drop > maxShardReplies || s.bytes > maxShardBytes {
		old := s.ended[drop]
		s.ended[drop] = nil
		drop++
		s.bytes -= len(old.reply)
		if s.m[old.key] == old {
			delete(s.m, old.key)
		}
	}
	s.ended = s.ended[drop:]
}

// Abort completes x without a reply, so that a retransmission is executed.
func (c *Cache) Abort(x *Entry) { c.End(x, 0, nil, nil) }
