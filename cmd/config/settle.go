package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/pontoon-registry/pontoon/api"
)

// settle decides what follows from several keys together: which driver, which
// login, which TLS, and the defaults that depend on others.
func (c *Config) settle(k *keyring) {
	k.locateFiles()
	k.settleMisplaced()
	c.settleOld(k)
	c.settleNetwork(k)
	c.Storage.Driver = k.choose("storage", "filesystem", "filesystem", "s3")
	c.Auth.settle(k)
	plain := c.HTTP.TLS.Mode == "none" // said, not chosen
	if c.HTTP.TLS.Mode = k.chooseTLS(c.HTTP.Addr); !plain {
		c.settleACME(k)
	}
	if c.Storage.Filesystem.RootDirectory == "" {
		c.Storage.Filesystem.RootDirectory = filepath.Join(c.Cluster.DataDir, "storage")
	}
	c.Validation.settle(k)
	c.settleBackup(k)
	c.settleSchedules(k)
	n := &c.Cluster
	n.chosen = k.named("cluster.node")
	for i, addr := range n.Join {
		n.Join[i] = withPort(addr, "7946")
	}
	if n.Expect == 0 && !k.named("cluster.expect") {
		n.Expect = max(1, int64(len(n.Join)))
	}
	if n.Alone() && !k.named("http.drain.delay") {
		c.HTTP.DrainDelay = 0 // no balancer has to see a node alone go
	}
	if !n.Alone() {
		n.Addr = cmp.Or(n.Addr, ":7947")
		n.GossipAddr = cmp.Or(n.GossipAddr, ":7946")
	}
}

// on is false where the whole section is switched off. That is the newer key, and the older one wins, as in distribution.
func (v ValidationConfig) on() bool { return v.Enabled || !v.Disabled }

func (v *ValidationConfig) settle(k *keyring) {
	if urls := k.byPath["validation.manifests.urls"].wish; !v.on() || allowsAll(urls.said) {
		urls.said = nil
	}
	if !v.on() || v.Platforms == "none" || v.Platforms == "list" && len(v.PlatformList) > 0 {
		v.SparseIndexes = true
	}
}

// pageBound is how many names an answer holds at most.
const pageBound = 10_000

// settleOld reads what distribution still takes, or takes without a bound.
func (c *Config) settleOld(k *keyring) {
	if c.Log.old != "" && !k.named("log.level") {
		c.Log.Level = c.Log.old
		k.source["log.level"] = k.source["loglevel"]
	}
	c.Log.old = ""
	for _, page := range []struct {
		path string
		at   *int64
	}{{"catalog.maxentries", &c.Catalog}, {"tags.maxtags", &c.Tags}} {
		if *page.at > pageBound {
			k.notice(k.source[page.path], page.path, "is %d, and was lowered to the maximum page size, %d", *page.at, pageBound)
			*page.at = pageBound
		}
	}
}

func withPort(addr, port string) string {
	bare := strings.TrimSuffix(strings.TrimPrefix(addr, "["), "]")
	if strings.Count(addr, ":") == 1 || strings.Contains(addr, "]:") {
		return addr
	}
	if strings.Contains(bare, ":") {
		return "[" + bare + "]:" + port
	}
	return addr + ":" + port
}

// choose answers which of a section's alternatives is meant: the one that the environment names outright
// (REGISTRY_STORAGE=s3), else the only one that anything speaks of.
func (k *keyring) choose(section, def string, options ...string) string {
	said, _ := k.byPath[section].into.plain().(string)
	where := k.source[section]
	if said != "" && where == envName(section) {
		return said
	}
	var meant []string
	for _, option := range options {
		if option == said || k.named(join(section, option)) {
			meant = append(meant, option)
		}
	}
	switch len(meant) {
	case 0:
		return def
	case 1:
		return meant[0]
	}
	first, second := meant[0], meant[1]
	k.problem(section, "both %s (%s) and %s (%s) are configured, expected one: remove one, or choose with %s",
		first, cmp.Or(k.source[join(section, first)], where), second, cmp.Or(k.source[join(section, second)], where),
		envName(section)[1:])
	return first
}

func envName(path string) string {
	return "$" + EnvPrefix + strings.ToUpper(strings.ReplaceAll(path, ".", "_"))
}

// chooseTLS answers none, files or issued.
func (k *keyring) chooseTLS(addr string) string {
	said, _ := k.byPath["http.tls"].into.plain().(string)
	files := k.named("http.tls.certificate") || k.named("http.tls.key")
	switch {
	case said == "none" && files && k.source["http.tls"] != envName("http.tls"):
		k.problem("http.tls", "both none and a certificate (%s) are set, expected one",
			cmp.Or(k.source["http.tls.certificate"], k.source["http.tls.key"]))
	case said == "none":
		return "none"
	case files:
		return "files"
	case k.named("http.tls.names") || !api.Loopback(addr):
		return "issued"
	}
	return "none"
}

// check refuses what cannot work together, with the sentence that mends it.
func (c *Config) check(k *keyring) {
	c.checkStorage(k)
	c.checkCache(k)
	c.checkProxy(k)
	c.checkHTTP(k)
	c.checkProxies(k)
	c.checkCluster(k)
	c.checkGC(k)
	c.checkBackup(k)
	c.checkAdmin(k)
	c.Notifications.read(k, c.HTTP)
	c.checkAudit(k)
	c.checkAuth(k)
}

func (c *Config) checkStorage(k *keyring) {
	if c.Storage.Driver == "s3" {
		c.Storage.S3.check(k, "storage.s3")
	}
	c.readStores(k)
	c.Scan.read(k)
}

func (c S3Config) check(k *keyring, section string) {
	if c.Bucket == "" {
		k.problem(section+".bucket", "is missing: set it to the bucket that holds the layers")
	}
	if (c.AccessKey == "") != (c.SecretKey == "") {
		k.problem(section+".accesskey", "set both accesskey and secretkey, or neither to use the credential chain of the AWS SDK")
	}
	if c.Bucket != "" && (c.AccessKey == "") == (c.SecretKey == "") {
		for _, err := range flatten(c.ForDriver().Validate()) {
			k.problem(section, "%s", strings.TrimPrefix(err.Error(), "s3: ")) // the driver owns its rules
		}
	}
}

func (c *Config) checkHTTP(k *keyring) {
	t := c.HTTP.TLS
	if t.Mode == "files" && (t.Certificate == "" || t.Key == "") {
		k.problem("http.tls", "requires both certificate and key")
	}
	if t.Mode == "files" && len(t.Names) > 0 {
		k.problem("http.tls.names", "applies only to a certificate that the cluster issues: remove it, or remove certificate and key")
	}
	if t.ClientAuth != "" && len(t.ClientCAs) == 0 {
		k.problem("http.tls.clientauth", "needs http.tls.clientcas")
	}
	if t.Mode == "none" && len(t.ClientCAs) > 0 {
		k.problem("http.tls.clientcas", "requires TLS: set http.tls.certificate and http.tls.key")
	}
	// api owns the rule; the cluster's own certificate counts as TLS.
	err := api.Exposure{
		Addr: c.HTTP.Addr, TLS: t.Mode != "none", TLSNone: t.Mode == "none" && k.named("http.tls"),
		Login: c.Auth.Login(), LoginNone: c.Auth.Kind == "none",
	}.Check()
	for _, err := range flatten(err) {
		k.problems = append(k.problems, Problem{Where: k.source["http.addr"], Text: err.Error()})
	}
	if c.HTTP.DebugAddr == c.HTTP.Addr && !strings.HasSuffix(c.HTTP.Addr, ":0") {
		k.problem("http.debug.addr", "is the same as http.addr, expected another port, or none")
	}
}

// flatten lists the errors that were joined.
func flatten(err error) []error {
	if err == nil {
		return nil
	}
	if many, ok := err.(interface{ Unwrap() []error }); ok {
		return many.Unwrap()
	}
	return []error{err}
}

func (c *Config) checkCluster(k *keyring) {
	n := c.Cluster
	if t := n.TLS; k.says("cluster.tls") && (t.Certificate == "" || t.Key == "" || t.CA == "" || len(t.Names) == 0) {
		k.problem("cluster.tls", "requires all of certificate, key, ca and names")
	}
	if n.DeadForget < n.DeadReplace {
		k.problem("cluster.dead.remove", "is %v, must be at least cluster.dead.replace, %v", n.DeadForget, n.DeadReplace)
	}
	if n.Alone() {
		return
	}
	if n.SecretFile == "" {
		k.problem("cluster.secretfile", "is missing: nodes authenticate each other with a shared secret; create it once with "+
			"`pontoon cluster secret /etc/pontoon/secret`, copy the file to every node, and set this key to its path")
	}
	if len(n.Join) == 0 {
		k.problem("cluster.join", "is missing: cluster.expect is %d, so list the nodes to join", n.Expect)
	}
	if n.Expect > mostFounders {
		k.problem("cluster.join", "has %d addresses, but at most %d nodes can bootstrap a cluster: set cluster.expect, for example to 3", n.Expect, mostFounders)
	}
	if n.Expect == 1 {
		k.problem("cluster.expect", "is 1, but cluster.join is set: set it to the number of nodes that bootstrap the cluster, such as 3")
	}
	if c.Storage.Driver == "filesystem" && !c.Storage.Filesystem.Shared {
		k.problem("storage", "%s", fmt.Sprintf("a local directory (%s) cannot hold the layers of a cluster: use storage.s3, "+
			"or set storage.filesystem.shared: true if every node mounts the same directory", c.Storage.Filesystem.RootDirectory))
	}
}
