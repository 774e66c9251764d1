package node

import (
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/web"
)

// keepHistory keeps the history through restarts. A node without a web page does so too, because
// the pages of other nodes show its activity.
func (n *Node) keepHistory() {
	n.space = history.NewSpace()
	file := &history.File{
		Dir: n.conf.Node.Data, Space: n.space, Activity: n.monitor, Timeout: n.conf.Health.DiskTimeout, Logger: n.log,
		Enabled: n.member.Member,
	}
	n.wg.Go(func() { file.Run(n.ctx) })
}

// listenWeb serves the web page, if it is enabled. The page is a client of the admin
// socket, so its queries cover every pool.
func (n *Node) listenWeb() (err error) {
	c := &n.conf
	if c.Listen.Web == "" {
		return nil
	}
	if n.web, err = web.Listen(c.Listen.Web, c.Web, &api.Dial(c.Listen.Admin).Endpoints, n.space, n.log); err == nil {
		n.log.Info("serving the web page", "url", c.WebURL())
	}
	return err
}
