package scan

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"go.etcd.io/bbolt"
)

// databaseLockTimeout limits the wait for another process that has opened Trivy's database for writing.
const databaseLockTimeout = 10 * time.Second

var errNoDatabase = errors.New("the database is not accessible")

// releaseBuckets has the prefix of each family's buckets in Trivy's database, and the number of version components that follow it
// (pkg/vulnsrc/bucket in aquasecurity/trivy-db). Red Hat's advisories are not stored by release.
var releaseBuckets = map[string]struct {
	prefix     string
	components int
}{
	"alma": {"alma ", 1}, "alpine": {"alpine ", 2}, "amazon": {"amazon linux ", 1}, "azurelinux": {"Azure Linux ", 2},
	"bottlerocket": {"bottlerocket", 0}, "cbl-mariner": {"CBL-Mariner ", 2}, "debian": {"debian ", 1},
	"opensuse-leap": {"openSUSE Leap ", 2}, "oracle": {"Oracle Linux ", 1}, "photon": {"Photon OS ", 2}, "rocky": {"rocky ", 1},
	"sles": {"SUSE Linux Enterprise ", 2}, "ubuntu": {"ubuntu ", 2},
}

// bucketOf returns the bucket with the advisories of a release such as "12.5", "16.04-ESM" or "2 (Karoo)", or "" if it is unknown.
func bucketOf(family, release string) string {
	if bucket := releaseBuckets[family]; bucket.components == 0 {
		return bucket.prefix
	}
	return releaseBuckets[family].prefix + withoutPatchLevel(family, release)
}

// withoutPatchLevel returns the part of a release that decides its advisories and its support, if that part is known.
func withoutPatchLevel(family, release string) string {
	length := releaseBuckets[family].components
	if length == 0 {
		return release
	}
	if family == "alpine" && strings.Contains(release, "_alpha") {
		release = "edge"
	}
	if i := strings.IndexAny(release, " -"); i >= 0 {
		release = release[:i]
	}
	components := strings.Split(release, ".")
	return strings.Join(components[:min(len(components), length)], ".")
}

// lacksAdvisories reports whether the database is known to have no advisory for a release, which Trivy reports like a clean one.
// It returns errNoDatabase if the database is on a server, elsewhere or private to another user. The caller holds y.database.
func (y *trivy) lacksAdvisories(family, release string) (lacks bool, err error) {
	bucket := bucketOf(family, release)
	if bucket == "" {
		return false, nil
	}
	if y.env["TRIVY_SERVER"] != "" {
		return false, errNoDatabase
	}
	// The file is mapped into memory, so a damaged or truncated one would otherwise stop the node.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("read Trivy's database: %v", cause)
		}
	}()
	db, err := bbolt.Open(y.databasePath(), 0, &bbolt.Options{ReadOnly: true, Timeout: databaseLockTimeout})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return false, errNoDatabase
	}
	if err != nil {
		return false, fmt.Errorf("open Trivy's database: %w", err)
	}
	defer func() { _ = db.Close() }() // only read
	err = db.View(func(tx *bbolt.Tx) error {
		lacks = tx.Bucket([]byte(bucket)) == nil
		return nil
	})
	return lacks, err
}

func (y *trivy) databasePath() string {
	caches := cmp.Or(y.env["XDG_CACHE_HOME"], filepath.Join(cmp.Or(y.env["HOME"], y.home), ".cache"))
	return filepath.Join(cmp.Or(y.env["TRIVY_CACHE_DIR"], filepath.Join(caches, "trivy")), "db", "trivy.db")
}
