package faulttest

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/anishathalye/porcupine"

	"github.com/hawserfs/hawser/tools/lin"
)

// A history records what the clients saw. It orders events by a counter, because many
// of them happen at the same virtual time.
type history struct {
	clock atomic.Int64

	mu            sync.Mutex
	blocks, names []porcupine.Operation
	violation     error // the first that a client has noticed by itself
}

// violate records that a client has seen something that must not happen.
func (h *history) violate(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.violation == nil {
		h.violation = err
	}
}

// violated returns the first error that was passed to violate.
func (h *history) violated() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.violation
}

func (h *history) now() int64 { return h.clock.Add(1) }

// record adds an operation, a lin.Block or a lin.Name, that was called at call and has
// just ended. An output of lin.Unknown means that it may still take effect.
func (h *history) record(client int, call int64, input, output any) {
	op := porcupine.Operation{ClientId: client, Input: input, Output: output, Call: call, Return: h.now()}
	if output == (lin.Unknown{}) {
		op.Return = math.MaxInt64
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, ok := input.(lin.Block); ok {
		h.blocks = append(h.blocks, op)
	} else {
		h.names = append(h.names, op)
	}
}

// touched returns a read of each block and a lookup of each name that the history mentions.
func (h *history) touched() (blocks []lin.Block, names []lin.Name) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, op := range h.blocks {
		b := op.Input.(lin.Block)
		blocks = appendNew(blocks, lin.Block{File: b.File, Block: b.Block})
	}
	for _, op := range h.names {
		n := op.Input.(lin.Name)
		names = appendNew(names, lin.Name{Op: lin.Lookup, Dir: n.Dir, Name: n.Name}, lin.Name{Op: lin.Lookup, Dir: n.Dir, Name: n.To})
	}
	return blocks, names
}

func appendNew[T comparable](list []T, items ...T) []T {
	for _, x := range items {
		if !slices.Contains(list, x) {
			list = append(list, x)
		}
	}
	return list
}

// check returns an error if a client has noticed a violation, or the history is not linearizable.
func (h *history) check() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.violation != nil {
		return h.violation
	}
	if err := linearizable(lin.Blocks, h.blocks); err != nil {
		return err
	}
	return linearizable(lin.Directories, h.names)
}

func linearizable(model porcupine.Model, all []porcupine.Operation) error {
	for _, ops := range model.Partition(all) {
		if porcupine.CheckOperations(model, ops) {
			continue
		}
		slices.SortFunc(ops, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
		var text strings.Builder
		for _, op := range ops {
			fmt.Fprintf(&text, "\nclient %d, from %d to %d: %s", op.ClientId, op.Call, op.Return, model.DescribeOperation(op.Input, op.Output))
		}
		return fmt.Errorf("the history of %+v is not linearizable:%s", ops[0].Input, &text)
	}
	return nil
}
