package backend

import "github.com/hawserfs/hawser/cmd/hawser/internal/admin"

func (b *Backend) addHookStatus(s *admin.Status) {
	s.Cluster.Problems = append(s.Cluster.Problems, b.cfg.Hook.Problems()...)
	for _, state := range b.cfg.Hook.States() {
		if !state.Routed && state.Failure != "" {
			s.Unrouted = append(s.Unrouted, state.Address.String())
		}
	}
}
