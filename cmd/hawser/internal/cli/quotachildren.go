package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/internal/bytename"
)

// The server gives a subdirectory a quota only when that is created. The command lists
// the existing subdirectories after it has set that quota, so that each one is either new or listed.

// children describes the subdirectories of a directory.
type children struct {
	without   []string // the names of those without a quota
	with      int
	junctions int
}

// listChildren examines a directory, whose each-child quota is given.
func listChildren(c *call, dir string, template api.Quota) (found children, _ error) {
	ctx := c.cmd.Context() // a directory can be of any size
	quotas, err := c.Quotas(ctx, dir)
	if err != nil {
		return found, err
	}
	hasQuota := map[string]bool{}
	for _, q := range quotas {
		if q.Kind == api.QuotaTree {
			hasQuota[q.Exact()] = true
		}
	}
	req := api.FindRequest{Path: dir, Types: "d", MaxDepth: new(1), OmitCovered: true}
	err = eachFound(ctx, c, req, func(name string) {
		if hasQuota[template.Exact()+"/"+name] {
			found.with++
		} else {
			found.without = append(found.without, name)
		}
	})
	if err != nil {
		return found, err
	}
	req.OmitCovered = false
	all := 0
	err = eachFound(ctx, c, req, func(string) { all++ })
	found.junctions = max(0, all-found.with-len(found.without))
	return found, err
}

// eachFound passes on the last name of each match below the root of a search.
func eachFound(ctx context.Context, c *call, req api.FindRequest, visit func(name string)) error {
	_, err := c.Find(ctx, req, func(e api.FindEvent) {
		for _, listing := range e.Listings {
			for _, name := range listing.All() {
				if len(name) > 0 {
					visit(string(name))
				}
			}
		}
	})
	return err
}

// noteLeftOut says how many existing subdirectories an each-child quota does not limit.
func noteLeftOut(c *call, template api.Quota) {
	found, err := listChildren(c, c.args[0], template)
	switch {
	case err != nil: // the quota is set, and a CSI token may not search
		fmt.Fprintf(c.errOut, "notice: existing subdirectories do not get this quota, and could not be counted: %v\n", err)
	case len(found.without) > 0:
		fmt.Fprintf(c.errOut, "notice: existing subdirectories without a quota: %d, such as %q; add --existing to give them these limits\n",
			len(found.without), found.without[0])
	default:
		fmt.Fprintln(c.errOut, "existing subdirectories without a quota: 0")
	}
	found.noteUnchanged(c)
}

// leftOutNotice is noteLeftOut for `hawser apply`. It returns "" for an unchanged quota that leaves out nothing.
func leftOutNotice(c *call, quota apply.EachChild) string {
	var template api.Quota
	err := c.bounded(func(ctx context.Context) (err error) {
		template, err = c.Quota(ctx, api.QuotaRequest{FilePath: api.NewFilePath(quota.Path), Kind: api.QuotaEachChild})
		return err
	})
	var found children
	if err == nil {
		found, err = listChildren(c, quota.Path, template)
	}
	dir := bytename.Path(quota.Path).Word()
	if err != nil {
		return fmt.Sprintf("existing subdirectories of %s do not get its each_child quota, and could not be counted: %v", dir, err)
	}
	if !quota.Changed && len(found.without) == 0 {
		return ""
	}
	notice := fmt.Sprintf("existing subdirectories of %s without a quota: %d", dir, len(found.without))
	if len(found.without) > 0 {
		notice += fmt.Sprintf(", such as %q; `hawser quota set %s --each-child --existing` gives them these limits", found.without[0], dir)
	}
	if found.junctions > 0 {
		notice += fmt.Sprintf("; junctions that are left out: %d", found.junctions)
	}
	return notice
}

func (found children) noteUnchanged(c *call) {
	if found.with > 0 {
		fmt.Fprintf(c.errOut, "subdirectories that have their own quota: %d\n", found.with)
	}
	if found.junctions > 0 {
		fmt.Fprintf(c.errOut, "notice: junctions that are left out: %d; set quotas on their volumes\n", found.junctions)
	}
}

// coverChildren gives the limits of an each-child quota to the existing subdirectories without a quota.
func coverChildren(c *call, template api.Quota) error {
	found, err := listChildren(c, c.args[0], template)
	if err != nil {
		return fmt.Errorf("only new subdirectories get the quota, because the existing ones could not be listed: %w", err)
	}
	covered, progress := 0, progressLog{w: c.errOut}
	for i, name := range found.without {
		err := c.bounded(func(ctx context.Context) error { return coverChild(ctx, c.Client, c.args[0]+"/"+name, template) })
		switch {
		case err == nil:
			covered++
		case errors.Is(err, cluster.EEXIST):
			found.with++
		case errors.Is(err, cluster.ENOENT) || errors.Is(err, cluster.ENOTDIR): // it was removed meanwhile
		default:
			return fmt.Errorf("stopped at %q, with %d subdirectories left without a quota: %w", name, len(found.without)-i, err)
		}
		if (i+1)%1000 == 0 {
			progress.show(fmt.Sprintf("setting quotas: %d of %d", i+1, len(found.without)))
		}
	}
	fmt.Fprintf(c.errOut, "existing subdirectories that got the quota: %d\n", covered)
	found.noteUnchanged(c)
	return nil
}

// coverChild gives a directory the limits of a template. It fails with EEXIST if the directory has a quota by now.
func coverChild(ctx context.Context, c *api.Client, dir string, template api.Quota) error {
	req := api.QuotaRequest{FilePath: api.NewFilePath(dir), Kind: api.QuotaTree}
	_, err := c.Quota(ctx, req)
	if err == nil {
		return cluster.EEXIST
	}
	if !errors.Is(err, cluster.ENOENT) {
		return err
	}
	req.Size, req.Files, req.SoftSize, req.SoftFiles = &template.Size, &template.Files, &template.SoftSize, &template.SoftFiles
	_, err = c.SetQuota(ctx, req)
	return err
}

// awaitChildren waits until the files of all quotas below the command's directory are counted.
func awaitChildren(c *call) error {
	counting := true
	show := func() { fmt.Fprintln(c.errOut, "counting the files of the subdirectories") }
	return c.await(func() bool { return counting }, show, func(ctx context.Context) error {
		quotas, err := c.Quotas(ctx, c.args[0])
		counting = slices.ContainsFunc(quotas, func(q api.Quota) bool { return q.Counting })
		return err
	})
}
