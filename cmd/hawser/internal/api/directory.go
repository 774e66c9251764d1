package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// Directories is the part of a Backend that inspects and creates directories.
type Directories interface {
	// Directory returns nil if nothing is at path, and ENOTDIR for another type of file.
	Directory(ctx context.Context, path string) (*Directory, error)
	// CreateDirectory leaves an existing directory unchanged. The parent must exist.
	CreateDirectory(ctx context.Context, req DirectoryRequest) error
	// ClassRoots lists the directories of a volume whose class differs from their parent's.
	// It reads every inode.
	ClassRoots(ctx context.Context, volume string) ([]FilePath, error)
	// CheckClass validates a class, ignoring its path. Empty fields mean the defaults.
	CheckClass(ctx context.Context, class Class) (ClassCheck, error)
}

// Permissions are the mode and the owners of a directory.
type Permissions struct {
	Mode uint32 `json:"mode"`
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
}

// A Directory describes an existing directory.
type Directory struct {
	Permissions
	Empty  bool `json:"empty"`
	Sealed bool `json:"sealed"`
}

// A DirectoryRequest creates a directory.
type DirectoryRequest struct {
	FilePath
	Permissions
}

// CheckDirectoryName returns an error if CreateDirectory would refuse a name.
func CheckDirectoryName(name string) error {
	if volume.CheckName(name) != cluster.OK || name == ".snapshot" {
		return cluster.EINVAL.Errorf("cannot create a directory named %.80q: the name is reserved, or longer than %d bytes", name, cluster.MaxName)
	}
	return nil
}

// A ClassCheck is a valid class in its canonical form.
type ClassCheck struct {
	Class   Class  `json:"class"`
	Problem string `json:"problem,omitempty"` // why the cluster would refuse to set it now
}

func directoryRoutes(mux *http.ServeMux, b Directories) {
	mux.HandleFunc("GET /v1/directory", func(w http.ResponseWriter, r *http.Request) {
		d, err := b.Directory(r.Context(), r.URL.Query().Get("path"))
		answer(w, d, err)
	})
	mux.HandleFunc("POST /v1/directory", done(b.CreateDirectory))
	mux.HandleFunc("GET /v1/class/roots", func(w http.ResponseWriter, r *http.Request) {
		list, err := b.ClassRoots(r.Context(), r.URL.Query().Get("volume"))
		answer(w, list, err)
	})
	mux.HandleFunc("POST /v1/class/check", result(b.CheckClass))
}

// Directory describes a directory, or returns nil if nothing is at path.
func (c *Client) Directory(ctx context.Context, path string) (d *Directory, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/directory?path="+url.QueryEscape(path), nil, &d)
	return d, err
}

// CreateDirectory creates a directory unless it exists.
func (c *Client) CreateDirectory(ctx context.Context, req DirectoryRequest) error {
	return c.do(ctx, http.MethodPost, "/v1/directory", req, nil)
}

// ClassRoots lists the directories of a volume whose class differs from their parent's.
func (c *Client) ClassRoots(ctx context.Context, volume string) (list []FilePath, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/class/roots?volume="+url.QueryEscape(volume), nil, &list)
	return list, err
}

// CheckClass validates a class without setting it.
func (c *Client) CheckClass(ctx context.Context, class Class) (check ClassCheck, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/class/check", class, &check)
	return check, err
}
