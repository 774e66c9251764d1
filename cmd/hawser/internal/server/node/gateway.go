package node

import (
	"fmt"
	"net"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/tlsfiles"
)

// listenGateway serves the remote admin API, if it is enabled.
func (n *Node) listenGateway() error {
	c := &n.conf
	if c.Listen.API == "" {
		return nil
	}
	certificate, err := tlsfiles.OpenSection("api", tlsfiles.Paths{Cert: c.API.TLSCert, Key: c.API.TLSKey}, n.log)
	if err != nil {
		return err
	}
	ln, err := net.Listen("tcp", c.Listen.API)
	if err != nil {
		return fmt.Errorf("listen.api %s: %w: it must be an address of this machine that no other program listens on", c.Listen.API, err)
	}
	n.gateway = api.ServeGateway(descriptors.Listener(ln), api.GatewayConfig{
		TLS: certificate, Socket: c.Listen.Admin, Authenticate: n.backend.Authenticate, Audit: n.audit, Logger: n.log,
	})
	n.log.Info("serving the remote admin API", "addr", ln.Addr())
	return nil
}
