package nfs4

import "github.com/hawserfs/hawser/nfsd/proto"

// preload lets the file system start loading a file that is opened read-only. Other
// claims than these two restore an earlier open, and predict no READ.
func (c *compound) preload(a *openArgs, o *foundFile) {
	if a.access == proto.ShareAccessRead && (a.claim == proto.ClaimNull || a.claim == proto.ClaimFH) {
		c.fs.Preload(o.file, o.attr)
	}
}
