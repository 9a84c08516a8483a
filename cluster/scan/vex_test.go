package scan

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// wantMove checks the result of setting the tag prod, without waiting for the scanner.
func (w *harness) wantMove(repository string, d meta.Digest, want metav1.Kind) {
	w.t.Helper()
	w.view(func(v *meta.View) error {
		if err := v.MayMove(repository, "prod", d, time.Now().UnixNano()); meta.KindOf(err) != want {
			w.t.Errorf("%s: got %v, want %v", repository, err, want)
		}
		return nil
	})
}

const moveAllowed, movePending, moveDenied = metav1.Kind_KIND_UNSPECIFIED, metav1.Kind_KIND_PENDING, metav1.Kind_KIND_DENIED

func TestVEXMustNameTheImage(t *testing.T) {
	for product, want := range map[string]metav1.Kind{
		`"pkg:oci/web"`:             moveAllowed,
		`"pkg:docker/team/web@1.0"`: moveAllowed,
		`"pkg:oci/batch"`:           moveDenied,
		`"pkg:docker/team/web@2.0"`: moveDenied,
		`"pkg:oci/web?tag=2.0"`:     moveDenied,

		`{"@id": "pkg:oci/web", "hashes": {"sha-256": "aa"}}`: moveDenied,
		`{"@id": "urn:web", "hashes": {"sha-256": "HEX"}}`:    moveAllowed,
	} {
		t.Run(product, func(t *testing.T) {
			withHarness(t, func(w *harness) {
				w.trustVEX("team/**")
				d := w.image("team/web", "1.0")
				product := strings.Replace(product, "HEX", strings.TrimPrefix(d.String(), "sha256:"), 1)
				w.attach("team/web", d, typeVEX, `{"statements": [{"vulnerability": "CVE-1", "status": "fixed", "products": [`+product+`]}]}`)
				w.do(`delete_tag {repository: "team/web" tag: "1.0"}`)
				w.must(w.promote("team/web", d, "other/batch", "2.0"))
				w.wait(soon)
				w.wantMove("team/web", d, want)
				w.wantMove("other/batch", d, want)
			})
		})
	}
}

func TestVEXMayNameAnAlias(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("team/**")
		d := w.image("team/web", "1.0")
		w.do(`start_rename {from: "team/web" repository: "team/shop"}`)
		for range 3 {
			w.do(`continue_rename {from: "team/web" repository: "team/shop" limit: 300}`)
		}
		w.attach("team/shop", d, typeVEX, `{"statements": [{"vulnerability": "CVE-1", "status": "fixed", "products": ["pkg:oci/web"]}]}`)
		w.wait(soon)
		w.wantMove("team/shop", d, moveAllowed)
	})
}

func TestPromotedVEXOutlastsItsSource(t *testing.T) {
	const step = `continue_rename {from: "team/web" repository: "old/shop" limit: 300}`
	for _, commands := range [][]string{
		{`delete_repository {repository: "team/web" limit: 1000}`},
		{`start_rename {from: "team/web" repository: "old/shop"}`, step, step, step},
	} {
		withHarness(t, func(w *harness) {
			w.trustVEX("team/**")
			d := w.image("team/web", "1.0")
			w.attach("team/web", d, typeVEX, `{"statements": [{"vulnerability": "CVE-1", "status": "fixed", "products": ["pkg:docker/web@1.0"]}]}`)
			w.must(w.promote("team/web", d, "prod/app", "rc"))
			for _, command := range commands {
				w.do("%s", command)
			}
			w.start()
			w.wait(soon)
			w.wantMove("prod/app", d, moveAllowed)
		})
	}
}

func TestAVEXWithdrawalMayNameTheTarget(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("a/build")
		d := w.image("a/build", "v")
		w.attach("a/build", d, typeVEX, vexOf("fixed", "2020"))
		w.must(w.promote("a/build", d, "b/app", "rc"))
		w.attach("b/app", d, typeVEX, `{"timestamp": "2021-01-01T00:00:00Z",
			"statements": [{"vulnerability": "CVE-1", "status": "affected", "products": ["pkg:oci/app"]}]}`)
		w.wait(soon)
		w.wantMove("b/app", d, moveDenied)
	})
}

func TestADenialNamesTheLimitOfVEXDocuments(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("a/x")
		platforms := []object{describe(meta.MediaTypeImage, w.image("a/x", "v"))}
		var builds []meta.Digest
		for i := range maxDocuments + 1 {
			builds = append(builds, w.put("a/x", "", object{"manifests": platforms, "annotations": object{"build": fmt.Sprint(i)}}))
			w.attach("a/x", builds[i], typeVEX, vexOf("fixed", "2020"))
		}
		w.wait(soon)
		if err := w.promote("a/x", builds[0], "b/x", "prod"); !strings.Contains(fmt.Sprint(err), "newest 32") {
			t.Errorf("the promotion returns %v", err)
		}
	})
}

func TestVEXMatchesTheEpochOfAnRPM(t *testing.T) {
	for version, want := range map[string]bool{"1:3.0-24": true, "3.0-24": true, "2:3.0-24": false} {
		c := component{id: "pkg:rpm/redhat/openssl@3.0-24?arch=x86_64&epoch=1"}
		if c.isPackage(newFinding("CVE-1", "openssl", version, "", "High", "")) != want {
			t.Errorf("%s: want %t", version, want)
		}
	}
}

func TestVEXOrderDoesNotDependOnThePushes(t *testing.T) {
	affected, fixed := vexOf("affected", "2020"), vexOf("fixed", "2020")
	with := func(field, before string) string { return strings.Replace(fixed, before, field+", "+before, 1) }
	for document, want := range map[string]metav1.Kind{
		fixed:                               moveDenied,
		with(`"version": 2`, `"timestamp"`): moveAllowed,

		with(`"@id": "other", "version": 2`, `"timestamp"`): moveDenied,
		with(`"last_updated": "2021-01-01"`, `"timestamp"`): moveAllowed,
		with(`"last_updated": "2021-01-01"`, `"status"`):    moveAllowed,
	} {
		withHarness(t, func(w *harness) {
			w.trustVEX("**")
			for repository, order := range map[string][]string{"a/x": {affected, document}, "a/y": {document, affected}} {
				d := w.image(repository, "v")
				w.attach(repository, d, typeVEX, order[0])
				w.attach(repository, d, typeVEX, order[1])
				w.wait(soon)
				w.wantMove(repository, d, want)
			}
		})
	}
}

func TestPromotedVEXCanBeWithdrawnInTheTarget(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("a/x")
		d := w.image("a/x", "v")
		w.attach("a/x", d, typeVEX, vexOf("not_affected", "2020"))
		w.must(w.promote("a/x", d, "b/x", "rc"))
		for _, status := range [][2]string{{"affected", "2021"}, {"not_affected", "2022"}} {
			w.attach("b/x", d, typeVEX, vexOf(status[0], status[1]))
			w.wait(soon)
			w.wantMove("b/x", d, moveDenied)
		}
	})
}

func TestCachedVEXEndsWhenTheUpstreamDeletesIt(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.cfg.HonourCopiedVEX = []string{"hub/**"}
		w.trustVEX("hub/**")
		_, d := w.cache("v")
		w.wait(soon)
		var vex meta.Digest
		w.as(&metav1.Envelope{Actor: meta.Fetcher()}, func() { vex = w.attach("hub/app", d, typeVEX, vexOf("fixed", "2020")) })
		for want, referrers := range map[metav1.Kind][]object{moveAllowed: {describe(meta.MediaTypeImage, vex)}, moveDenied: {}} {
			var list bytes.Buffer
			out, _ := flate.NewWriter(&list, flate.DefaultCompression)
			w.must(json.NewEncoder(out).Encode(referrers))
			w.must(out.Close())
			w.do(`record_upstream {repository: "hub/app" subject: %s list: %s}`, digestText(d), digestText(meta.Digest(list.String())))
			w.start()
			w.wait(soon)
			w.wantMove("hub/app", d, want)
			target := fmt.Sprint("prod/app", len(referrers))
			w.must(w.promote("hub/app", d, target, "rc"))
			w.wait(soon)
			w.wantMove(target, d, want)
		}
	})
}

func TestATagMoveNeedsTheVEXOfItsOwnImage(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("a/x")
		platform := w.image("a/x", "v")
		var builds []meta.Digest
		for i, document := range []string{vexOf("fixed", "2020"), vexOf("fixed", "2021"), `{"statements": []}`} {
			builds = append(builds, w.put("a/x", "", object{
				"manifests": []object{describe(meta.MediaTypeImage, platform)}, "annotations": object{"build": fmt.Sprint(i)},
			}))
			w.attest("a/x", builds[i], document)
		}
		w.wait(soon)
		for i, want := range []metav1.Kind{moveAllowed, moveAllowed, moveDenied} {
			w.wantMove("a/x", builds[i], want)
			if err := w.promote("a/x", builds[i], fmt.Sprint("b/", i), "prod"); meta.KindOf(err) != want {
				t.Errorf("the promotion of build %d returns %v", i, err)
			}
		}
	})
}

func TestAPolicyWaitsForNewVEX(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.do(`set_verdict_policy {policy {gates {name: "g" repositories: "**" severity: SEVERITY_HIGH refuse_pulls: true}}}`)
		w.cfg.HonourVEX = []string{"a/x"}
		w.start()
		d := w.put("a/x", "", object{"layers": []object{w.layer("a/x", typeLayer, "v")}})
		w.wait(soon)
		attach := func(document string, wantPull metav1.Kind) {
			w.stop()
			w.attach("a/x", d, typeVEX, document)
			w.wantMove("a/x", d, movePending)
			if err := w.promote("a/x", d, "b/x", "prod"); meta.KindOf(err) != movePending {
				t.Errorf("the promotion returns %v", err)
			}
			w.view(func(v *meta.View) error {
				pull, err := v.JudgePull("a/x", "", d, time.Now().UnixNano())
				if meta.KindOf(pull.Refusal) != wantPull {
					t.Errorf("the pull returns %v, want %v", pull.Refusal, wantPull)
				}
				for _, denial := range []error{pull.Refusal, v.MayMove("a/x", "prod", d, time.Now().UnixNano())} {
					if e, ok := errors.AsType[*meta.Error](denial); ok {
						if wanted, _ := v.Unasked(e); len(wanted) > 0 {
							t.Errorf("waiting for VEX requests %v", wanted)
						}
					}
				}
				return err
			})
		}
		attach(vexOf("fixed", "2020"), movePending)
		w.wait(time.Hour)
		w.wantMove("a/x", d, moveDenied)
		w.attach("a/x", d, typeVEX, vexOf("fixed", "2021"))
		w.cfg.InUse = day
		w.start()
		w.wait(soon)
		w.wantMove("a/x", d, moveAllowed)
		attach(vexOf("affected", "2022"), moveAllowed)
	})
}

// wantVEXFinding checks the images that the upgrade check names for their VEX statements.
func (w *harness) wantVEXFinding(want string) {
	w.t.Helper()
	w.view(func(v *meta.View) error {
		findings, err := v.CheckUpgrade(time.Now().UnixNano())
		got := ""
		for _, f := range findings {
			if strings.Contains(f.Message, "VEX") {
				_, got, _ = strings.Cut(f.Message, ": ")
			}
		}
		if got != want {
			w.t.Errorf("the upgrade check names %q, want %q", got, want)
		}
		return err
	})
}

func TestStricterVEXMatchingWaitsForFinalization(t *testing.T) {
	for _, version := range []uint32{9, 11} {
		withHarnessOfVersion(t, version, func(w *harness) {
			w.trustVEX("**")
			exact, loose, tied := w.image("a/web", "exact"), w.image("a/batch", "loose"), w.image("b/web", "tied")
			w.attach("b/web", tied, typeVEX, `{"statements": [{"vulnerability": "CVE-1", "status": "affected"}]}`)
			for repository, d := range map[string]meta.Digest{"a/web": exact, "a/batch": loose, "b/web": tied} {
				w.attach(repository, d, typeVEX, `{"statements": [{"vulnerability": "CVE-1", "status": "fixed", "products": ["pkg:oci/web"]}]}`)
				w.wait(soon)
				w.must(w.promote(repository, d, repository, "prod"))
			}
			w.wait(soon)
			w.wantVEXFinding("a/batch:prod, b/web:prod")
			if version == 11 { // the row of an older leader
				w.do(`put_report {repository: "a/web" digest: %s scanner: "s" attachments {documents {kind: "vex"}
					statements {id: "CVE-1" package: "drip" version: "1.0" vex_honoured: true}}}`, digestText(exact))
				w.wantVEXFinding("a/batch:prod, a/web:prod, b/web:prod")
			}
			w.do(`raise_version {version: 12}`)
			w.wait(soon)
			w.wantReportIn("a/web", exact, "DONE CVE-1 fixed honoured"+oneVEX)
			w.wantReportIn("a/batch", loose, "DONE CVE-1"+oneVEX)
			w.wantReportIn("b/web", tied, "DONE CVE-1"+twoVEX)
		})
	}
}
