package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/yamlfile"
)

const (
	maxFileSize = 8 << 20
	maxErrors   = 20
)

// A planner compares a file with a cluster.
type planner struct {
	*Plan
	client *api.Client
	// restoring means that a Restorer runs the plan, so nobody has accepted its risks, and it creates no directory.
	restoring bool

	dirs     map[string]*api.Directory // those that the file uses; nil if the plan creates it
	classes  map[string]api.Class      // as the plan leaves them
	owners   map[string]uint32         // the users of the declared directories
	declared map[string]int            // the line of each declared object
	reserved map[string]int            // how many objects the plan adds, by the description given to reserve

	schedules map[string]api.VolumeSnapshots // the declared ones, by volume
	purges    []string                       // the paths of the declared purge rules

	claimRoots []string // the paths of the CSI tokens

	pools         []api.Pool  // nil until findPool needs them
	junctions     junctionMap // as the plan leaves them
	addsJunctions bool
	placed        []api.Junction          // the junctions before the plan
	inherit       map[string]bool         // as declared, by volume
	exports       []api.Export            // as the plan leaves them, or nil if it does not change them
	deferred      []func(context.Context) // steps that follow all sections

	errs    []*yamlfile.LineError
	aborted bool
}

// NewPlan validates a file and compares it with the cluster, which it does not change.
// The error lists each problem with the file's name and line.
func NewPlan(ctx context.Context, client *api.Client, name string, file io.Reader) (*Plan, error) {
	root, err := readFile(name, file)
	if err != nil {
		return nil, err
	}
	p, err := newPlanner(ctx, client)
	if err != nil {
		return nil, err
	}
	p.planFile(ctx, root)
	for _, e := range p.errs {
		err = errors.Join(err, fmt.Errorf("%s:%d: %w", name, e.Line, e.Err))
	}
	if err != nil {
		return nil, err
	}
	return p.Plan, nil
}

func newPlanner(ctx context.Context, client *api.Client) (_ *planner, err error) {
	p := &planner{
		Plan: &Plan{Changes: []*Change{}}, client: client,
		dirs: map[string]*api.Directory{}, classes: map[string]api.Class{}, owners: map[string]uint32{}, declared: map[string]int{},
		reserved: map[string]int{}, schedules: map[string]api.VolumeSnapshots{}, inherit: map[string]bool{},
	}
	if err := catchUp(ctx, client); err != nil {
		return nil, err
	}
	if p.placed, p.junctions, err = loadJunctions(ctx, client); err != nil {
		return nil, err
	}
	if p.claimRoots, err = loadClaimRoots(ctx, client); err != nil {
		return nil, err
	}
	return p, nil
}

// planFile plans all sections, and sorts the errors and the changes.
func (p *planner) planFile(ctx context.Context, root *yaml.Node) {
	p.planSections(ctx, root)
	for _, step := range p.deferred {
		step(ctx)
	}
	p.step(ctx, root.Line, p.planAccess)
	p.step(ctx, root.Line, p.noticeKeptPurges)
	slices.SortStableFunc(p.errs, func(a, b *yamlfile.LineError) int { return a.Line - b.Line })
	slices.SortStableFunc(p.Changes, func(a, b *Change) int { return cmp.Compare(cmp.Or(a.path, noPath), cmp.Or(b.path, noPath)) })
}

// catchUp makes a linearizable read, because a node answers from its own replica
// when asked for the volumes or the addresses.
func catchUp(ctx context.Context, client *api.Client) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_, err := client.Directory(ctx, "/")
	return err
}

func readFile(name string, file io.Reader) (*yaml.Node, error) {
	text, err := io.ReadAll(io.LimitReader(file, maxFileSize+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxFileSize {
		return nil, fmt.Errorf("%s: larger than %d MiB: split it into several files", name, maxFileSize>>20)
	}
	root, err := yamlfile.Parse(name, text)
	if err == nil && root == nil {
		err = fmt.Errorf("%s: the file is empty; `hawser cluster dump` prints one to start from", name)
	}
	return root, err
}

func (p *planner) planSections(ctx context.Context, root *yaml.Node) {
	var names []string
	for _, s := range sections {
		names = append(names, s.name)
	}
	top := newEntry(root, names)
	if top.err != nil {
		p.fail(root.Line, top.err)
		return
	}
	for _, s := range sections {
		switch list := top.values[s.name]; {
		case list == nil:
		case list.Kind != yaml.SequenceNode:
			p.fail(list.Line, fmt.Errorf("%s must be a list: start each entry with a dash, or write [] for none", s.name))
		default:
			s.plan(ctx, p, list)
		}
	}
}

// fail records an error at line, unless the error has a line of its own.
func (p *planner) fail(line int, err error) {
	e, ok := errors.AsType[*yamlfile.LineError](err)
	if !ok {
		e = &yamlfile.LineError{Line: line, Err: err}
	}
	p.errs = append(p.errs, e)
}

// step runs fn with a timeout, and records its error. It reports whether fn succeeded.
func (p *planner) step(ctx context.Context, line int, fn func(context.Context) error) bool {
	if p.aborted {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := fn(ctx)
	if err != nil && !errors.Is(err, errClaim) {
		p.fail(line, err)
		p.aborted = ctx.Err() != nil || len(p.errs) >= maxErrors
	}
	return err == nil
}

// load reads the part of the cluster that a section is compared with. It reports whether that succeeded.
func load[T any](ctx context.Context, p *planner, list *yaml.Node, read func(context.Context) (T, error)) (current T, ok bool) {
	ok = p.step(ctx, list.Line, func(ctx context.Context) (err error) {
		current, err = read(ctx)
		return err
	})
	return current, ok
}

// send returns a Change.run that makes one admin call and ignores its result.
func send[Request, Result any](call func(context.Context, Request) (Result, error), req Request) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := call(ctx, req)
		return err
	}
}

// eachEntry calls plan for each mapping in list, a parent's path before its children's.
// The first of the allowed keys is required. An entry's path has its junctions resolved, so that
// each directory has one name.
func (p *planner) eachEntry(ctx context.Context, list *yaml.Node, keys []string, plan func(context.Context, *entry) error) {
	entries := p.readEntries(ctx, list, keys)
	for _, e := range entries {
		if e.path != "" {
			e.path = p.junctions.resolve(e.path)
		}
	}
	p.planEntries(ctx, entries, plan)
}

// readEntries returns the valid mappings in list.
func (p *planner) readEntries(ctx context.Context, list *yaml.Node, keys []string) (entries []*entry) {
	for _, n := range list.Content {
		e := newEntry(n, keys)
		if !e.has(keys[0]) {
			e.fail(n.Line, "missing key %q", keys[0])
		}
		e.path = value(e, "path", "", parsePath)
		if p.step(ctx, n.Line, func(context.Context) error { return e.err }) {
			entries = append(entries, e)
		} else if p.aborted {
			return nil
		}
	}
	return entries
}

func (p *planner) planEntries(ctx context.Context, entries []*entry, plan func(context.Context, *entry) error) {
	slices.SortStableFunc(entries, func(a, b *entry) int { return cmp.Compare(a.path, b.path) })
	for _, e := range entries {
		p.step(ctx, e.line, func(ctx context.Context) error {
			err := plan(ctx, e)
			return cmp.Or(e.err, err)
		})
	}
}

// declare returns the first error among the values read from e, or an error if another
// entry declares the same object.
func (p *planner) declare(e *entry, kind, name string) error {
	key := kind + " " + name
	if first, twice := p.declared[key]; twice {
		e.fail(e.line, "%s is also declared at line %d", key, first)
	}
	p.declared[key] = e.line
	return e.err
}

// reserve counts a new object, and returns an error if there is no room for it beside the existing
// ones and those that the plan has added.
func (p *planner) reserve(objects string, existing, limit int) error {
	p.reserved[objects]++
	if existing+p.reserved[objects] > limit {
		return fmt.Errorf("there can be at most %d %s, and %d exist already", limit, objects, existing)
	}
	return nil
}

// noticeUnlisted mentions an object of the cluster, unless the file declares it.
func (p *planner) noticeUnlisted(kind, name string) {
	if _, ok := p.declared[kind+" "+name]; !ok {
		p.notice("%s %s is not in the file, and stays", kind, name)
	}
}

func (p *planner) add(c Change) { p.Changes = append(p.Changes, &c) }
