package api

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/problem"
)

// A NodeMaintenanceRequest takes a node or a rack out of service for a time, or renews that.
type NodeMaintenanceRequest struct {
	Node  string        `json:"node"`
	For   time.Duration `json:"for_ns"`
	Force bool          `json:"force,omitempty"` // begin it even if the node is not safe to stop
	// Restart says that it is a step of a rolling restart. The clients of the node's own addresses then keep their locks.
	Restart bool `json:"restart,omitempty"`
	// Rack stands for all nodes of a rack. Node must then be empty.
	Rack string `json:"rack,omitempty"`
}

// SafeToStopEither asks about a rack if one is named, and otherwise about a node.
func (e *Endpoints) SafeToStopEither(ctx context.Context, node, rack string) (Consequences, error) {
	if rack != "" {
		return e.RackSafeToStop(ctx, rack)
	}
	return e.SafeToStop(ctx, node)
}

// A NodeMaintenance describes a maintenance that has begun.
type NodeMaintenance struct {
	Node  cluster.NodeID   `json:"node"`
	Until time.Time        `json:"until,omitzero"`
	Rack  string           `json:"rack,omitempty"`
	Nodes []cluster.NodeID `json:"nodes,omitempty"` // Node, or the nodes of Rack
	// Warnings say what stopping the nodes would still interrupt.
	Warnings []string `json:"warnings,omitempty"`
}

// A Process describes the server process of a node, or says why that does not answer.
type Process struct {
	Node  cluster.NodeID `json:"node"`
	Error string         `json:"error,omitempty"`
	// ID differs after each start.
	ID      string `json:"id,omitempty"`
	Version string `json:"version,omitempty"`
	// RestartDue says that it has been running since PlanRestart.
	RestartDue bool `json:"restart_due,omitempty"`
	// PlanFailed says that the latest PlanRestart has failed on this node, so other nodes may lack RestartDue.
	PlanFailed bool `json:"plan_failed,omitempty"`
	// Stopping says that it is about to restart, or takes part in a power-down.
	Stopping bool `json:"stopping,omitempty"`
	// Problems are those in its own status.
	Problems problem.List `json:"problems,omitempty"`
	// Changed lists the settings that a restart would change. It is set only if there are Problems.
	Changed []string `json:"changed_settings,omitempty"`
}

// A RestartRequest restarts a node if it still runs the process with an ID, so it can be repeated.
type RestartRequest struct {
	Node    cluster.NodeID `json:"node"`
	Process string         `json:"process"`
}

// A PowerDownRequest stops all nodes.
type PowerDownRequest struct {
	// Wait is how long the cluster waits for its nodes once it has a quorum again.
	Wait time.Duration `json:"wait_ns"`
}

// A PowerDown is the outcome of a PowerDownRequest.
type PowerDown struct {
	Stopped []cluster.NodeID `json:"stopped"`          // they have finished their requests, and are exiting
	Absent  []cluster.NodeID `json:"absent,omitempty"` // they were down before
	// Failures describe the other nodes, which may still be running.
	Failures []string `json:"failures,omitempty"`
}
