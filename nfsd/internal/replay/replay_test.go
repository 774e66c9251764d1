package replay

import (
	"fmt"
	"net/netip"
	"testing"
)

// TestCacheIsBounded fills a cache: the oldest replies go, and those in flight stay.
func TestCacheIsBounded(t *testing.T) {
	var c Cache
	key := func(i int) Key { return Key{netip.AddrPort{}, uint32(i) * numShards, 0} } // all of one shard
	_, _, busy := c.begin(key(0), 0)
	for i := 1; i <= 3*maxShardReplies; i++ {
		_, _, x := c.begin(key(i), 0)
		c.End(x, 0, []byte("reply"), nil)
	}
	if n := len(c.shard(key(0)).m); n != maxShardReplies+1 {
		t.Fatalf("%d replies are kept", n)
	}
	if _, wait, _ := c.begin(key(0), 0); wait == nil {
		t.Fatal("a request in flight is forgotten")
	}
	c.End(busy, 0, nil, nil)
	if b, _, _ := c.begin(key(3*maxShardReplies), 0); string(b) != "reply" {
		t.Fatalf("the last reply is %q", b)
	}
	if _, _, x := c.begin(key(3*maxShardReplies), maxAge+1); x == nil {
		t.Fatal("a reply is kept for ever")
	}
	big := make([]byte, MaxReply)
	for i := 1; i <= 2*maxShardBytes/MaxReply; i++ {
		_, _, x := c.begin(key(-i), 0)
		c.End(x, 0, big, nil)
	}
	if n := c.shard(key(0)).bytes; n > maxShardBytes {
		t.Fatalf("%d bytes are kept", n)
	}
}

// TestOrigins pins the derivation, which must match between releases during a failover.
func TestOrigins(t *testing.T) {
	s := NewSessions("owner", true, 0)
	k := Key{peer: netip.MustParseAddrPort("127.0.0.1:700"), xid: 0x05000001, sum: 9}
	got, replay := s.Assign40(k, maxAge-1)
	const session = "528957c10c60e0523e2a5627a62597f7"
	if fmt.Sprintf("%x", got.Session) != session || got.Slot != 4 || got.Seq != k.xid || got.Sum != k.sum || got.Ordered || !replay {
		t.Errorf("Assign40 = %x, %v; want a replay with session %s, slot 4", got.Session, replay, session)
	}
	if _, replay := s.Assign40(k, maxAge); replay {
		t.Error("request is a possible replay after the retransmission window")
	}
}
