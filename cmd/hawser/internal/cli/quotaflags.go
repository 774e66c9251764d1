package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/parse"
)

// quotaFlags holds the requests that the flags of a quota command describe.
type quotaFlags struct {
	api.QuotaRequest
	owners                         []uint32 // the users or groups, each once
	eachChild, eachUser, eachGroup bool
}

// quotaSelector adds the flags that select quotas.
func quotaSelector(cmd *cobra.Command) *quotaFlags {
	f := &quotaFlags{Kind: api.QuotaTree}
	cmd.Flags().Var(ownerFlag{f, api.QuotaUser}, "user", "the quota of a user (name or id) in the volume PATH; can be repeated")
	cmd.Flags().Var(ownerFlag{f, api.QuotaGroup}, "group", "the quota of a group (name or id) in the volume PATH; can be repeated")
	cmd.Flags().BoolVar(&f.eachChild, "each-child", false, "the quota that each new subdirectory of PATH gets; those that have its old limits get the new ones")
	cmd.Flags().BoolVar(&f.eachUser, "each-user", false, "the default quota of the users in the volume PATH")
	cmd.Flags().BoolVar(&f.eachGroup, "each-group", false, "the default quota of the groups in the volume PATH")
	allowRepeats(cmd, "user", "group")
	cmd.MarkFlagsMutuallyExclusive("user", "group", "each-child", "each-user", "each-group")
	return f
}

// at returns a request for each selected quota of a path.
func (f *quotaFlags) at(path string) (requests []api.QuotaRequest) {
	req := f.QuotaRequest
	req.FilePath = api.NewFilePath(path)
	switch {
	case f.eachChild:
		req.Kind = api.QuotaEachChild
	case f.eachUser:
		req.Kind = api.QuotaEachUser
	case f.eachGroup:
		req.Kind = api.QuotaEachGroup
	}
	if len(f.owners) == 0 {
		return []api.QuotaRequest{req}
	}
	for _, id := range f.owners {
		req.ID = id
		requests = append(requests, req)
	}
	return requests
}

// An ownerFlag selects users or groups.
type ownerFlag struct {
	flags *quotaFlags
	kind  api.QuotaKind
}

func (ownerFlag) String() string { return "" }
func (ownerFlag) Type() string   { return "name" }

func (f ownerFlag) Set(text string) error {
	lookup := parse.Group
	if f.kind == api.QuotaUser {
		lookup = parse.User
	}
	id, err := lookup(text)
	if err == nil && !slices.Contains(f.flags.owners, id) {
		f.flags.Kind, f.flags.owners = f.kind, append(f.flags.owners, id)
	}
	return err
}

// perQuota holds a result for each selected quota. In JSON, a single one is not in a list.
type perQuota[T any] []T

func (list perQuota[T]) MarshalJSON() ([]byte, error) {
	if len(list) == 1 {
		return json.Marshal(list[0])
	}
	return json.Marshal([]T(list))
}

// eachQuota makes one call for each selected quota, each with its own timeout, and stops at the first that fails.
func (c *call) eachQuota[T any](f *quotaFlags, send func(context.Context, api.QuotaRequest) (T, error)) (results perQuota[T], _ error) {
	requests := f.at(c.args[0])
	for i, req := range requests {
		err := c.bounded(func(ctx context.Context) error {
			result, err := send(ctx, req)
			results = append(results, result)
			return err
		})
		if err != nil && len(requests) > 1 {
			err = fmt.Errorf("stopped at %s, after %d of %d quotas: %w", listing.QuotaName(req.Kind, req.ID), i, len(requests), err)
		}
		if err != nil {
			return nil, err
		}
	}
	return results, nil
}
