package scan

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// rescanWith makes the scanner report a package list, and lets it scan all images again.
func (w *harness) rescanWith(list string) {
	if w.cfg.Store == nil {
		w.cfg.Store, w.cfg.StoreName, w.cfg.Admit = mem.New(0), "s", func(context.Context) error { return nil }
	}
	w.set(func() { w.packages, w.database = list, time.Now() })
	w.start()
}

// wantList checks the package list of an image's report, and returns its storage key.
func (w *harness) wantList(image meta.Digest, want string) (key string) {
	w.t.Helper()
	w.view(func(v *meta.View) error {
		report, reportErr := v.Report(image, "s")
		blob, blobErr := v.BlobLocation(digestOf(want))
		key = blob.GetKey()
		size, err := w.cfg.Store.Stat(w.t.Context(), key)
		if meta.Digest(report.GetPackages()) != digestOf(want) || size != int64(len(want)) {
			w.t.Errorf("the report does not have the list %q", want)
		}
		return errors.Join(reportErr, blobErr, err)
	})
	return key
}

// wantCollected checks whether garbage collection finds a list unneeded, and whether Apply then deletes it.
func (w *harness) wantCollected(cycle uint64, list string, want bool) {
	w.t.Helper()
	var unneeded []meta.UnneededBlob
	w.view(func(v *meta.View) (err error) {
		unneeded, _, _, _, err = v.Unneeded("", 100, 100)
		return err
	})
	found := slices.ContainsFunc(unneeded, func(b meta.UnneededBlob) bool { return b.Digest == digestOf(list) })
	w.do(`condemn_blobs {cycle: %d digests: %s}`, cycle, digestText(digestOf(list)))
	w.view(func(v *meta.View) error {
		if _, err := v.BlobLocation(digestOf(list)); found != want || (err != nil) != want {
			w.t.Errorf("list %q: found unneeded: %v, lookup: %v; expected collected: %v", list, found, err, want)
		}
		return nil
	})
}

func TestPackageListIsKeptAsLongAsAReportNeedsIt(t *testing.T) {
	withHarness(t, func(w *harness) {
		a, b := w.image("team/app", "a"), w.image("team/app", "b")
		w.do(`link_manifests {done: true}`)
		cycle := w.do(`begin_cycle {trigger: CYCLE_TRIGGER_SCHEDULE}`)
		w.wait(5 * time.Second)
		w.rescanWith("first")
		key := w.wantList(a, "first")
		w.wantCollected(cycle, "first", false)
		w.rescanWith("first")
		if w.wantList(b, "first") != key {
			t.Error("an unchanged list was written again")
		}
		w.must(w.cfg.Store.Delete(t.Context(), key))
		w.rescanWith("first")
		w.wantList(a, "first")

		w.rescanWith("second")
		w.wantCollected(cycle, "first", true)
		for _, image := range []meta.Digest{a, b} {
			w.do(`delete_manifest {repository: "team/app" digest: %s for_ever: true}`, digestText(image))
			w.wantCollected(cycle, "second", image == b)
		}
	})
}

func TestScanSucceedsWithoutItsPackageList(t *testing.T) {
	for version, storeErr := range map[uint32]error{10: nil, meta.NewestVersion: errors.New("not mounted")} {
		withHarnessOfVersion(t, version, func(w *harness) {
			w.cfg.Store, w.cfg.StoreName, w.cfg.Admit = mem.New(0), "s", func(context.Context) error { return storeErr }
			w.rescanWith("list")
			image := w.image("team/app", "a")
			w.wantScans(5*time.Minute, "a")
			w.wantReport(image, "DONE CVE-1")
			for object := range w.cfg.Store.List(t.Context(), "", "") {
				t.Errorf("version %d: %s was written", version, object.Key)
			}
			w.view(func(v *meta.View) error {
				advisory, err := v.Advisory("s", "CVE-1")
				if stored := advisory.GetCvssTenths() == 75 && advisory.GetDescription() == "It leaks."; stored != (version > 10) {
					t.Errorf("version %d has the advisory %v", version, advisory)
				}
				return err
			})
		})
	}
}

func TestTrivyPackagesAreEncodedInOneOrder(t *testing.T) {
	a, b := trivyPackage{Name: "a", Epoch: 1, Version: "2.0", Release: "3", Licenses: []string{"MIT"}}, trivyPackage{Name: "b"}
	first, firstErr := encodePackages([]trivyPackage{a, b})
	second, err := encodePackages([]trivyPackage{b, {}, a, b})
	if errors.Join(firstErr, err) != nil || string(first) != string(second) || !strings.Contains(string(first), `"1:2.0-3"`) {
		t.Errorf("got %s (%v) and %s (%v)", first, firstErr, second, err)
	}
}

func TestTrivyScansWithoutAPackageListThatIsTooLarge(t *testing.T) {
	y := fakeTrivy(t, "0.70.0", fmt.Sprintf(`case "$*" in *pkgs=true*) exec head -c %d /dev/zero;; esac
		for last; do :; done; echo "{\"SchemaVersion\": 2, \"ArtifactName\": \"$last\"}"`, maxReport+1))
	image := target{registry: &url.URL{Scheme: "https", Host: "registry.test"}, repository: "app", digest: digestOf("a")}
	if _, err := y.scan(t.Context(), scannerInfo{}, image); err != nil {
		t.Error(err)
	}
}

func TestAdapterScoresAreOptional(t *testing.T) {
	for fields, want := range map[string]uint32{
		`"preferred_cvss": {"score_v3": 9.8, "score_v2": 5}`:                                 98,
		`"vendor_attributes": {"CVSS": {"nvd": {"V3Score": 5.5}, "redhat": {"V3Score": 7}}}`: 55,
		`"vendor_attributes": {"CVSS": {"nvd": {"V2Score": 9}, "ghsa": {"V40Score": 7}}}`:    70,
		`"preferred_cvss": {"score_v3": 11}`:                                                 0,
		`"preferred_cvss": "high", "vendor_attributes": {"CVSS": []}, "description": 1`:      0,
	} {
		var report harborReport
		if err := decode([]byte(`{"vulnerabilities": [{"id": "CVE-1", `+fields+`}]}`), &report); err != nil {
			t.Fatal(err)
		}
		if found, err := report.result(target{}); err != nil || found.advisories[0].GetCvssTenths() != want {
			t.Errorf("%s: got %v and %v, expected %d", fields, found.advisories, err, want)
		}
	}
}

func TestOverviewIsIncompleteUntilItIsPrepared(t *testing.T) {
	withHarness(t, func(w *harness) {
		for i := range 6 {
			w.image(fmt.Sprint("team/app", i%2), fmt.Sprint("v", i))
		}
		w.wait(5 * time.Second)
		w.view(func(v *meta.View) error {
			rights, err := v.Access().Rights(policy.Identity{})
			w.must(err)
			next := ""
			for range 10 {
				next, err = v.PrepareOverview(next, 3)
				w.must(err)
				o, err := v.Browse(rights).Overview(meta.OverviewQuery{Spent: func() bool { return true }})
				if done := next == ""; o.Incomplete == done || (o.Totals.Vulnerable == 6) != done {
					t.Errorf("before %q: got %+v, incomplete: %v", next, o.Totals, o.Incomplete)
				}
				if next == "" {
					return err
				}
			}
			return errors.New("the preparation does not end")
		})
	})
}

func TestAPackageListNamesSourcePackages(t *testing.T) {
	var p trivyPackage
	err := decode([]byte(`{"Name":"libssl3","SrcName":"openssl"}`), &p)
	list, encodeErr := encodePackages([]trivyPackage{p})
	if err := errors.Join(err, encodeErr); err != nil || !strings.Contains(string(list), `:SrcName","value":"openssl"`) {
		t.Errorf("got %s and %v", list, err)
	}
}
