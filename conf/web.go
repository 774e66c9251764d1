package conf

import "github.com/hawserfs/hawser/internal/parse"

// Web protects the read-only page on listen.web.
type Web struct {
	TokenFile string `conf:"token_file" kind:"path" desc:"file with the page's password, at least 16 characters; required unless listen.web is a loopback address; empty: only root and the server's user are admitted; reloaded when it changes"`
	TLSCert   string `conf:"tls_cert" kind:"path" desc:"PEM certificate chain for HTTPS; required unless listen.web is a loopback address; reloaded when it changes"`
	TLSKey    string `conf:"tls_key" kind:"path" desc:"PEM file with the private key of web.tls_cert; reloaded when it changes"`
}

// WebURL returns the URL of the web page, or "" if it is disabled.
func (c *Config) WebURL() string {
	switch {
	case c.Listen.Web == "":
		return ""
	case c.Web.TLSCert != "":
		return "https://" + c.Listen.Web + "/"
	}
	return "http://" + c.Listen.Web + "/"
}

func (c *Config) checkWeb(fault func(path, format string, args ...any)) {
	protected := c.Web.TokenFile != "" && c.Web.TLSCert != ""
	if c.Listen.Web != "" && !protected && !parse.IsLoopback(c.Listen.Web) {
		fault("listen.web", "is %q, which is not a loopback address: set web.token_file, web.tls_cert and web.tls_key, or use 127.0.0.1", c.Listen.Web)
	}
	switch w := &c.Web; {
	case w.TLSCert != "" && w.TLSKey == "":
		fault("web.tls_cert", "requires web.tls_key")
	case w.TLSCert == "" && w.TLSKey != "":
		fault("web.tls_key", "requires web.tls_cert")
	}
}
