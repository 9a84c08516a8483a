package scan

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"
)

// updateEvery is how often Trivy may look for a new database. It would not look more often by itself. Once that is overdue,
// scans wait for it.
const updateEvery, overdue = time.Hour, 6 * time.Hour

// trivy is the program of that name. Its database is fetched by runs of their own, so that the login for that and the right
// to an image never meet, and a scan does not wait for a download that fails.
type trivy struct {
	runner
	path string
	log  *slog.Logger
	// database is held for writing while its files are replaced.
	database sync.RWMutex
	// updated is the time of the last try that left a database; about alone uses it.
	updated time.Time
}

func (y *trivy) about(ctx context.Context) (about, error) {
	var stale error
	due := y.env["TRIVY_SERVER"] == "" && y.lockForUpdate()
	if due {
		stale = y.update(ctx)
		y.database.Unlock()
	}
	var version struct {
		Version         string
		VulnerabilityDB struct{ UpdatedAt time.Time }
		Server          struct{ VulnerabilityDB struct{ UpdatedAt time.Time } }
	}
	out, err := y.run(ctx, []string{y.path, "version", "--format", "json"}, nil)
	if err == nil {
		err = decode(out, &version)
	}
	if err != nil {
		return about{}, err
	}
	is := about{product: "Trivy " + version.Version, database: version.VulnerabilityDB.UpdatedAt}
	switch {
	case y.env["TRIVY_SERVER"] != "":
		is.database = version.Server.VulnerabilityDB.UpdatedAt
	case is.database.IsZero():
		y.updated = time.Time{}
		return about{}, errors.Join(errors.New("it has no database"), stale)
	case stale != nil:
		y.log.Warn("a scanner cannot update its database, and goes on with the one that it has", "error", hide(stale, secretsOf(y.env)))
	}
	if due {
		y.updated = time.Now()
	}
	return is, nil
}

// lockForUpdate takes the database if an update is due. It looks for a moment without scans for a while: who waits for the lock
// holds up each new scan until the longest running one has ended.
func (y *trivy) lockForUpdate() bool {
	since := time.Since(y.updated)
	if since < overdue {
		return since >= updateEvery && y.database.TryLock()
	}
	y.database.Lock()
	return true
}

func (y *trivy) update(ctx context.Context) (err error) {
	if y.env["TRIVY_SKIP_DB_UPDATE"] != "true" {
		_, err = y.run(ctx, y.image("--download-db-only"), nil)
	}
	if err == nil && y.env["TRIVY_JAVA_DB_REPOSITORY"] != "" {
		_, err = y.run(ctx, y.image("--download-java-db-only"), nil)
	}
	return err
}

func (y *trivy) image(args ...string) []string {
	return append([]string{y.path, "image", "--quiet", "--skip-version-check", "--disable-telemetry"}, args...)
}

func (y *trivy) scan(ctx context.Context, _ about, t target) (result, error) {
	// The cache on disk takes one process at a time.
	argv := y.image("--format", "json", "--scanners", "vuln", "--image-src", "remote", "--cache-backend", "memory", "--skip-db-update",
		"--offline-scan", "--list-all-pkgs=false", "--exit-code", "0", "--timeout", "24h")
	if y.env["TRIVY_JAVA_DB_REPOSITORY"] != "" {
		argv = append(argv, "--skip-java-db-update")
	}
	if t.registry.Scheme == "http" {
		argv = append(argv, "--insecure")
	}
	r := y.runner
	r.env = maps.Clone(r.env)
	for _, login := range []string{"TRIVY_USERNAME", "TRIVY_PASSWORD", "TRIVY_REGISTRY_TOKEN"} {
		delete(r.env, login)
	}
	y.database.RLock()
	defer y.database.RUnlock()
	out, err := r.run(ctx, append(argv, "--", t.reference()), &t)
	var report trivyReport
	if err == nil {
		err = decode(out, &report)
	}
	if err != nil {
		return result{}, err
	}
	return report.result(t)
}

// trivyReport is what `trivy image --format json` prints.
type trivyReport struct {
	SchemaVersion int
	ArtifactName  string
	Results       many[trivyResult]
}

type trivyResult struct {
	Target, Class, Type string
	Vulnerabilities     many[trivyFinding]
}

type trivyFinding struct{ VulnerabilityID, PkgName, InstalledVersion, FixedVersion, Severity, PrimaryURL string }

func (r trivyResult) whole() bool  { return r.Class != "" }
func (f trivyFinding) whole() bool { return f.VulnerabilityID != "" }

func (r trivyReport) result(t target) (out result, err error) {
	if r.SchemaVersion != 2 || r.ArtifactName != t.reference() {
		return out, fmt.Errorf("got a report of schema %d about %q, expected schema 2 and %s", r.SchemaVersion, r.ArtifactName, t.reference())
	}
	for _, part := range r.Results {
		// The target of a system's packages is "IMAGE (debian 12.1)".
		if system, is := strings.CutPrefix(part.Target, t.reference()+" ("); is {
			out.coverage = append(out.coverage, strings.TrimSuffix(system, ")"))
		} else {
			out.coverage = append(out.coverage, part.Type+" "+part.Target)
		}
		for _, f := range part.Vulnerabilities {
			out.findings = append(out.findings, finding(f.VulnerabilityID, f.PkgName, f.InstalledVersion, f.FixedVersion, f.Severity, f.PrimaryURL))
		}
	}
	return out, nil
}
