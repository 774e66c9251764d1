package api

import (
	"context"
	"net/http"
	"time"
)

// A Volume is a file system.
type Volume struct {
	Name        string `json:"name"`
	ID          uint32 `json:"id"`
	Consistency string `json:"consistency"`
	Copies      uint8  `json:"copies"`
	MinCopies   uint8  `json:"min_copies,omitempty"` // 0: the default
	Files       uint64 `json:"files"`
	Bytes       uint64 `json:"bytes"`
	State       string `json:"state"` // live, deleted or purged
	// Until is when a deleted volume is purged.
	Until *time.Time `json:"until,omitempty"`
}

// A VolumeRequest deletes a volume or brings one back.
type VolumeRequest struct {
	Volume string `json:"volume"`       // its name, or its number
	Now    bool   `json:"now"`          // delete it for good, also if it is deleted already
	As     string `json:"as,omitempty"` // bring it back under another name
}

// Deleting is the part of a Backend that is about deleted volumes.
type Deleting interface {
	DeleteVolume(ctx context.Context, req VolumeRequest) (Volume, error)
	UndeleteVolume(ctx context.Context, req VolumeRequest) (Volume, error)
}

func deleteRoutes(mux *http.ServeMux, b Deleting) {
	mux.HandleFunc("POST /v1/volumes/delete", result(b.DeleteVolume))
	mux.HandleFunc("POST /v1/volumes/undelete", result(b.UndeleteVolume))
}

// DeleteVolume deletes a volume.
func (c *Client) DeleteVolume(ctx context.Context, req VolumeRequest) (v Volume, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/volumes/delete", req, &v)
	return v, err
}

// UndeleteVolume brings a deleted volume back.
func (c *Client) UndeleteVolume(ctx context.Context, req VolumeRequest) (v Volume, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/volumes/undelete", req, &v)
	return v, err
}

// ExplicitMinCopies returns n as a value for Class.MinCopies: nil if n is 0.
func ExplicitMinCopies(n uint8) *uint8 {
	if n == 0 {
		return nil
	}
	return &n
}
