package config

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// localKeys are the settings and sections that may differ between the nodes of a cluster, because they describe a host, its
// resources or its place in the network. So may paths of files, and the ways in which a node reaches a store.
var localKeys = slices.Concat(nodeKeys, firstStartKeys, listenKeys, []string{
	"version", "log", "bootstrap", "cache", "stores", "proxy.exec", "scan.registry", "audit.stdout", "audit.syslog",
	"backup.directory", "backup.encryption.identityfile", "auth.ldap.url", "auth.token.realm", "auth.token.jwks",
	"http.host", "http.net", "http.debug", "http.drain", "http.draintimeout", "http.maxconnections", "http.proxyprotocol",
	"http.forwarded", "http.tls.names", acmePath + ".cachefile",
	"cluster.name", "cluster.id", "cluster.join", "cluster.expect", "cluster.secretfile", "cluster.tls", "cluster.log", "cluster.disk",
})

// securityKeys are the settings and sections that decide who can log in, or needs no login. A standby compares them, and the
// login methods, with its primary site.
var securityKeys = []string{
	"auth.local", "auth.ldap.plain", "auth.ldap.profile", "auth.ldap.users", "auth.ldap.groups", oidcPath, "auth.token",
	"access.tokenlifetime", "projects.forbidpublic", "projects.forbidanonymouspush",
}

// isAmong reports whether a setting is one of paths, or is in such a section.
func isAmong(path string, paths []string) bool {
	return slices.ContainsFunc(paths, func(p string) bool { return strings.HasPrefix(path+".", p+".") })
}

// Shared returns the settings that should be equal on all nodes, because any node can serve a request or become the
// leader. These are all settings that are neither secret nor local.
func (l *Loaded) Shared() map[string]string {
	out, buckets := map[string]string{}, l.sharedBucketKeys()
	for _, k := range l.keys.keys {
		if k.class != supported || k.secret {
			continue
		}
		if !slices.Contains(buckets, k.path) && (l.isLocal(k) || !l.relevant(k.path)) {
			continue
		}
		out[k.path] = fmt.Sprint(printable(k.into.plain()))
		if list, ok := k.into.(*sections); ok {
			out[k.path] = fmt.Sprint(list.withoutFiles())
		}
	}
	if scanners, ok := out[scannersPath]; ok { // Earlier releases report the paths of files under the plain key.
		delete(out, scannersPath)
		out["the list "+scannersPath] = scanners
	}
	out["auth"] = cmp.Or(strings.Join(l.Auth.methods, ", "), "none")
	out["http.tls"] = l.HTTP.TLS.Mode
	out[regionsPath] = l.sharedRegions()
	if l.Auth.Has("oidc") {
		l.issuerList(l.keys).addShared(out)
	}
	return out
}

func (l *Loaded) isLocal(k key) bool {
	section, _, _ := strings.Cut(k.path, ".")
	_, marker := l.markerOf(k.path)
	return k.file != "" || marker != nil || driverOf(section, k.path) != "" || isAmong(k.path, localKeys)
}

// sharedBucketKeys returns the settings that identify the buckets other than the primary store, which has its own check.
func (l *Loaded) sharedBucketKeys() []string {
	paths := []string{"backup.s3.bucket", "backup.s3.rootdirectory"}
	for section, store := range map[string]StorageConfig{"backup": l.BackupLocation(), "replica": l.Replica.Storage} {
		if store.IsBucket() {
			paths = append(paths, store.nameKey(section), section+"."+store.Driver+".rootdirectory")
		}
	}
	for i, section := range markerSections {
		if location := l.markers[i]; location.IsBucket() {
			paths = append(paths, location.nameKey(section))
		}
	}
	return paths
}

// withoutFiles returns the entries with secrets redacted, and without the paths of files.
func (s *sections) withoutFiles() (entries []map[string]any) {
	for i, entry := range s.shown {
		entry = maps.Clone(entry)
		for _, k := range s.entries[i].keys {
			if k.file != "" {
				delete(entry, lastOf(k.path))
			}
		}
		entries = append(entries, entry)
	}
	return entries
}

// Security returns the Shared settings that a standby compares with its primary site, and the IssuerURLs, sorted by name.
func (l *Loaded) Security() (out []*metav1.NamedSetting) {
	shared, urls := l.Shared(), l.IssuerURLs()
	for _, e := range l.Auth.OIDC {
		if urls[e.Name+meta.PerSite] != "" {
			path := join(oidcPath, e.Name)
			shared[path] = strings.Replace(shared[path], " issuer:"+e.Settled().Issuer, "", 1)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(shared)) {
		if name == "auth" || isAmong(name, securityKeys) {
			out = append(out, &metav1.NamedSetting{Name: name, Value: shared[name]})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(urls)) {
		out = append(out, &metav1.NamedSetting{Name: meta.IssuerSetting + name, Value: urls[name]})
	}
	return out
}

// shortenURL replaces the end of a long URL with a digest, because an upgrade records the URL in an ID of at most 255 bytes.
func shortenURL(url string) string {
	trimmed := strings.TrimRight(url, "/")
	if len(trimmed) <= 100 {
		return url
	}
	return fmt.Sprintf("%.64s...%.16x", trimmed, sha256.Sum256([]byte(trimmed)))
}

// IssuerURLs returns the shortened URLs of the issuers for workloads, by name. meta.PerSite follows the names of Kubernetes clusters.
func (c *Config) IssuerURLs() map[string]string {
	urls := map[string]string{}
	for _, e := range c.Auth.OIDC {
		e = e.Settled()
		switch url := shortenURL(e.Issuer); {
		case url == "" || e.People != nil:
		case e.Profile == "kubernetes":
			urls[e.Name+meta.PerSite] = url
		default:
			urls[e.Name] = url
		}
	}
	return urls
}
