# Succeeds if this server serves clients and has caught up in every Raft group. Unlike
# `hawser health`, it ignores other servers' problems as long as there is a quorum.
set -o pipefail
hawser status -o json | jq --raw-output '
	(.serving | length > 0) as $serving | .cluster | .self as $self
	| if $serving
		and any(.nodes[]?; .id == $self and .state == "up" and .sick == null)
		and all(.stores[]? | select(.node == $self); .state | startswith("down") | not)
		and all(.groups[]; .leader != ""
			and .applied + 1000 >= ([.members[]?.applied] | max)
			and any(.members[]?; .node == $self and .catching_up == null))
	then "ready" else error("not ready: " + (.problems | join("; "))) end'
