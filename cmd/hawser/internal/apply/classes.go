package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

var classSection = section{name: "classes", plan: planClasses, dump: dumpClasses}

func planClasses(ctx context.Context, p *planner, list *yaml.Node) {
	p.eachEntry(ctx, list, withClassKeys("path"), func(ctx context.Context, e *entry) error {
		if err := cmp.Or(p.leaveClaim(ctx, e.path), p.needDirectory(ctx, e.path)); err != nil {
			return err
		}
		return planClass(ctx, p, e)
	})
}

// planClass sets the class keys of e on e.path. It never starts a conversion, so existing
// files keep their redundancy.
func planClass(ctx context.Context, p *planner, e *entry) error {
	if !slices.ContainsFunc(withClassKeys(), e.has) {
		return nil
	}
	req := overlayClass(e, api.Class{FilePath: api.NewFilePath(e.path)})
	if err := p.declare(e, "the class of", display(e.path)); err != nil {
		return err
	}
	old, err := p.classOf(ctx, e.path)
	if err != nil {
		return err
	}
	check, err := p.client.CheckClass(ctx, overlayClass(e, old))
	if err != nil {
		return err
	}
	c := Change{Action: Update, Kind: "class", Name: display(e.path), path: e.path, run: send(p.client.SetClass, req)}
	if c.From, c.To = DiffClasses(old, check.Class); c.To == "" {
		return nil
	}
	if check.Problem != "" {
		return errors.New(check.Problem)
	}
	if d := p.dirs[e.path]; d != nil && !d.Empty {
		c.Risk = classRisk(old, check.Class)
		old.OldVersions = check.Class.OldVersions // that setting reaches existing files
		if _, others := DiffClasses(old, check.Class); others != "" {
			p.notice("existing files and subdirectories of %s keep their class; see `hawser class set --convert`", c.Name)
		}
	}
	p.classes[e.path] = check.Class
	p.add(c)
	return nil
}

// classOf returns a directory's class after the changes planned so far.
func (p *planner) classOf(ctx context.Context, dir string) (api.Class, error) {
	if c, ok := p.classes[dir]; ok {
		return c, nil
	}
	if p.creates(dir) {
		c, err := p.classOf(ctx, path.Dir(dir))
		c.OldVersions = ""
		return c, err
	}
	return p.client.Class(ctx, dir)
}

// LessRedundant reports whether data of class next survives fewer disk failures than that of old.
func LessRedundant(old, next api.Class) bool {
	return next.Copies < old.Copies || coldFailures(next) < coldFailures(old)
}

// RedundancyRisks describes how a change of class reduces the redundancy of new data.
func RedundancyRisks(old, next api.Class) (risks []string) {
	minCopies := func(c api.Class) uint8 { return cmp.Or(explicitMinCopies(&c), min(2, c.Copies)) }
	if LessRedundant(old, next) {
		risks = append(risks, "new files survive fewer disk failures")
	}
	if minCopies(next) < minCopies(old) {
		risks = append(risks, "writes can be acknowledged with fewer copies")
	}
	return risks
}

func classRisk(old, next api.Class) string {
	risks := RedundancyRisks(old, next)
	if next.Remote != "" && next.Remote != old.Remote {
		risks = append(risks, "the only copy of cold data moves to a remote")
	}
	if old.Consistency == "strict" && next.Consistency != "strict" {
		risks = append(risks, "writes can be acknowledged before they are durable")
	}
	if old.OldVersions != next.OldVersions && (old.OldVersions == "private" || next.OldVersions == "shared") {
		risks = append(risks, "other users can read the old versions of changed and deleted files")
	}
	return strings.Join(risks, "; ")
}

// coldFailures returns how many disk failures data survives once it is erasure-coded, if it ever is.
func coldFailures(c api.Class) int {
	if code, err := cluster.ParseCode(c.Code); err == nil && !code.IsZero() {
		return int(code.M)
	}
	return int(c.Copies) - 1
}

func dumpClasses(ctx context.Context, d *dumper) (list []record, _ error) {
	for _, volume := range d.trees {
		roots, err := d.client.ClassRoots(ctx, volume)
		if d.forBackup && errors.Is(err, cluster.EFBIG) {
			d.omissions = append(d.omissions, fmt.Sprintf("the classes of directories are omitted, because %v", err))
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, root := range roots {
			c, err := d.client.Class(ctx, root.Exact())
			if err != nil {
				return nil, err
			}
			d.use(c.Exact())
			list = append(list, append(record{text("path", c.Exact())}, classRecord(c)...))
		}
	}
	return list, nil
}
