package conf

// Backup holds the node's settings for backups.
type Backup struct {
	Directories []string `conf:"directories" kind:"path" desc:"directories in which hawser backup may read and write; each must be the same shared file system on every node; empty: only remotes"`
}
