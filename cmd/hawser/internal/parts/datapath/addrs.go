package datapath

import (
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// addrAge is the maximum age of a cached address. Requests detect a store that fails in
// that time. Stores that are down are not cached.
const addrAge = 100 * time.Millisecond

// addrCache caches the addresses of stores that are up, which saves two registry reads per
// copy of a blob.
type addrCache struct {
	ask    func(cluster.StoreID) (addr string, up bool)
	stores sync.Map // cluster.StoreID -> upStore
}

type upStore struct {
	addr string
	at   time.Time
}

func (c *addrCache) get(id cluster.StoreID) (addr string, up bool) {
	now := time.Now()
	if v, ok := c.stores.Load(id); ok {
		if s := v.(upStore); now.Sub(s.at) < addrAge {
			return s.addr, true
		}
	}
	if addr, up = c.ask(id); up {
		c.stores.Store(id, upStore{addr, now})
	}
	return addr, up
}
