package monitor

import (
	"context"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
)

var fileAuditMethod = newMethod("file-audit", (*Monitor).localFileAudit).withTimeout(accesslog.SearchTimeout + callTimeout)

// FileAudit is a part of the cluster's access logs. It lacks the records of the missing nodes.
type FileAudit struct {
	accesslog.Page
	Missing []Missing `json:"missing"`
}

// FileAudit merges the matching records of the access logs of all nodes.
func (m *Monitor) FileAudit(ctx context.Context, q accesslog.Query) (FileAudit, error) {
	if err := checkLimit(q.Limit, accesslog.MaxLimit); err != nil {
		return FileAudit{}, err
	}
	answers, missing := fileAuditMethod.gather(ctx, m, m.nodes(), q)
	var pages []accesslog.Page
	for _, a := range answers {
		pages = append(pages, a.reply)
	}
	return FileAudit{q.Merge(pages...), missing}, nil
}

func (m *Monitor) localFileAudit(q accesslog.Query) (accesslog.Page, error) {
	return m.cfg.AccessLog.Search(q)
}
