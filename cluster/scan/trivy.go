package scan

import (
	"cmp"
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
	// updateInterval is how often Trivy checks for a new database; it would not check more often by itself. After
	// updateOverdue, scans wait for the update. A failed update is retried after updateRetry.
	updateInterval, updateOverdue, updateRetry = time.Hour, 6 * time.Hour, 5 * time.Minute
	// Before 0.63, Trivy lacks flags that every run uses. Before 0.68, a scan locks the database, and a concurrent scan may fail
	// (https://github.com/aquasecurity/trivy/pull/9750).
	usableMinor, supportedMinor = 63, 68
)

// trivy is the driver for the Trivy executable. It downloads the database in separate runs, so that no run has both the
// database credentials and an image's pull token, and no scan waits for a failing download.
type trivy struct {
	runner
	path      string
	transport func() *http.Transport
	// database is write-locked while the database files are replaced.
	database sync.RWMutex
	// updated is the time from which the next update is scheduled, and updateErr the error of the last update. Only info
	// uses them.
	updated   time.Time
	updateErr error
}

// trivyVersion is what `trivy version --format json` prints, and what a Trivy server returns at /version.
type trivyVersion struct {
	Version         string
	VulnerabilityDB struct{ UpdatedAt time.Time }
}

// before reports whether the version is older than 0.minor. A build without a version number is assumed to be recent.
func (v trivyVersion) before(minor int) bool {
	var actual int
	_, err := fmt.Sscanf(strings.TrimPrefix(v.Version, "v"), "0.%d", &actual)
	return err == nil && actual < minor
}

func (y *trivy) info(ctx context.Context) (scannerInfo, error) {
	server := y.env["TRIVY_SERVER"]
	if (server == "" || y.env["TRIVY_JAVA_DB_REPOSITORY"] != "") && y.lockForUpdate() {
		y.updateErr, y.updated = y.update(ctx), time.Now()
		y.database.Unlock()
		if y.updateErr != nil {
			y.updated = y.updated.Add(updateRetry - updateInterval)
		}
	}
	var version trivyVersion
	out, err := y.run(ctx, []string{y.path, "version", "--format", "json"}, nil)
	if err == nil {
		err = decode(out, &version)
	}
	if err != nil {
		y.updated = time.Time{}
		return scannerInfo{}, err
	}
	info := scannerInfo{
		product:  "Trivy " + version.Version,
		database: version.VulnerabilityDB.UpdatedAt,
		serial:   version.before(supportedMinor),
	}
	var versionErr, dateErr error
	if info.serial {
		versionErr = fmt.Errorf("version %s is too old: install Trivy 0.%d or later", version.Version, supportedMinor)
	}
	switch {
	case version.before(usableMinor):
		y.updated = time.Time{}
		return scannerInfo{}, versionErr
	case server != "":
		info.database, dateErr = y.serverDatabase(ctx, server)
	case info.database.IsZero():
		y.updated = time.Time{}
		return scannerInfo{}, errors.Join(errors.New("it has no database"), versionErr, y.updateErr)
	}
	if err := errors.Join(versionErr, y.updateErr, dateErr); err != nil {
		info.warning = redact(errors.New(strings.ReplaceAll(err.Error(), "\n", "; ")), secretsOf(y.env))
	}
	return info, nil
}

// serverDatabase returns the date of a Trivy server's database, which the client does not print.
func (y *trivy) serverDatabase(ctx context.Context, server string) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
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
		err = r.decodeInto(&version, http.StatusOK)
	}
	if err == nil && version.VulnerabilityDB.UpdatedAt.IsZero() {
		err = errors.New("the response has no date")
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("the age of the server's database is unknown: get /version from TRIVY_SERVER: %w", err)
	}
	return version.VulnerabilityDB.UpdatedAt, nil
}

// lockForUpdate write-locks the database and returns true if an update is due. Until the update is overdue, it only tries
// the lock, because a waiting writer would block new scans until the longest running scan has finished.
func (y *trivy) lockForUpdate() bool {
	since := time.Since(y.updated)
	if since < updateOverdue {
		return since >= updateInterval && y.database.TryLock()
	}
	y.database.Lock()
	return true
}

// update downloads the databases that this node needs. A server has the vulnerability database, but clients identify Java archives.
func (y *trivy) update(ctx context.Context) (err error) {
	download := func(name, flag string) {
		if _, runErr := y.run(ctx, y.imageCommand(flag), nil); runErr != nil {
			err = errors.Join(err, fmt.Errorf("update the %s database: %w", name, runErr))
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

func (y *trivy) imageCommand(args ...string) []string {
	return append([]string{y.path, "image", "--quiet", "--skip-version-check", "--disable-telemetry"}, args...)
}

func (y *trivy) scan(ctx context.Context, info scannerInfo, t target) (result, error) {
	// Use the memory cache, because only one process at a time can use the disk cache.
	argv := y.imageCommand("--format", "json", "--scanners", "vuln", "--image-src", "remote",
		"--cache-backend", "memory", "--skip-db-update",
		"--offline-scan", "--exit-code", "0", "--timeout", "24h")
	if y.env["TRIVY_JAVA_DB_REPOSITORY"] != "" {
		argv = append(argv, "--skip-java-db-update")
	}
	// Trivy uses HTTP on loopback without --insecure, which also turns off the verification of a Trivy server.
	if t.registry.Scheme == "http" && !t.loopback {
		argv = append(argv, "--insecure")
	}
	r := y.runner
	r.env = maps.Clone(r.env)
	for _, login := range []string{"TRIVY_USERNAME", "TRIVY_PASSWORD", "TRIVY_REGISTRY_TOKEN"} {
		delete(r.env, login)
	}
	lock := y.database.RLocker()
	if info.serial {
		lock = &y.database
	}
	lock.Lock()
	defer lock.Unlock()
	out, err := r.run(ctx, append(argv, "--list-all-pkgs=true", "--", t.reference()), &t)
	report := trivyReport{omitsPackages: errors.Is(err, errOutputLimit)}
	if report.omitsPackages { // a huge package list must not keep an image from being scanned
		out, err = r.run(ctx, append(argv, "--list-all-pkgs=false", "--", t.reference()), &t)
	}
	if err == nil {
		err = decode(out, &report)
	}
	if err == nil && report.Metadata.OS.Family == "" {
		report.Metadata.OS.Family, err = detectUnknownSystem(ctx, r, argv, t)
	}
	if err == nil && report.unassessed() == "" && !report.hasSystemVulnerabilities() {
		err = y.confirmClean(ctx, r, argv, t, &report)
	}
	report.mayLackAdvisories = errors.Is(err, errNoDatabase)
	if err != nil && !report.mayLackAdvisories {
		return result{}, err
	}
	return report.result(t)
}

// trivyReport is what `trivy image --format json` prints.
type trivyReport struct {
	SchemaVersion              int
	ArtifactName, ArtifactType string
	Metadata                   struct {
		OS struct {
			Family, Name string
			EOSL         bool // end of service life
		}
		ImageConfig struct{ OS string }
	}
	Results checkedList[trivyResult]
	// omitsPackages is true if Trivy ran without --list-all-pkgs.
	omitsPackages bool
	// lacksAdvisories is true if the database has no advisory for the release of the operating system.
	// mayLackAdvisories is true if that could not be checked.
	lacksAdvisories, mayLackAdvisories bool
}

type trivyResult struct {
	Target, Class, Type string
	Vulnerabilities     checkedList[trivyFinding]
	Packages            checkedList[trivyPackage]
}

type trivyFinding struct {
	VulnerabilityID, PkgName, InstalledVersion, FixedVersion, Severity, PrimaryURL string
	Title, Description                                                             string
	CVSS                                                                           optional[vendorScores]
}

func (r trivyResult) isValid() bool  { return r.Class != "" }
func (f trivyFinding) isValid() bool { return f.VulnerabilityID != "" }

func (r trivyReport) result(t target) (out result, err error) {
	if r.SchemaVersion != 2 || r.ArtifactName != t.reference() {
		return out, fmt.Errorf("got a report of schema %d about %q, expected schema 2 and %s",
			r.SchemaVersion, r.ArtifactName, t.reference())
	}
	out.unassessed = r.unassessed()
	var packages []trivyPackage
	for _, part := range r.Results {
		packages = append(packages, part.Packages...)
		// The target of operating system packages has the form "IMAGE (debian 12.1)".
		if system, ok := strings.CutPrefix(part.Target, t.reference()+" ("); ok {
			out.coverage = append(out.coverage, strings.TrimSuffix(system, ")")+r.caveats(part))
		} else {
			out.coverage = append(out.coverage, part.Type+" "+part.Target)
		}
		for _, f := range part.Vulnerabilities {
			finding := newFinding(f.VulnerabilityID, f.PkgName, f.InstalledVersion, f.FixedVersion, f.Severity, f.PrimaryURL)
			out.findings = append(out.findings, finding)
			advisory := newAdvisory(f.VulnerabilityID, cmp.Or(f.Description, f.Title), f.CVSS.value.preferred())
			out.advisories = append(out.advisories, advisory)
		}
	}
	out.packages, err = encodePackages(packages)
	return out, err
}
