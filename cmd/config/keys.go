package config

import (
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/oci"
)

// keysOf returns the table of all keys, bound to the fields of c, in the order of `pontoon config print`. The ignored and
// unsupported keys come last.
func keysOf(c *Config, h Host) []key {
	var table []key
	table = append(table, generalKeys(c)...)
	table = append(table, bootstrapKeys(&c.Bootstrap)...)
	table = append(table, ldapKeys(c)...)
	table = append(table, oidcKeys()...)
	table = append(table, tokenKeys(c)...)
	table = append(table, storageKeys(&c.Storage)...)
	table = append(table, replicaKeys(&c.Replica)...)
	table = append(table, regionsKeys()...)
	table = append(table, markerKeys(c)...)
	table = append(table, scrubKeys(&c.Scrub)...)
	table = append(table, standbyKeys(&c.Standby)...)
	table = append(table, storesKeys()...)
	table = append(table, cacheKeys(c)...)
	table = append(table, proxyKeys(c)...)
	table = append(table, agentsKeys(&c.Agents)...)
	table = append(table, httpKeys(c)...)
	table = append(table, acmeKeys(c)...)
	table = append(table, clusterKeys(c, h)...)
	table = append(table, gcKeys(c)...)
	table = append(table, trashKeys(c)...)
	table = append(table, pullsKeys(c)...)
	table = append(table, projectsKeys(c)...)
	table = append(table, webhookKeys(c)...)
	table = append(table, scanKeys(&c.Scan)...)
	table = append(table, jiraKeys(&c.Jira)...)
	table = append(table, backupKeys(c)...)
	table = append(table, auditKeys(c)...)
	table = append(table, anomalyKeys(&c.Anomaly)...)
	return append(table, otherKeys()...)
}

const day = 24 * time.Hour

// Remedies for missing files, shared by several keys.
const (
	fileCertificate = "put the PEM file there, or correct the path"
	fileCA          = "put the CA's PEM file there, or correct the path"
)

func generalKeys(c *Config) []key {
	levels := oneOf("debug", "info", "warn", "error")
	return []key{
		{
			path: "version",
			into: text{new(string), oneOf("0.1")},
			def:  "0.1",
			doc:  "Version of the file format, as in distribution. It must be 0.1.",
		},

		{path: "log.level", into: text{&c.Log.Level, levels}, def: "info", doc: "Lowest level that is logged: debug, info, warn or error."},
		{path: "loglevel", into: text{&c.Log.legacyLevel, levels}, doc: "Distribution's older name for log.level."},
		{path: "log.formatter", into: text{&c.Log.Formatter, oneOf("text", "json", "logstash")}, def: "text",
			doc: "Log format: text, json or logstash."},
		{path: "log.fields", into: stringMap{&c.Log.Fields}, doc: "Fields that are added to every log line."},
		{
			path: "log.accesslog.disabled",
			into: flag{&c.Log.AccessLogDisabled},
			def:  "false",
			doc:  "Turns off the log line for each HTTP request.",
		},
		{path: "log.slowrequest", into: duration{&c.Log.SlowRequest, time.Millisecond, time.Hour}, def: "2s",
			doc: "Requests that spend longer than this in the node are logged, with the time of each phase."},

		{
			path: "auth",
			into: text{&c.Auth.Kind, oneOf("none", "local", "htpasswd", "ldap", "oidc", "token")},
			doc: "Authentication method: none, local, htpasswd, ldap, oidc or token. The sections of several methods can be combined. " +
				"Every method except none includes local users. " +
				"To listen beyond loopback without authentication, set none explicitly.",
		},
		{
			path: "auth.none",
			into: presenceFlag{},
			doc:  "The same as `auth: none`: every client has all permissions. Tag protection still applies.",
		},
		{path: "auth.local.disabled", into: flag{&c.Auth.LocalDisabled}, def: "false",
			doc: "Rejects the passwords, links, sessions and tokens of local users. Commands on a node still work without a login."},
		{path: "auth.local.requiretotp", into: text{&c.Auth.RequireTOTP, oneOf("none", "admins", "all")}, def: "none",
			doc: "Local users who must have a second factor: none, admins (registry-wide) or all. " +
				"Their passwords, sessions and tokens are rejected until they have set it up. Use the same value on all nodes."},
		{path: "auth.htpasswd.realm", into: text{&c.Auth.Realm, nil}, def: "Pontoon", doc: "Realm in the Basic authentication challenge."},
		{path: "auth.htpasswd.path", into: text{&c.Auth.Path, nil}, file: "create it with `htpasswd -Bc FILE USER`",
			doc: "Path of the htpasswd file with bcrypt password hashes. It is reloaded when it changes."},
		{
			path: "access.tokenlifetime",
			into: duration{&c.Access.TokenLifetime, time.Minute, day},
			def:  "15m",
			doc: "How long a client can use a bearer token before it must log in again. " +
				"Revoking access does not wait for the token to expire.",
		},
		{path: "access.sessionlifetime", into: duration{&c.Access.SessionLifetime, time.Minute, auth.MaxSession}, def: "12h",
			doc: "How long a web console session lasts. Revoking access does not wait for the session to expire."},
		{
			path: "access.requests.perminute",
			into: number{&c.Access.RequestsPerMinute, 0, auth.MaxRequests},
			def:  "0",
			doc: "Rate limit: requests per minute that this node accepts from one user, robot account or anonymous IP address. " +
				"0 means no limit.",
		},
		{path: "access.requests.burst", into: number{&c.Access.RequestBurst, 0, auth.MaxRequests}, def: "0",
			doc: "Number of requests that can arrive at once under the rate limit. 0 means the value of access.requests.perminute."},
		{
			path: "admin.allow",
			into: list{&c.Admin.Allow, prefix},
			doc: "IP ranges from which `pontoon --registry` can reach the admin API at http.addr. Requires authentication. " +
				"If empty, the admin API is available only on the admin socket.",
		},
		{path: "console.enabled", into: flag{&c.Console.Enabled}, def: "false", doc: "Serves the web console at http.addr, under /ui/."},
		{path: "console.allow", into: list{&c.Console.Allow, prefix},
			doc: "IP ranges that can reach the web console. If empty, every address can. admin.allow does not apply to the console."},

		{path: "harborapi.enabled", into: flag{&c.HarborAPI}, def: "false",
			doc: "Serves the read-only routes of Harbor's API that GitLab, Jenkins and Backstage use, under /api/v2.0/."},

		{
			path: "validation.disabled",
			into: flag{&c.Validation.Disabled},
			def:  "false",
			doc:  "Accepts image indexes that refer to missing manifests.",
		},
		{path: "validation.enabled", into: flag{&c.Validation.Enabled}, def: "false", doc: "If true, overrides validation.disabled."},
		{path: "validation.manifests.indexes.platforms", into: text{&c.Validation.Platforms, oneOf("all", "none", "list")}, def: "all",
			doc: "Which manifests of an image index must exist when it is pushed: all, none, or list (the platforms in platformlist)."},
		{
			path: "validation.manifests.indexes.platformlist",
			into: platforms{&c.Validation.PlatformList},
			doc: "Platforms whose manifests must exist if platforms is list. " +
				"Each entry has architecture (such as amd64) and os (such as linux).",
		},
		{path: "validation.manifests.sparse.images", into: flag{&c.Validation.SparseImages}, def: "false",
			doc: "Accepts manifests that refer to missing layers."},
		{path: "validation.manifests.sparse.indexes", into: flag{&c.Validation.SparseIndexes}, def: "false",
			doc: "Accepts image indexes that refer to missing manifests."},
		{path: "catalog.maxentries", into: number{&c.Catalog, 1, math.MaxInt32}, def: "1000", zero: true,
			doc: "Maximum number of repositories in one page of the catalog. Values above 10000 are lowered to 10000."},
		{
			path: "tags.maxtags",
			into: number{&c.Tags, 1, math.MaxInt32},
			def:  "1000",
			zero: true,
			doc: "Maximum number of tags in one page. Values above 10000 are lowered to 10000. " +
				"A client that does not use pagination gets all tags.",
		},
	}
}

func storageKeys(c *StorageConfig) []key {
	s3 := &c.S3
	keys := []key{
		{
			path: "storage",
			into: text{&c.Driver, driverName},
			doc: "Storage driver for layers: filesystem, s3, azure or gcs. " +
				"Default: the driver whose section is configured, otherwise filesystem.",
		},
		{path: "storage.filesystem.rootdirectory", into: text{&c.Filesystem.RootDirectory, nil},
			doc: "Directory that stores the layers. Default: storage in cluster.datadir."},
		{path: "storage.filesystem.shared", into: flag{&c.Filesystem.Shared}, def: "false",
			doc: "Confirms that every node mounts the same directory. A cluster with filesystem storage requires it."},

		{path: "storage.s3.region", into: text{&s3.Region, nil}, doc: "Region of the bucket. Required unless regionendpoint is set."},
		{
			path: "storage.s3.bucket",
			into: text{&s3.Bucket, nil},
			doc:  "Name of the bucket that stores the layers. Required for S3 storage.",
		},
		{
			path: "storage.s3.regionendpoint",
			into: text{&s3.RegionEndpoint, nil},
			doc:  "URL or host:port of an S3-compatible service other than AWS.",
		},
		{path: "storage.s3.accesskey", into: text{&s3.AccessKey, nil}, secret: true,
			doc: "Access key ID. Default: the credential chain of the AWS SDK (environment, files, instance role)."},
		{
			path:   "storage.s3.secretkey",
			into:   text{&s3.SecretKey, nil},
			secret: true,
			doc:    "Secret access key. Set it together with accesskey.",
		},
		{path: "storage.s3.sessiontoken", into: text{&s3.SessionToken, nil}, secret: true, doc: "Session token for temporary credentials."},
		{path: "storage.s3.forcepathstyle", into: flag{&s3.ForcePathStyle}, def: "false",
			doc: "Always puts the bucket name in the URL path instead of the host name. If false, the style is chosen automatically."},
		{path: "storage.s3.rootdirectory", into: text{&s3.RootDirectory, nil}, doc: "Prefix of all object keys in the bucket."},
		{path: "storage.s3.secure", into: flag{&s3.Secure}, def: "true", doc: "Uses TLS if regionendpoint has no scheme."},
		{path: "storage.s3.skipverify", into: flag{&s3.SkipVerify}, def: "false",
			doc: "Skips verification of the endpoint's TLS certificate. Warning: this is insecure."},
		{
			path: "storage.s3.cafile",
			into: text{&s3.CAFile, nil},
			file: fileCA,
			doc:  "PEM file with the CA certificate of a private endpoint.",
		},
		{path: "storage.s3.proxy", into: text{&s3.Proxy, nil}, secret: true,
			doc: "URL of an HTTP proxy for requests to the object store. Default: the HTTPS_PROXY environment variable."},
		{path: "storage.s3.encrypt", into: flag{&s3.Encrypt}, def: "false",
			doc: "Requests server-side encryption: SSE-S3, or SSE-KMS if keyid is set."},
		{path: "storage.s3.keyid", into: text{&s3.KeyID, nil}, doc: "ID of the KMS key for server-side encryption."},
		{path: "storage.s3.storageclass", into: text{&s3.StorageClass, nil},
			doc: "S3 storage class of new objects, such as STANDARD_IA. If it is empty or NONE, no class is sent."},
		{
			path: "storage.s3.equalparts",
			into: flag{&s3.EqualParts},
			def:  "false",
			doc: "Uploads parts of equal size with consecutive numbers, also beyond 8,000 MiB, for services that require this. " +
				"An upload then cannot continue on another node.",
		},
		{
			path: "storage.s3.checksums",
			into: text{&s3.Checksums, oneOf("supported", "required")},
			def:  "supported",
			doc: "When to send checksum headers: supported (wherever S3 supports them) or required (only where S3 requires them). " +
				"Use required for services that reject the headers.",
		},
	}
	limits := keysBelow("storage.s3", limitKeys("maxcalls", &s3.Memory, &s3.MaxCalls, &s3.MaxAttempts, &s3.CallTimeout, &s3.ReadTimeout))
	return slices.Concat(keys, limits, azureKeys(&c.Azure), gcsKeys(&c.GCS), []key{
		{path: "storage.maintenance.readonly.enabled", into: flag{&c.ReadOnly}, def: "false",
			doc: "Makes this node reject pushes and deletions. To do that on all nodes, use `pontoon freeze create`."},
		{path: "storage.delete.enabled", into: flag{&c.Delete}, def: "true",
			doc: "Allows clients to delete through the registry API. In distribution the default is false."},
		{path: "storage.redirect.disable", into: flag{&c.RedirectDisable}, def: "true",
			doc: "If false, layer downloads are redirected to the object store instead of passing through the node."},
	})
}

func httpKeys(c *Config) []key {
	h := &c.HTTP
	return []key{
		{path: "http.addr", into: text{&h.Addr, hostPort}, def: "127.0.0.1:5000",
			doc: "Address on which the registry listens. Use :5000 to listen on all interfaces."},
		{path: "http.host", into: text{&h.Host, noLogin},
			doc: "External URL of the registry, as clients use it. If empty, Location headers are relative."},
		{
			path: "http.relativeurls",
			into: flag{&h.RelativeURLs},
			def:  "false",
			doc:  "Uses relative Location headers even if http.host is set.",
		},
		{path: "http.net", into: text{&h.Net, listenNetwork}, def: "tcp", doc: "IP versions of http.addr: tcp (both), tcp4 or tcp6."},
		{path: "http.draintimeout", into: duration{&h.DrainTimeout, time.Second, day}, def: "1m", zero: true,
			doc: "How long a node waits for running requests when it shuts down."},
		{
			path: "http.drain.delay",
			into: duration{&h.DrainDelay, 0, 5 * time.Minute},
			def:  "5s",
			doc: "How long a node that is shutting down reports not ready but still accepts requests, so that load balancers can react. " +
				"On a single node the default is 0s.",
		},
		{path: "http.idlebody", into: duration{&h.IdleBody, time.Second, time.Hour}, def: shortDuration(oci.Silence),
			doc: "How long a client can stall during a layer transfer. The timeouts of load balancers must be at least as long."},
		{path: "http.maxconnections", into: number{&h.MaxConnections, 16, 1_000_000}, def: "8192",
			doc: "Maximum number of client connections. It is lowered if the process has too few file descriptors or too little memory."},
		{
			path: "http.tls",
			into: text{&h.TLS.Mode, oneOf("none")},
			doc: "Set it to none to serve plain HTTP. " +
				"By default, a node that listens beyond loopback serves HTTPS with a certificate that the cluster issues.",
		},
		{path: "http.tls.certificate", into: text{&h.TLS.Certificate, nil}, file: fileCertificate,
			doc: "PEM file with the server certificate. Default: a certificate that the cluster issues."},
		{
			path: "http.tls.key",
			into: text{&h.TLS.Key, nil},
			file: fileCertificate,
			doc:  "PEM file with the private key of http.tls.certificate.",
		},
		{path: "http.tls.clientcas", into: list{at: &h.TLS.ClientCAs}, file: fileCA,
			doc: "PEM files with CA certificates for mutual TLS. Clients must present a certificate from one of these CAs."},
		{
			path: "http.tls.clientauth",
			into: text{&h.TLS.ClientAuth, oneOf("require-and-verify-client-cert", "verify-client-cert-if-given")},
			doc: "Whether a client certificate is mandatory (require-and-verify-client-cert, the default) " +
				"or optional (verify-client-cert-if-given). Requires http.tls.clientcas.",
		},
		{path: "http.tls.minimumtls", into: text{&h.TLS.MinimumTLS, oneOf("tls1.2", "tls1.3")}, def: "tls1.2",
			doc: "Minimum TLS version: tls1.2 or tls1.3."},
		{path: "http.tls.ciphersuites", into: list{at: &h.TLS.CipherSuites}, doc: "Allowed TLS 1.2 cipher suites, by their IANA names."},
		{
			path: "http.tls.names",
			into: list{at: &h.TLS.Names},
			doc: "DNS names and IP addresses in the certificate that the cluster issues. " +
				"Default: localhost, the host of http.host, the host name and the interface addresses.",
		},
		{
			path: "http.debug.addr",
			into: text{&h.DebugAddr, debugAddr},
			def:  "127.0.0.1:5001",
			doc: "Address of the debug listener, which serves metrics and health details without TLS or authentication. " +
				"Set it to none to turn the listener off.",
		},
		{path: "http.debug.prometheus.enabled", into: flag{&h.Metrics}, def: "true", doc: "Serves Prometheus metrics at http.debug.addr."},
		{path: "http.debug.prometheus.path", into: text{&h.MetricsPath, nil}, def: "/metrics",
			doc: "Path at which metrics are served, in addition to /metrics."},
		{path: "http.http2.disabled", into: flag{&h.HTTP1Only}, def: "false", doc: "Offers only HTTP/1.1 on TLS connections."},
		{path: "http.h2c.enabled", into: flag{&h.H2C}, def: "false", doc: "Accepts HTTP/2 without TLS (h2c)."},
		{path: "http.headers", into: stringMap{&h.Headers},
			doc: "Headers that are added to every response, such as Strict-Transport-Security or CORS headers."},
		{
			path: "http.proxyprotocol.trusted",
			into: list{&h.ProxyProtocol, prefix},
			doc: "IP ranges of load balancers that send a PROXY protocol header, version 1 or 2. " +
				"Do not list a load balancer that sends none: its clients could forge the header.",
		},
		{
			path: "http.forwarded.trusted",
			into: list{&h.Forwarded, prefix},
			doc: "IP ranges of HTTP proxies whose X-Forwarded-For header is trusted. " +
				"Never list a TCP load balancer: it forwards the header as clients send it.",
		},
	}
}

func clusterKeys(c *Config, h Host) []key {
	n := &c.Cluster
	return []key{
		{
			path: "cluster.datadir",
			into: text{&n.DataDir, nil},
			def:  filepath.Clean(h.dataDir()),
			doc: "Directory for this node's metadata, including tags and manifests. " +
				"Each node needs its own, and it must be as durable as the layers. " +
				"For users other than root, the default is pontoon in $XDG_DATA_HOME or ~/.local/share.",
		},
		{
			path: "cluster.name",
			into: text{&n.Name, label},
			def:  "pontoon",
			doc:  "Name of the cluster. It separates clusters on the same network.",
		},
		{path: "cluster.node", into: text{&n.NodeName, label}, def: labelOf(h.Name),
			doc: "Name of this node in commands, logs and status output. Default: the host name."},
		{path: "cluster.region", into: text{&n.Region, optional(label)},
			doc: "Region or zone of this node. If every node has one, voters are placed so that no region has a majority. " +
				"The placement ignores case."},
		{path: "cluster.id", into: text{&n.ID, nil}, doc: "If set, the node joins only the cluster with this ID."},
		{path: "cluster.join", into: list{&n.Join, hostPortOptional},
			doc: "Gossip addresses of the nodes to join. The list can include this node. The default port is 7946."},
		{path: "cluster.expect", into: number{&n.Expect, 0, maxBootstrapNodes}, def: "0",
			doc: "Number of nodes that bootstrap a new cluster. " +
				"Default: the number of addresses in cluster.join, but at least 2, or 1 if there are none."},
		{path: "cluster.secretfile", into: text{&n.SecretFile, nil}, file: missingSecretRemedy,
			doc: "File with the secret that all nodes share. Create it with `pontoon cluster secret FILE`."},
		{
			path: "cluster.tls.certificate",
			into: text{&n.TLS.Certificate, nil},
			file: fileCertificate,
			doc: "PEM file with this node's certificate for connections between nodes, valid for serverAuth and clientAuth. " +
				"Set it on all nodes, and only before the cluster first starts. Default: a certificate derived from the cluster secret.",
		},
		{
			path: "cluster.tls.key",
			into: text{&n.TLS.Key, nil},
			file: fileCertificate,
			doc:  "PEM file with the private key of cluster.tls.certificate.",
		},
		{
			path: "cluster.tls.ca",
			into: text{&n.TLS.CA, nil},
			file: fileCA,
			doc:  "PEM file with the CA certificates that issue node certificates.",
		},
		{
			path: "cluster.tls.names",
			into: list{at: &n.TLS.Names},
			doc: "DNS names that node certificates can have, such as *.pontoon.example.com. " +
				"Anyone who has a certificate from the CA for such a name is trusted as a node.",
		},
		{path: "cluster.addr", into: text{&n.Addr, optional(hostPort)},
			doc: "Address on which the node listens for other nodes. Default: :7947. A single node does not listen."},
		{path: "cluster.advertise", into: text{&n.Advertise, optional(hostPort)},
			doc: "Address at which other nodes reach cluster.addr, for example behind NAT. Default: detected from cluster.join."},
		{path: "cluster.gossip.addr", into: text{&n.GossipAddr, optional(hostPort)},
			doc: "Address on which the node listens for gossip, over TCP and UDP. Default: :7946."},
		{path: "cluster.gossip.advertise", into: text{&n.GossipAdvertise, optional(hostPort)},
			doc: "Address at which other nodes reach cluster.gossip.addr, for example behind NAT."},
		{path: "cluster.voters", into: odd{number{&n.Voters, 1, 9}}, def: "5",
			doc: "Maximum number of voting nodes. Further nodes replicate the metadata without voting."},
		{path: "cluster.dead.replace", into: duration{&n.DeadReplace, time.Second, day}, def: "1m",
			doc: "How long a voter can be unreachable before a non-voting node takes over its vote."},
		{
			path:     "cluster.dead.remove",
			formerly: "cluster.dead.forget",
			into:     duration{&n.DeadForget, time.Second, 365 * day},
			def:      "72h",
			doc: "How long a node can be unreachable before it loses its vote and is permanently removed from the cluster. " +
				"The last three voters are not removed. At least cluster.dead.replace.",
		},
		{
			path: "cluster.upgrade",
			into: text{&n.Upgrade, oneOf("auto", "manual")},
			def:  "auto",
			doc: "How an upgrade is finalized: auto or manual. " +
				"With manual, you can roll back to the previous release until you run `pontoon cluster finalize`.",
		},
		{
			path: "cluster.log.size",
			into: byteSize{&n.LogBytes, 1 << 20, 1 << 40},
			def:  "512MiB",
			doc: "Size of the Raft log on disk at which it is compacted to half. " +
				"A node that has missed more than the log holds receives a full copy of the metadata.",
		},
		{path: "cluster.reads.offline", into: duration{&n.ReadsOffline, 0, 30 * day}, def: "1h",
			doc: "How long a node without a quorum keeps serving pulls by digest. 0 turns this off."},
		{path: "cluster.reads.recent", into: flag{&n.ReadsRecent}, def: "false",
			doc: "Serves pulls by digest without contacting the leader. Revocations and deletions then take up to 3 s to apply to them."},
		{path: "cluster.reads.stale", into: duration{&n.ReadsStale, 0, day}, def: "0s",
			doc: "How outdated a tag can be and still be served without a quorum. 0 turns this off."},

		{
			path: "cluster.disk.minfree",
			into: byteSize{&n.MinFree, 0, 1 << 40},
			def:  "128MiB",
			doc: "Minimum free space in cluster.datadir. With less, the node is not ready and cannot be the leader. " +
				"With less than a quarter of it, the node stops taking part in Raft. 0 turns the check off.",
		},
		{path: "cluster.disk.ballast", into: byteSize{&n.Ballast, 0, 16 << 30}, def: "64MiB",
			doc: "Size of a reserve file in cluster.datadir, which is released if the node starts on a full disk. 0 means no reserve."},
	}
}

// debugAddr validates http.debug.addr.
func debugAddr(s string) string {
	if s == "none" {
		return ""
	}
	if want := hostPort(s); want != "" {
		return want + ", or none"
	}
	return ""
}

// hostPortOptional validates host or host:port.
func hostPortOptional(s string) string {
	if s == "" || strings.ContainsAny(s, "/ ") {
		return "a host, or host:port"
	}
	if strings.Contains(s, ":") && !strings.HasSuffix(s, "]") && strings.Count(s, ":") == 1 {
		return hostPort(s)
	}
	return ""
}

// maxLabelLength is the maximum length of a DNS label (RFC 1035, section 2.3.4).
const maxLabelLength = 63

// label validates a name that appears in output and metric labels.
func label(s string) string {
	if s == "" || len(s) > maxLabelLength || strings.ContainsFunc(s, notInLabel) {
		return "1 to 63 letters, digits, dots, dashes or underscores"
	}
	return ""
}

func notInLabel(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '.' && r != '_'
}

// labelOf converts a host name to a valid label.
func labelOf(s string) string {
	s = strings.Map(func(r rune) rune {
		if notInLabel(r) {
			return '-'
		}
		return r
	}, s)
	if s == "" {
		return "node"
	}
	return s[:min(len(s), maxLabelLength)]
}
