package api

import (
	"context"
	"net/http"
	"net/url"
)

// Locking is the part of a Backend that lists and breaks clients' locks.
type Locking interface {
	// Locks lists the locks of a file, of a volume, or with an empty path of all volumes.
	Locks(ctx context.Context, path string) (LockList, error)
	// BreakLocks releases everything that a client holds.
	BreakLocks(ctx context.Context, client string) (LockHolder, error)
}

// A LockHolder is a client that holds a lock.
type LockHolder struct {
	Client   string `json:"client"`   // the id for BreakLocks
	Protocol string `json:"protocol"` // "NFSv3" or "NFSv4"
	Address  string `json:"address"`
	Name     string `json:"name"` // chosen by the client
}

// A Lock is a byte-range lock or an NFSv3 share reservation.
type Lock struct {
	LockHolder
	Volume string `json:"volume"`
	Inode  uint64 `json:"inode"`
	Path   string `json:"path,omitempty"` // for display; empty if it was not found
	Type   string `json:"type"`           // "read", "write" or "share"
	Start  uint64 `json:"start"`
	Length uint64 `json:"length"` // 0: to the end of the file
}

// A LockList is the result of Locking.Locks.
type LockList struct {
	Locks     []Lock `json:"locks"`
	Truncated bool   `json:"truncated"`
}

func lockRoutes(mux *http.ServeMux, b Locking) {
	mux.HandleFunc("GET /v1/locks", func(w http.ResponseWriter, r *http.Request) {
		list, err := b.Locks(r.Context(), r.URL.Query().Get("path"))
		answer(w, list, err)
	})
	mux.HandleFunc("POST /v1/locks/break", func(w http.ResponseWriter, r *http.Request) {
		holder, err := b.BreakLocks(r.Context(), r.URL.Query().Get("client"))
		answer(w, holder, err)
	})
}

// Locks calls Locking.Locks.
func (c *Client) Locks(ctx context.Context, path string) (list LockList, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/locks?path="+url.QueryEscape(path), nil, &list)
	return list, err
}

// BreakLocks calls Locking.BreakLocks.
func (c *Client) BreakLocks(ctx context.Context, client string) (holder LockHolder, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/locks/break?client="+url.QueryEscape(client), nil, &holder)
	return holder, err
}
