package conf

// Remotes holds the node's settings for remotes.
type Remotes struct {
	Directories []string `conf:"directories" kind:"path" desc:"directories on this node from which a remote may read credentials, an identity token or a proxy's password; empty: none"`
}
