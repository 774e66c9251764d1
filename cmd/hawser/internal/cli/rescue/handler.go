package rescue

import (
	"context"
	"net"
	"os"
	"path"

	"github.com/go-git/go-billy/v5"
	lru "github.com/hashicorp/golang-lru/v2"
	nfs "github.com/willscott/go-nfs"
)

// cachedListings is the number of directories kept in memory. go-nfs needs the whole
// listing for each page of it.
const cachedListings = 8

// handler implements nfs.Handler with handles that need no table and survive a restart.
type handler struct {
	view     *view
	listings *lru.Cache[listingKey, []os.FileInfo]
}

type listingKey struct {
	path     string
	verifier uint64
}

var _ nfs.CachingHandler = (*handler)(nil)

func newHandler(v *view) *handler {
	listings, _ := lru.New[listingKey, []os.FileInfo](cachedListings) // fails only for a size below 1
	return &handler{v, listings}
}

func (h *handler) Mount(_ context.Context, _ net.Conn, req nfs.MountRequest) (nfs.MountStatus, billy.Filesystem, []nfs.AuthFlavor) {
	// go-nfs calls ToHandle on the file system even after an error.
	dir, err := h.view.Chroot(path.Join("/", string(req.Dirpath)))
	switch {
	case os.IsNotExist(err):
		return nfs.MountStatusErrNoEnt, h.view, nil
	case err != nil:
		return nfs.MountStatusErrNotDir, h.view, nil
	}
	return nfs.MountStatusOk, dir, []nfs.AuthFlavor{nfs.AuthFlavorUnix}
}

func (h *handler) ToHandle(fs billy.Filesystem, elems []string) []byte {
	n, err := h.view.resolve(fs.Join(fs.Root(), fs.Join(elems...)))
	if err != nil {
		return nil
	}
	return n.handle()
}

// FromHandle returns the path {parent, inode}: go-nfs finds ".." by dropping the last element.
func (h *handler) FromHandle(handle []byte) (billy.Filesystem, []string, error) {
	n, err := h.view.byHandle(handle)
	if err != nil {
		return nil, nil, err
	}
	return h.view, []string{n.parent().ref(), n.ref()}, nil
}

func (h *handler) FSStat(_ context.Context, _ billy.Filesystem, stat *nfs.FSStat) error {
	*stat = nfs.FSStat{}
	for _, v := range h.view.volumes {
		usage := v.View.Usage()
		stat.TotalSize += usage.Bytes
		stat.TotalFiles += usage.Inodes
	}
	return nil
}

// VerifierFor caches a listing. The verifier changes if a restart finds another version of the directory.
func (h *handler) VerifierFor(path string, listing []os.FileInfo) uint64 {
	dir, _ := h.view.resolve(path) // it has just been listed
	key := listingKey{path, dir.attr.Change + 1}
	h.listings.Add(key, listing)
	return key.verifier
}

func (h *handler) DataForVerifier(path string, verifier uint64) []os.FileInfo {
	listing, _ := h.listings.Get(listingKey{path, verifier})
	return listing
}

func (*handler) Change(billy.Filesystem) billy.Change            { return nil }
func (*handler) InvalidateHandle(billy.Filesystem, []byte) error { return nil }

// HandleLimit keeps a page of a listing near maxRead. go-nfs returns up to half this many entries, of at most 512 bytes each.
func (*handler) HandleLimit() int { return 2 * maxRead / 512 }
