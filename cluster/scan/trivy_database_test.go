package scan

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

func TestAReleaseWithoutAdvisoriesIsUnassessed(t *testing.T) {
	y := fakeTrivy(t, "0.70.0", `echo '{"SchemaVersion": 2, "ArtifactName": "`+sampleTarget().reference()+`",
		"Metadata": {"OS": {"Family": "'"$FAMILY"'", "Name": "'"$NAME"'"}}, "Results": [{"Class": "os-pkgs", "Packages": [{"Name": "a"}]}]}'`)
	path := filepath.Join(y.home, ".cache/trivy/db/trivy.db")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) (err error) {
		for _, name := range []string{"debian 12", "ubuntu 16.04", "alpine 3.22", "alpine edge", "amazon linux 2", "SUSE Linux Enterprise 15"} {
			_, createErr := tx.CreateBucket([]byte(name))
			err = errors.Join(err, createErr)
		}
		return err
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	scan := func(system string) (result, error) {
		y.env["FAMILY"], y.env["NAME"], _ = strings.Cut(system, " ")
		return y.scan(t.Context(), scannerInfo{}, sampleTarget())
	}
	for system, lacks := range map[string]bool{
		"debian 12.5": false, "ubuntu 16.04-ESM": false, "alpine 3.22.1": false, "alpine 3.24.0_alpha20260127": false,
		"amazon 2 (Karoo)": false, "sles 15": false, "redhat 9.4": false, "wolfi 20230201": false,
		"debian 14.0": true, "ubuntu 26.10": true, "alpine 3.2.3": true, "sles 15.8": true, "bottlerocket 1.34.0": true,
	} {
		got, err := scan(system)
		if err != nil || (got.unassessed != "") != lacks || strings.HasSuffix(got.unassessed, "no advisories for "+system) != lacks {
			t.Errorf("%s: got %q, %v", system, got.unassessed, err)
		}
	}

	if err := os.WriteFile(path, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := scan("debian 12.5"); err == nil {
		t.Error("a damaged database confirmed a scan")
	}
	y.env["TRIVY_SERVER"] = "http://trivy.test"
	if got, err := scan("debian 14.0"); err != nil || got.unassessed != "" {
		t.Errorf("the local database was read for a server: got %q, %v", got.unassessed, err)
	}
}

func TestTheCoverageNamesWhatTrivyDidNotCheck(t *testing.T) {
	image := sampleTarget().reference()
	y := fakeTrivy(t, "0.70.0", `echo '{"SchemaVersion": 2, "ArtifactName": "`+image+`",
		"Metadata": {"OS": {"Family": "debian", "Name": "14.0"}}, "Results": [{"Class": "os-pkgs", "Target": "`+image+` (debian 14.0)",
		"Packages": [{"Name": "a"}, {"Name": "nginx", "Repository": {"Class": "third-party"}}]}]}'`)
	y.env["TRIVY_SERVER"] = "http://trivy.test"
	got, err := y.scan(t.Context(), scannerInfo{}, sampleTarget())
	const want = "debian 14.0 (release not checked: the database may lack it) (third-party packages not checked: nginx)"
	if err != nil || got.unassessed != "" || strings.Join(got.coverage, ", ") != want {
		t.Errorf("got %q, %q, %v", got.coverage, got.unassessed, err)
	}
}

func TestAServerIsProbedForTheAdvisoriesOfARelease(t *testing.T) {
	y := fakeTrivy(t, "0.70.0", `if [ "$1" = sbom ]; then
			for file; do :; done
			[ "$NAME" != 13.0 ] || exit 1
			grep -q '"12.5".*pkg:deb/debian/openssl@0' "$file" && found='{"VulnerabilityID": "CVE-1"}'
			echo '{"ArtifactType": "cyclonedx", "Results": [{"Class": "os-pkgs", "Vulnerabilities": ['"$found"']}]}'; exit
		fi
		echo '{"SchemaVersion": 2, "ArtifactName": "`+sampleTarget().reference()+`", "Metadata": {"OS": {"Family": "debian", "Name": "'$NAME'"}},
		"Results": [{"Class": "os-pkgs", "Packages": [{"Name": "a", "Identifier": {"PURL": "pkg:deb/debian/a@1"}}]}]}'`)
	y.env["TRIVY_SERVER"] = "http://trivy.test"
	for release, want := range map[string]struct{ fails, lacks bool }{"12.5": {}, "13.0": {fails: true}, "14.0": {lacks: true}} {
		y.env["NAME"] = release
		got, err := y.scan(t.Context(), scannerInfo{}, sampleTarget())
		if (err != nil) != want.fails || (got.unassessed != "") != want.lacks || len(got.findings) > 0 {
			t.Errorf("%s: got %q, %v, %v", release, got.unassessed, got.findings, err)
		}
	}
}

func TestAlpineIsCheckedAgainstItsOwnRelease(t *testing.T) {
	y := fakeTrivy(t, "0.70.0", `case "$*" in *"--distro alpine/3.23 "*) found='{"VulnerabilityID": "CVE-1"}';; esac
		echo '{"SchemaVersion": 2, "ArtifactName": "`+sampleTarget().reference()+`", "Metadata": {"OS": {"Family": "alpine", "Name": "3.23.0"}},
		"Results": [{"Class": "os-pkgs", "Packages": [{"Name": "a"}], "Vulnerabilities": ['"$found"']}]}'`)
	if got, err := y.scan(t.Context(), scannerInfo{}, sampleTarget()); err != nil || len(got.findings) != 1 {
		t.Errorf("got %v, %v", got.findings, err)
	}
}
