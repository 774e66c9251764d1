package apply

// The tests are in a package of their own, because they start nodes, and a node imports this package.
var (
	Protected     = protected
	RetentionRisk = retentionRisk
	ClassRisk     = classRisk
)
