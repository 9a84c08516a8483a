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

// ScanConfig says who looks into images.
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
		{path: scannersPath, into: &sections{what: "scanners", blank: func(s string) []key { return new(scanner).keys(s) }},
			doc: "a list, each with name and one of url, trivy and command; also headers, cafile, env, repositories, concurrency, timeout, check, databaseage"},
		{path: "scan.registry", into: text{&c.Registry, origin}, doc: "the URL at which scanners pull; default: http.host, or else the leader's own listener"},
		{path: "scan.directory", into: text{&c.Directory, nil}, doc: "for the databases and layers of programs; default: scan in the data directory"},
		{path: "scan.inuse", into: span{&c.InUse, time.Hour, 3650 * day}, def: "720h", doc: "for how long after its last push or pull an image is scanned again"},
		{path: "scan.honourvex", into: list{&c.HonourVEX, repositoryPattern},
			doc: "danger: anyone who can push to these repositories can take findings out of their gates with a VEX statement"},
		{path: "scan.honourcopiedvex", into: list{&c.HonourCopiedVEX, repositoryPattern},
			doc: "danger: in these repositories of scan.honourvex, VEX statements also count if a mirror, an import or a proxy copied them"},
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
	if s != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.TrimSuffix(s, "/") != u.Scheme+"://"+u.Host) {
		return "a URL without a path, such as https://registry.example.com"
	}
	return ""
}

// scanner is one as it is written.
type scanner struct {
	scan.Scanner
	env map[string][]string
}

func (s *scanner) keys(section string) []key {
	return keysBelow(section, []key{
		{path: "name", into: text{&s.Name, nil}},
		{path: "url", into: text{&s.URL, nil}, secret: true},
		{path: "headers", into: table{&s.Headers}, secret: true},
		{path: "cafile", into: text{&s.CAFile, nil}, file: fileCA},
		{path: "trivy", into: text{&s.Trivy, nil}},
		{path: "command", into: list{&s.Command, nil}},
		{path: "env", into: table{&s.env}, secret: true},
		{path: "repositories", into: list{&s.Repositories, repositoryPattern}},
		{path: "concurrency", into: number{&s.Concurrency, 1, 64}, def: "2"},
		{path: "timeout", into: span{&s.Timeout, time.Second, day}, def: "15m"},
		{path: "check", into: span{&s.Check, time.Second, day}, def: "1m"},
		{path: "databaseage", into: span{&s.DatabaseAge, time.Hour, 3650 * day}, def: "72h"},
	})
}

func (c *ScanConfig) read(k *keyring) {
	all := k.sectionsAt(scannersPath)
	for i, n := range cmp.Or(all.said, scalar("")).Content {
		s, section := &scanner{}, join(scannersPath, strconv.Itoa(i))
		one := k.entry(section, s.keys(section), Resolve(n))
		for j, p := range one.problems {
			if p.Key == join(section, "headers") || p.Key == join(section, "env") { // without what came
				one.problems[j].Text = "expected names with their values, each on a line of its own"
			}
		}
		s.settle(one, section)
		if slices.ContainsFunc(c.Scanners, func(other scan.Scanner) bool { return other.Name == s.Name }) {
			one.problem(join(section, "name"), "is that of another scanner, expected its own")
		}
		if i == scan.MaxScanners {
			one.problem(section, "is one too many: expected at most %d scanners", scan.MaxScanners)
		}
		all.keep(k, section, one)
		c.Scanners = append(c.Scanners, s.Scanner)
	}
}

func (s *scanner) settle(k *keyring, section string) {
	if !scannerName.MatchString(s.Name) {
		k.problem(section, "needs a name of at most 32 small letters, digits and hyphens, such as `name: trivy`")
	}
	program := s.Trivy
	if len(s.Command) > 0 {
		program = s.Command[0]
	}
	switch {
	case (s.URL == "") == (program == ""), s.Trivy != "" && len(s.Command) > 0:
		k.problem(section, "expected exactly one of url (an adapter), trivy (the path of that program) and command (a list: another program and its arguments)")
	case s.URL != "" && len(s.env) > 0, s.URL == "" && (len(s.Headers) > 0 || s.CAFile != ""):
		k.problem(section, "headers and cafile are for a url, env is for a program: remove what does not belong")
	case s.URL != "":
		if err := notify.CheckTarget(s.URL, s.Headers); err != nil {
			k.problem(section, "%s", err)
		} else if strings.ContainsAny(s.URL, "@?#") {
			k.problem(join(section, "url"), "expected one without a login or a query: put Authorization into headers")
		}
	case !filepath.IsAbs(program) && strings.ContainsAny(program, "/ "):
		k.problem(section, "expected the program by an absolute path or a name on the PATH, and each argument as an entry of the list: no shell reads it")
	}
	s.Env = map[string]string{}
	for name, values := range s.env {
		if !variableName.MatchString(name) {
			k.problem(join(section, "env"), "expected names of letters, digits and underscores, each with a colon and its value")
		}
		s.Env[strings.ToUpper(name)] = strings.Join(values, ",") // those that came as variables have lost their case
	}
}

// ForScan is what package scan is told by the settings.
func (c *Config) ForScan() (scan.Config, error) {
	directory, err := filepath.Abs(cmp.Or(c.Scan.Directory, filepath.Join(c.Cluster.DataDir, "scan")))
	return scan.Config{
		Scanners: c.Scan.Scanners, InUse: c.Scan.InUse, HonourVEX: c.Scan.HonourVEX, HonourCopiedVEX: c.Scan.HonourCopiedVEX,
		Directory: directory, Bearer: c.Auth.Has("token"),
	}, err
}
