# Delays a member's termination by up to $1 seconds while that would cause an outage.
until hawser safe-to-stop "$HAWSER_NODE_NAME"; do
	hawser status -o json | jq --exit-status '.cluster | .self as $self
		| any(.nodes[]?; .id == $self and .state != "removed")' >/dev/null || exit 0
	((SECONDS < $1)) || exit 1
	sleep 2
done
