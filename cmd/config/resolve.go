package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/blobs/azure"
)

// resolve derives the values that depend on several keys: the storage driver, the authentication methods, the TLS mode
// and dependent defaults.
func (c *Config) resolve(p *parser) {
	p.expandPaths()
	p.redactMisplaced()
	c.resolveLegacy(p)
	c.resolveNetwork(p)
	c.Storage.Driver = p.choose("storage", "filesystem", drivers...)
	c.Replica.Storage.Driver = p.choose("replica", "", drivers...)
	c.resolveMarkers(p)
	c.Auth.resolve(p)
	plain := c.HTTP.TLS.Mode == "none" // set explicitly
	c.HTTP.TLS.Mode = p.chooseTLS(c.HTTP.Addr)
	if !plain {
		c.resolveACME(p)
	}
	if c.Storage.Filesystem.RootDirectory == "" {
		c.Storage.Filesystem.RootDirectory = filepath.Join(c.Cluster.DataDir, "storage")
	}
	c.Validation.resolve(p)
	c.resolveBackup(p)
	c.resolveSchedules(p)
	n := &c.Cluster
	n.nameConfigured = p.named("cluster.node")
	for i, addr := range n.Join {
		n.Join[i] = withPort(addr, "7946")
	}
	// For one address, package cluster derives the number, because it must check that the address resolves to one host.
	if n.Expect == 0 && !p.named("cluster.expect") && len(n.Join) != 1 {
		n.Expect = max(1, int64(len(n.Join)))
	}
	if n.Alone() && !p.named("http.drain.delay") {
		c.HTTP.DrainDelay = 0 // a single node has no load balancer to wait for
	}
	if !n.Alone() {
		n.Addr = cmp.Or(n.Addr, ":7947")
		n.GossipAddr = cmp.Or(n.GossipAddr, ":7946")
	}
}

// on reports whether validation is enabled. As in distribution, the older key, enabled, overrides the newer key,
// disabled.
func (v ValidationConfig) on() bool { return v.Enabled || !v.Disabled }

func (v *ValidationConfig) resolve(p *parser) {
	if urls := p.byPath["validation.manifests.urls"].unsupported; !v.on() || allowsAll(urls.node) {
		urls.node = nil
	}
	if !v.on() || v.Platforms == "none" || (v.Platforms == "list" && len(v.PlatformList) > 0) {
		v.SparseIndexes = true
	}
}

// maxPageSize is the maximum number of names in a page of the catalog or of a tag list.
const maxPageSize = 10_000

// resolveLegacy handles distribution's deprecated loglevel key, and page sizes that distribution does not limit.
func (c *Config) resolveLegacy(p *parser) {
	if c.Log.legacyLevel != "" && !p.named("log.level") {
		c.Log.Level = c.Log.legacyLevel
		p.source["log.level"] = p.source["loglevel"]
	}
	c.Log.legacyLevel = ""
	for _, page := range []struct {
		path string
		at   *int64
	}{{"catalog.maxentries", &c.Catalog}, {"tags.maxtags", &c.Tags}} {
		if *page.at > maxPageSize {
			p.notice(p.source[page.path], page.path, "is %d, and was lowered to the maximum page size, %d", *page.at, maxPageSize)
			*page.at = maxPageSize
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

// choose returns the selected alternative of a section: the one that the section's own variable names
// (REGISTRY_STORAGE=s3), or else the only one that is configured, or else def.
func (p *parser) choose(section, def string, options ...string) string {
	given, _ := p.byPath[section].into.plain().(string)
	where := p.source[section]
	if given != "" && where == envName(section) {
		return given
	}
	var configured []string
	for _, option := range options {
		if option == given || p.named(join(section, option)) {
			configured = append(configured, option)
		}
	}
	switch len(configured) {
	case 0:
		return def
	case 1:
		return configured[0]
	}
	first, second := configured[0], configured[1]
	p.problem(section, "both %s (%s) and %s (%s) are configured, expected one: remove one, or choose with %s",
		first, cmp.Or(p.source[join(section, first)], where), second, cmp.Or(p.source[join(section, second)], where),
		envName(section)[1:])
	return first
}

func envName(path string) string {
	return "$" + EnvPrefix + strings.ToUpper(strings.ReplaceAll(path, ".", "_"))
}

// chooseTLS returns the TLS mode: "none", "files" or "issued".
func (p *parser) chooseTLS(addr string) string {
	given, _ := p.byPath["http.tls"].into.plain().(string)
	files := p.named("http.tls.certificate") || p.named("http.tls.key")
	switch {
	case given == "none" && files && p.source["http.tls"] != envName("http.tls"):
		p.problem("http.tls", "both none and a certificate (%s) are set, expected one",
			cmp.Or(p.source["http.tls.certificate"], p.source["http.tls.key"]))
	case given == "none":
		return "none"
	case files:
		return "files"
	case p.named("http.tls.names") || !api.Loopback(addr):
		return "issued"
	}
	return "none"
}

// check records a problem, with a remedy, for each invalid combination of settings.
func (c *Config) check(p *parser) {
	c.checkStorage(p)
	c.checkReplica(p)
	c.checkMarkers(p)
	c.checkStandby(p)
	c.checkCache(p)
	c.checkAgents(p)
	c.checkProxy(p)
	c.checkHTTP(p)
	c.checkProxies(p)
	c.checkCluster(p)
	c.checkGC(p)
	c.checkBackup(p)
	c.checkAdmin(p)
	c.checkBootstrap(p)
	c.Notifications.read(p, c.HTTP)
	c.Jira.check(p)
	c.checkAudit(p)
	c.checkAnomaly(p)
	c.checkAuth(p)
}

func (c *Config) checkStorage(p *parser) {
	if c.Storage.IsBucket() {
		c.Storage.checkBucket(p, "storage", "layers")
	}
	c.readRegions(p)
	isAzure := func(s StorageConfig) bool { return s.Driver == "azure" }
	stores := append(c.regionalStores(), c.inOwnRegion().Storage, c.Replica.Storage)
	if slices.ContainsFunc(stores, isAzure) && c.GC.Uploads >= azure.BlockLifetime {
		p.problem("gc.uploads", "is %s, but Azure discards the blocks of an unfinished upload after 7d: set a shorter time, such as 1d",
			shortDuration(c.GC.Uploads))
	}
	c.readStores(p)
	c.Scan.read(p)
}

func (c *Config) checkHTTP(p *parser) {
	t := c.HTTP.TLS
	if t.Mode == "files" && (t.Certificate == "" || t.Key == "") {
		p.problem("http.tls", "requires both certificate and key")
	}
	if t.Mode == "files" && len(t.Names) > 0 {
		p.problem("http.tls.names", "applies only to a certificate that the cluster issues: remove it, or remove certificate and key")
	}
	if t.ClientAuth != "" && len(t.ClientCAs) == 0 {
		p.problem("http.tls.clientauth", "needs http.tls.clientcas")
	}
	if t.Mode == "none" && len(t.ClientCAs) > 0 {
		p.problem("http.tls.clientcas", "requires TLS: set http.tls.certificate and http.tls.key")
	}
	// Package api defines the rule. A cluster-issued certificate counts as TLS.
	err := api.Exposure{
		Addr: c.HTTP.Addr, TLS: t.Mode != "none", TLSNone: t.Mode == "none" && p.named("http.tls"),
		Login: c.Auth.Login(), LoginNone: c.Auth.Kind == "none",
	}.Check()
	for _, err := range flatten(err) {
		p.problems = append(p.problems, Problem{Where: p.source["http.addr"], Text: err.Error()})
	}
	if c.HTTP.DebugAddr == c.HTTP.Addr && !strings.HasSuffix(c.HTTP.Addr, ":0") {
		p.problem("http.debug.addr", "is the same as http.addr, expected another port, or none")
	}
}

// flatten returns the errors joined in err, or err itself.
func flatten(err error) []error {
	if err == nil {
		return nil
	}
	if many, ok := err.(interface{ Unwrap() []error }); ok {
		return many.Unwrap()
	}
	return []error{err}
}

func (c *Config) checkCluster(p *parser) {
	n := c.Cluster
	if t := n.TLS; p.hasValues("cluster.tls") && (t.Certificate == "" || t.Key == "" || t.CA == "" || len(t.Names) == 0) {
		p.problem("cluster.tls", "requires all of certificate, key, ca and names")
	}
	if n.DeadForget < n.DeadReplace {
		p.problem("cluster.dead.remove", "is %v, must be at least cluster.dead.replace, %v", n.DeadForget, n.DeadReplace)
	}
	if n.Alone() {
		return
	}
	if n.SecretFile == "" {
		p.problem("cluster.secretfile", "is missing: nodes authenticate each other with a shared secret; create it once with "+
			"`pontoon cluster secret /etc/pontoon/secret`, copy the file to every node, and set this key to its path")
	}
	if len(n.Join) == 0 {
		p.problem("cluster.join", "is missing: cluster.expect is %d, so list the nodes to join", n.Expect)
	}
	if n.Expect > maxBootstrapNodes {
		p.problem("cluster.join", "has %d addresses, but at most %d nodes can bootstrap a cluster: set cluster.expect, for example to 3",
			n.Expect, maxBootstrapNodes)
	}
	if n.Expect == 1 {
		p.problem("cluster.expect", "is 1, but cluster.join is set: set it to the number of nodes that bootstrap the cluster, such as 3")
	}
	if c.Storage.Driver == "filesystem" && !c.Storage.Filesystem.Shared && c.usesStorageSection() {
		p.problem("storage", "%s", fmt.Sprintf("a local directory (%s) cannot hold the layers of a cluster: "+
			"use storage.s3, storage.azure or storage.gcs, "+
			"or set storage.filesystem.shared: true if every node mounts the same directory", c.Storage.Filesystem.RootDirectory))
	}
}
