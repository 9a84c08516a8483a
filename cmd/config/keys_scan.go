package config

import (
	"cmp"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/notify"
	"github.com/pontoon-registry/pontoon/cluster/scan"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const scannersPath = "scan.scanners"

// ScanConfig holds the scan section, which configures vulnerability scanning.
type ScanConfig struct {
	Scanners            []scan.Scanner
	Registry, Directory string
	InUse               time.Duration
	HonourVEX           []string
	HonourCopiedVEX     []string
}

var (
	scannerName  = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,31}$`)
	variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
)

func scanKeys(c *ScanConfig) []key {
	return []key{
		{path: scannersPath, into: &sections{noun: "scanners", blank: func(s string) []key { return new(scanner).keys(s) }},
			doc: "Vulnerability scanners. Each needs a name and exactly one of url, trivy and command."},
		{path: "scan.registry", into: text{&c.Registry, origin},
			doc: "URL from which scanners pull images. " +
				"Default: a loopback port for Trivy; for other scanners http.host, otherwise the leader's own address."},
		{path: "scan.directory", into: text{&c.Directory, nil},
			doc: "Directory for the databases and layers of scanner programs. Default: scan in cluster.datadir."},
		{path: "scan.inuse", into: duration{&c.InUse, time.Hour, 3650 * day}, def: "720h",
			doc: "How long after its last push or pull an image is still rescanned."},
		{
			path:     "scan.trustvex",
			formerly: "scan.honourvex",
			into:     list{&c.HonourVEX, repositoryPattern},
			doc: "Repositories in which VEX statements are trusted. " +
				"Warning: anyone who can push to them can exclude vulnerabilities from vulnerability policies.",
		},
		{
			path: "scan.trustcopiedvex",
			into: list{&c.HonourCopiedVEX, repositoryPattern},
			doc: "Repositories of scan.trustvex in which VEX statements are also trusted if replication, " +
				"an import or a pull-through cache copied them. Warning: this trusts everyone who can push to the source.",
		},
	}
}

func repositoryPattern(s string) string {
	if policy.CheckPattern(s) != nil {
		return "a repository or a pattern, such as team/app, team/** or **"
	}
	return ""
}

func origin(s string) string {
	u, err := url.Parse(s)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
	if s != "" && (!isHTTP || strings.TrimSuffix(s, "/") != u.Scheme+"://"+u.Host) {
		return "a URL without a path, such as https://registry.example.com"
	}
	return ""
}

// scanner is an entry of scan.scanners while it is being parsed.
type scanner struct {
	scan.Scanner
	env map[string][]string
}

func (s *scanner) keys(section string) []key {
	return keysBelow(section, []key{
		{
			path: "name",
			into: text{&s.Name, nil},
			doc: "Name of the scanner in scan reports: up to 32 lowercase letters, digits and hyphens. " +
				"After a rename, all images are scanned again.",
		},
		{path: "url", into: text{&s.URL, nil}, secret: true, doc: "URL of a Harbor scanner adapter, with or without /api/v1."},
		{
			path:   "headers",
			into:   stringMap{&s.Headers},
			secret: true,
			doc:    "HTTP headers for each request to the adapter, such as Authorization.",
		},
		{path: "cafile", into: text{&s.CAFile, nil}, file: fileCA,
			doc: "PEM file with the CA certificate that verifies the adapter. Default: the system's CAs."},
		{path: "trivy", into: text{&s.Trivy, nil}, doc: "Trivy executable: an absolute path, or a name on the PATH."},
		{path: "command", into: list{&s.Command, nil}, doc: "Another scanner program and its arguments. It is not run through a shell."},
		{path: "env", into: stringMap{&s.env}, secret: true, doc: "Additional environment variables for Trivy or the command."},
		{path: "repositories", into: list{&s.Repositories, repositoryPattern}, doc: "Patterns of the repositories to scan. Default: all."},
		{path: "concurrency", into: number{&s.Concurrency, 1, 64}, def: "2",
			doc: "Maximum number of concurrent scans. If it is above 1, one slot is reserved for new images."},
		{path: "timeout", into: duration{&s.Timeout, time.Second, day}, def: "15m",
			doc: "Timeout for one scan, including its time in the scanner's own queue."},
		{path: "memory", into: byteSize{&s.Memory, 0, 1 << 40}, def: "0",
			doc: "Memory above which a process of Trivy or the command is killed, so that its scan fails. Linux only; 0 means no limit."},
		{path: "check", into: duration{&s.Check, time.Second, day}, def: "45s",
			doc: "How often the scanner's health and the date of its database are checked."},
		{path: "databaseage", into: duration{&s.DatabaseAge, time.Hour, 3650 * day}, def: "72h",
			doc: "Age at which the scanner's database and its reports count as outdated."},
	})
}

func (c *ScanConfig) read(p *parser) {
	all := p.sectionsAt(scannersPath)
	for i, n := range cmp.Or(all.node, scalar("")).Content {
		s, section := &scanner{}, join(scannersPath, strconv.Itoa(i))
		item := p.entry(section, s.keys(section), Resolve(n))
		for j, problem := range item.problems {
			if problem.Key == join(section, "headers") || problem.Key == join(section, "env") { // the original message could quote a secret
				item.problems[j].Text = "expected a map with one `NAME: value` on each line"
			}
		}
		s.resolve(item, section)
		if slices.ContainsFunc(c.Scanners, func(other scan.Scanner) bool { return other.Name == s.Name }) {
			item.problem(join(section, "name"), "is already used by another scanner: choose a unique name")
		}
		if i == scan.MaxScanners {
			item.problem(section, "exceeds the limit of %d scanners", scan.MaxScanners)
		}
		all.merge(p, section, item)
		c.Scanners = append(c.Scanners, s.Scanner)
	}
}

func (s *scanner) resolve(p *parser, section string) {
	if !scannerName.MatchString(s.Name) {
		p.problem(section, "needs a name of at most 32 lowercase letters, digits and hyphens, such as `name: trivy`")
	}
	program := s.Trivy
	if len(s.Command) > 0 {
		program = s.Command[0]
	}
	switch {
	case (s.URL == "") == (program == ""), s.Trivy != "" && len(s.Command) > 0:
		p.problem(section, "expected exactly one of url (an adapter), trivy (the path of that program) "+
			"and command (a list: another program and its arguments)")
	case s.URL != "" && len(s.env) > 0, s.URL == "" && (len(s.Headers) > 0 || s.CAFile != ""):
		p.problem(section, "headers and cafile apply only to url, and env only to trivy or command: remove the keys that do not apply")
	case s.URL != "":
		if err := notify.CheckTarget(s.URL, s.Headers); err != nil {
			p.problem(section, "%s", err)
		} else if strings.ContainsAny(s.URL, "@?#") {
			p.problem(join(section, "url"), "must not contain credentials or a query: set Authorization in headers instead")
		}
	case !filepath.IsAbs(program) && strings.ContainsAny(program, "/ "):
		p.problem(section, "expected an absolute path or a program name on the PATH, with each argument as a separate list entry: "+
			"the command is not run through a shell")
	}
	s.Env = map[string]string{}
	for name, values := range s.env {
		if !variableName.MatchString(name) {
			p.problem(join(section, "env"), "expected `NAME: value` entries whose names consist of letters, digits and underscores")
		}
		s.Env[strings.ToUpper(name)] = strings.Join(values, ",") // names set through environment variables were lowercased
	}
}

// ScansNeedCertificate reports whether the default of scan.registry applies, and the nodes require a client certificate.
func (c *Config) ScansNeedCertificate() bool {
	return c.Scan.Registry == "" && c.requiresClientCertificates()
}

func (c *Config) requiresClientCertificates() bool {
	return len(c.HTTP.TLS.ClientCAs) > 0 && c.HTTP.TLS.ClientAuth != "verify-client-cert-if-given"
}

// checkScanners adds a notice for each scanner that pulls over the network, if a certificate may prevent that.
func (v *validator) checkScanners() {
	mayLackAddress := v.HTTP.TLS.Certificate != "" && v.Scan.Registry == "" && v.HTTP.Host == ""
	for _, s := range v.Scan.Scanners {
		const problem = "requires a client certificate, so the scanner %s cannot pull unless it or a proxy at scan.registry presents one: "
		switch {
		case !v.requiresClientCertificates():
			if mayLackAddress && s.Trivy == "" {
				v.notice("scan.registry", "is not set, so the scanner %s pulls from the leader's own address: "+
					"unless http.tls.certificate has that address, set a URL with a name in the certificate", s.Name)
			}
		case s.URL != "":
			v.notice("http.tls.clientcas", problem+"otherwise set http.tls.clientauth to verify-client-cert-if-given", s.Name)
		case v.Scan.Registry != "":
			v.notice("http.tls.clientcas", problem+"otherwise remove scan.registry", s.Name)
		}
	}
}

// ForScan returns the part of package scan's configuration that comes from settings.
func (c *Config) ForScan() (scan.Config, error) {
	directory, err := filepath.Abs(cmp.Or(c.Scan.Directory, filepath.Join(c.Cluster.DataDir, "scan")))
	return scan.Config{
		Scanners: c.Scan.Scanners, InUse: c.Scan.InUse, HonourVEX: c.Scan.HonourVEX, HonourCopiedVEX: c.Scan.HonourCopiedVEX,
		Directory: directory, Bearer: c.Auth.Has("token"),
	}, err
}
