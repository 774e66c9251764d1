package nfs4

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// preload lets the file system start loading a file that is opened read-only. Other
// claims than these two restore an earlier open, and predict no READ.
func (c *compound) preload(a *openArgs, o *foundFile) {
	fs, ok := c.fs.(vfs.Preloader)
	if ok && a.access == proto.ShareAccessRead && (a.claim == proto.ClaimNull || a.claim == proto.ClaimFH) {
		fs.Preload(o.file, o.attr)
	}
}
