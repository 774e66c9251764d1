package backend

import (
	"slices"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
)

// The limits of attachments. Every node keeps all attachments in memory.
const (
	maxAttachments      = 1_000_000
	maxTokenAttachments = 300_000 // 5,000 nodes with 50 claims each, and room to replace some
	maxClaimNodes       = 20_000  // one reply to ListVolumes must hold them all
	maxNodeClaims       = 4096    // in one path; a server reads them all when one changes
)

// attachmentLimits returns the limits for the claims in root. Attachments are counted by path,
// because a token can be replaced. Root gets what the other paths of its tokens leave.
func attachmentLimits(r registry.View, root string) registry.AttachmentLimits {
	var elsewhere uint64
	for _, t := range csiTokens(r) {
		if slices.Contains(t.Paths, root) {
			others := slices.DeleteFunc(t.Paths, func(p string) bool { return p == root })
			elsewhere = max(elsewhere, attachmentsIn(r, others))
		}
	}
	return registry.AttachmentLimits{
		Claim: maxClaimNodes, Address: maxNodeClaims, Total: maxAttachments,
		Root: maxTokenAttachments - min(elsewhere, maxTokenAttachments),
	}
}

func attachmentsIn(r registry.View, roots []string) (n uint64) {
	for _, root := range roots {
		n += r.AttachmentCountIn(root)
	}
	return n
}

// attachmentProblems warns when nine tenths of a token's or the cluster's limit are used.
func attachmentProblems(r registry.View) (list []problem.Problem) {
	const consequence = "pods cannot start beyond the limit of %d: detach unused claims"
	for _, t := range csiTokens(r) {
		if n := attachmentsIn(r, t.Paths); n >= maxTokenAttachments/10*9 {
			list = append(list, problem.Exports.New(t.Name, "the claims of token %s have %d attachments, and "+consequence, t.Name, n, maxTokenAttachments))
		}
	}
	if n := r.AttachmentCount(); n >= maxAttachments/10*9 {
		list = append(list, problem.Exports.New("", "all claims together have %d attachments, and "+consequence, n, maxAttachments))
	}
	return list
}
