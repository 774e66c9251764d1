package monitor

import (
	"context"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/optrace"
)

var pathsMethod = newMethod("paths", (*Monitor).localPaths)

// localPaths returns the path of each file, or "" if it is not found.
func (m *Monitor) localPaths(files []fileCounts) ([]string, error) {
	if err := checkLimit(len(files), MaxTopLimit); err != nil {
		return nil, err
	}
	parents := map[optrace.File]cluster.Ino{}
	for _, f := range files {
		parents[f.File] = f.Parent
	}
	found, paths := m.cfg.Catalog.Paths(parents), make([]string, len(files))
	for i, f := range files {
		paths[i] = found[f.File]
	}
	return paths, nil
}

// addOtherPaths fills in the paths that this node could not find, as for the files of other
// pools. It asks a node that has served the file's volume. rows describes files.
func (m *Monitor) addOtherPaths(ctx context.Context, rows []TopFile, files []optrace.File, parents map[optrace.File]cluster.Ino, answers []answer[topReply]) {
	byNode := map[Node][]int{}
	for i, f := range files {
		server := slices.IndexFunc(answers, func(a answer[topReply]) bool {
			_, served := a.reply.Volumes[f.Volume]
			return served
		})
		if rows[i].Path == "" && server >= 0 && answers[server].node.ID != m.cfg.Self {
			byNode[answers[server].node] = append(byNode[answers[server].node], i)
		}
	}
	var wg sync.WaitGroup
	for node, indexes := range byNode {
		wg.Go(func() {
			var query []fileCounts
			for _, i := range indexes {
				query = append(query, fileCounts{File: files[i], Parent: parents[files[i]]})
			}
			if paths, err := pathsMethod.call(ctx, m, node, query); err == nil && len(paths) == len(indexes) {
				for k, i := range indexes {
					rows[i].Path = paths[k]
				}
			}
		})
	}
	wg.Wait()
}
