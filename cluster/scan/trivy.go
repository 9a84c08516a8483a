package scan

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// updateEvery is how often Trivy may look for a new database. It would not look more often by itself. Once that is overdue,
	// scans wait for it. A failed update is retried after updateRetry.
	updateEvery, overdue, updateRetry = time.Hour, 6 * time.Hour, 5 * time.Minute
	// Before 0.63, Trivy lacks flags that every run uses. Before 0.68, a scan locks the database, and a concurrent scan may fail
	// (https://github.com/aquasecurity/trivy/pull/9750).
	usableMinor, supportedMinor = 63, 68
)

// trivy is the program of that name. Its database is fetched by runs of their own, so that the login for that and the right
// to an image never meet, and a scan does not wait for a download that fails.
type trivy struct {
	runner
	path      string
	transport func() *http.Transport
	// database is held for writing while its files are replaced.
	database sync.RWMutex
	// updated is the time from which the next update is scheduled, and stale the error of the last; about alone uses them.
	updated time.Time
	stale   error
}

// trivyVersion is what `trivy version --format json` prints, and what a Trivy server returns at /version.
type trivyVersion struct {
	Version         string
	VulnerabilityDB struct{ UpdatedAt time.Time }
}

// before reports whether the version is older than 0.minor. A build without a version number is assumed to be recent.
func (v trivyVersion) before(minor int) bool {
	var own int
	_, err := fmt.Sscanf(strings.TrimPrefix(v.Version, "v"), "0.%d", &own)
	return err == nil && own < minor
}

func (y *trivy) about(ctx context.Context) (about, error) {
	server := y.env["TRIVY_SERVER"]
	if (server == "" || y.env["TRIVY_JAVA_DB_REPOSITORY"] != "") && y.lockForUpdate() {
		y.stale, y.updated = y.update(ctx), time.Now()
		if y.database.Unlock(); y.stale != nil {
			y.updated = y.updated.Add(updateRetry - updateEvery)
		}
	}
	var version trivyVersion
	out, err := y.run(ctx, []string{y.path, "version", "--format", "json"}, nil)
	if err == nil {
		err = decode(out, &version)
	}
	if err != nil {
		y.updated = time.Time{}
		return about{}, err
	}
	is := about{product: "Trivy " + version.Version, database: version.VulnerabilityDB.UpdatedAt, serial: version.before(supportedMinor)}
	var old, undated error
	if is.serial {
		old = fmt.Errorf("version %s is too old: install Trivy 0.%d or later", version.Version, supportedMinor)
	}
	switch {
	case version.before(usableMinor):
		y.updated = time.Time{}
		return about{}, old
	case server != "":
		is.database, undated = y.serverDatabase(ctx, server)
	case is.database.IsZero():
		y.updated = time.Time{}
		return about{}, errors.Join(errors.New("it has no database"), old, y.stale)
	}
	if err := errors.Join(old, y.stale, undated); err != nil {
		is.warning = hide(errors.New(strings.ReplaceAll(err.Error(), "\n", "; ")), secretsOf(y.env))
	}
	return is, nil
}

// serverDatabase returns the date of a Trivy server's database, which the client does not print.
func (y *trivy) serverDatabase(ctx context.Context, server string) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, metadataTime)
	defer cancel()
	transport := y.transport()
	defer transport.CloseIdleConnections()
	var version trivyVersion
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(server, "/")+"/version", nil)
	if err != nil {
		return time.Time{}, errors.New("TRIVY_SERVER is not a URL")
	}
	r, err := roundTrip(transport, req, maxMetadata)
	if err == nil {
		err = r.into(&version, http.StatusOK)
	}
	if err == nil && version.VulnerabilityDB.UpdatedAt.IsZero() {
		err = errors.New("the response has no date")
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("the age of the server's database is unknown: get /version from TRIVY_SERVER: %w", err)
	}
	return version.VulnerabilityDB.UpdatedAt, nil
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

// update downloads the databases that this node needs. A server has the vulnerability database, but clients identify Java archives.
func (y *trivy) update(ctx context.Context) (err error) {
	download := func(name, flag string) {
		if _, failed := y.run(ctx, y.image(flag), nil); failed != nil {
			err = errors.Join(err, fmt.Errorf("update the %s database: %w", name, failed))
		}
	}
	if y.env["TRIVY_SERVER"] == "" && y.env["TRIVY_SKIP_DB_UPDATE"] != "true" {
		download("vulnerability", "--download-db-only")
	}
	if y.env["TRIVY_JAVA_DB_REPOSITORY"] != "" {
		download("Java", "--download-java-db-only")
	}
	return err
}

func (y *trivy) image(args ...string) []string {
	return append([]string{y.path, "image", "--quiet", "--skip-version-check", "--disable-telemetry"}, args...)
}

func (y *trivy) scan(ctx context.Context, is about, t target) (result, error) {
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
	lock := y.database.RLocker()
	if is.serial {
		lock = &y.database
	}
	lock.Lock()
	defer lock.Unlock()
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
