// Command trivydb prints the layer of a small Trivy database, which is one hour old. It has GO-2026-0001 in the Go module
// example.com/leaky, and CVE-2026-0002 in the Debian 12 package drip. It is a program because chaos/kube is another module.
package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "trivydb:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	dir, err := os.MkdirTemp("", "trivydb")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	db, err := bbolt.Open(filepath.Join(dir, "trivy.db"), 0o600, nil)
	if err != nil {
		return err
	}
	if err := errors.Join(db.Update(putAdvisories), db.Close()); err != nil {
		return err
	}
	metadata := fmt.Appendf(nil, `{"Version": 2, "UpdatedAt": %q, "NextUpdate": %q}`,
		time.Now().Add(-time.Hour).Format(time.RFC3339), time.Now().Add(24*time.Hour).Format(time.RFC3339))
	if err := os.WriteFile(filepath.Join(dir, "metadata.json"), metadata, 0o600); err != nil {
		return err
	}
	zip := gzip.NewWriter(os.Stdout)
	archive := tar.NewWriter(zip)
	return errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), zip.Close())
}

func putAdvisories(tx *bbolt.Tx) error {
	for _, row := range []struct{ bucket, pkg, id, value string }{
		{"go::GitHub Security Advisory Go", "example.com/leaky", "GO-2026-0001",
			`{"VulnerableVersions":["<1.0.1"],"PatchedVersions":["1.0.1"]}`},
		{"debian 12", "drip", "CVE-2026-0002", `{"FixedVersion":"1.1-1"}`},
		{"vulnerability", "", "GO-2026-0001", `{"Severity":"CRITICAL"}`},
		{"vulnerability", "", "CVE-2026-0002", `{"Severity":"HIGH","Description":"It drips.","CVSS":{"nvd":{"V3Score":7.5}}}`},
	} {
		bucket, err := tx.CreateBucketIfNotExists([]byte(row.bucket))
		if err == nil && row.pkg != "" {
			bucket, err = bucket.CreateBucketIfNotExists([]byte(row.pkg))
		}
		if err != nil {
			return err
		}
		if err := bucket.Put([]byte(row.id), []byte(row.value)); err != nil {
			return err
		}
	}
	return nil
}
