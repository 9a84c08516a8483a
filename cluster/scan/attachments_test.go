package scan

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	oneVEX, twoVEX = " vex/openvex/referrer", " vex/openvex/referrer vex/openvex/referrer"
	trusted        = "not_affected honoured"
	promoted       = "not_affected (not trusted: it was promoted from a repository outside scan.trustvex)"
	copied         = "not_affected (not trusted: a mirror, an import or a proxy copied it)"
)

// trustVEX sets a policy for the tag prod in all repositories, and trusts the VEX statements in the given ones.
func (w *harness) trustVEX(repositories ...string) {
	w.do(`set_verdict_policy {policy {gates {name: "g" repositories: "**" tags: "prod" severity: SEVERITY_HIGH}}}`)
	w.cfg.HonourVEX = repositories
	w.start()
}

// wantPolicyResult checks a repository's report on an image, and whether the tag prod may be set to the image there.
func (w *harness) wantPolicyResult(repository string, d meta.Digest, want bool, report string) {
	w.t.Helper()
	w.wait(soon)
	w.wantReportIn(repository, d, strings.TrimSpace("DONE CVE-1 "+report))
	w.view(func(v *meta.View) error {
		if err := v.MayMove(repository, "prod", d, time.Now().UnixNano()); (err == nil) != want {
			w.t.Errorf("%s with %q: the policy returns %v", repository, report, err)
		}
		summary, err := v.Summary(repository, d, time.Now().UnixNano())
		if got := summary.Findings[metav1.Severity_SEVERITY_HIGH]; (got == 0) != want {
			w.t.Errorf("%s with %q: the summary counts %d vulnerabilities", repository, report, got)
		}
		return err
	})
}

func (w *harness) promote(from string, d meta.Digest, to, tag string) error {
	var plan meta.Promoted
	w.view(func(v *meta.View) (err error) {
		plan, err = meta.Promotion{From: from, Digest: d, Repository: to, Tag: tag}.Plan(v)
		return err
	})
	for _, step := range plan.Steps {
		if _, err := w.Propose(w.t.Context(), &metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: step}}); err != nil {
			return err
		}
	}
	return nil
}

// countEvents counts the events about new vulnerabilities in a repository.
func (w *harness) countEvents(repository string) (n int) {
	w.view(func(v *meta.View) error {
		events, _, err := v.Events(meta.EventCursor{}, 1000)
		for _, e := range events {
			if e.GetAction() == metav1.Action_ACTION_NEW_FINDINGS && e.GetRepository() == repository {
				n++
			}
		}
		return err
	})
	return n
}

func TestVEXAffectsPolicyOnlyIfTrusted(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX()
		d := w.image("a/x", "v")
		own := w.attach("a/x", d, typeVEX, vexOf("not_affected", "2020"))
		w.wantPolicyResult("a/x", d, false, "not_affected"+oneVEX)
		w.cfg.HonourVEX = []string{"a/x"}
		w.start()
		w.wantPolicyResult("a/x", d, true, trusted+oneVEX)
		later := w.attach("a/x", d, typeVEX, vexOf("affected", "2021"))
		w.wantPolicyResult("a/x", d, false, twoVEX[1:])
		w.do(`delete_manifest {repository: "a/x" digest: %s}`, digestText(later))
		w.wantPolicyResult("a/x", d, true, trusted+oneVEX)
		w.cfg.HonourVEX, w.cfg.InUse = nil, time.Second
		w.start()
		w.wantPolicyResult("a/x", d, false, "not_affected"+oneVEX)
		w.cfg.HonourVEX, w.cfg.InUse = []string{"a/x"}, time.Hour
		w.start()
		w.wantPolicyResult("a/x", d, true, trusted+oneVEX)
		w.do(`delete_manifest {repository: "a/x" digest: %s}`, digestText(own))
		w.wantPolicyResult("a/x", d, false, "")
		w.wantScans(soon, "v")
		if n := w.countEvents("a/x"); n != 4 {
			t.Errorf("the vulnerability was announced %d times, want once and after each of three withdrawals", n)
		}
	})
}

func TestAttachmentsChangeNothingInAnotherProject(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("released/**")
		d := w.image("a/x", "v")
		w.wantPolicyResult("a/x", d, false, "")
		before := w.wantReport(d, "DONE CVE-1")
		for _, repository := range []string{"b/x", "released/x"} {
			w.attach(repository, w.image(repository, "v"), typeVEX, vexOf("not_affected", "2020"))
			w.attach(repository, d, "application/spdx+json", "sbom")
		}
		w.wantPolicyResult("released/x", d, true, trusted+oneVEX+" sbom/spdx/referrer")
		w.wantPolicyResult("b/x", d, false, "not_affected"+oneVEX+" sbom/spdx/referrer")
		w.wantPolicyResult("a/x", d, false, "")
		if after := w.wantReport(d, "DONE CVE-1"); after.String() != before.String() {
			t.Errorf("the report was %v, and is %v", before, after)
		}

		w.do(`delete_repository {repository: "released/x" limit: 1000}`)
		w.stop() // the statement must be deleted with its repository, without a scan
		w.image("released/x", "v")
		w.wantPolicyResult("released/x", d, false, "")
	})
}

func TestAPromotionDoesNotMakeAStatementTrusted(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("released/**")
		d := w.image("dev/x", "v")
		w.attach("dev/x", d, typeVEX, vexOf("not_affected", "2020"))
		w.must(w.promote("dev/x", d, "released/x", "rc"))
		w.wantPolicyResult("released/x", d, false, promoted+oneVEX)
		w.must(w.promote("released/x", d, "released/y", "rc"))
		w.wantPolicyResult("released/y", d, false, promoted+oneVEX)

		w.attach("released/x", d, typeVEX, vexOf("not_affected", "2020")) // the same manifest
		w.wantPolicyResult("released/x", d, true, trusted+oneVEX)
		w.must(w.promote("dev/x", d, "released/x", "rc2"))
		w.wantPolicyResult("released/x", d, true, trusted+oneVEX)
	})
}

func TestATrustedStatementIsPromotedWithItsImage(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("staging/**", "released/**")
		d := w.image("staging/x", "v")
		w.attach("staging/x", d, typeVEX, vexOf("not_affected", "2020"))
		w.wait(soon)
		w.must(w.promote("staging/x", d, "other/x", "prod"))
		w.wantPolicyResult("other/x", d, true, trusted+oneVEX)
		// A pusher in other/x may have deleted a document that withdrew the statement.
		if err := w.promote("other/x", d, "released/x", "prod"); meta.KindOf(err) != metav1.Kind_KIND_DENIED {
			t.Errorf("a promotion out of an untrusted repository returns %v", err)
		}
	})
}

func attestationTag(d meta.Digest) string { return strings.Replace(d.String(), ":", "-", 1) + ".att" }

// attest pushes cosign's list of attestations for an image.
func (w *harness) attest(repository string, d meta.Digest, documents ...string) meta.Digest {
	var layers []object
	for _, document := range documents {
		_, hex, _ := strings.Cut(d.String(), ":")
		layer := w.layer(repository, "application/vnd.in-toto+json", `{"subject": [{"digest": {"sha256": "`+hex+`"}}], "predicate": `+document+`}`)
		layer["annotations"] = object{"predicateType": "https://openvex.dev/ns"}
		layers = append(layers, layer)
	}
	return w.put(repository, attestationTag(d), object{"layers": layers})
}

func TestAddingAttestationDoesNotTrustPromotedOnes(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("released/**")
		d, statement := w.image("dev/x", "v"), vexOf("not_affected", "2022")
		w.attest("dev/x", d, statement)
		w.must(w.promote("dev/x", d, "released/x", "rc"))
		w.attest("released/x", d, statement, `{"statements": []}`)
		w.wantPolicyResult("released/x", d, false, promoted+" vex/openvex/tag")
		w.attest("released/x", d, statement, `{"statements": []}`, vexOf("not_affected", "2020"))
		w.wantPolicyResult("released/x", d, true, trusted+" vex/openvex/tag")
	})
}

func TestATrustedAttestationCannotBeMovedToAnotherImage(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("released/**")
		d, other := w.image("released/x", "v"), w.image("dev/x", "other")
		attestation := w.attest("released/x", d, vexOf("not_affected", "2020"))
		w.must(w.promote("released/x", d, "dev/x", "v"))
		w.must(w.promote("released/x", attestation, "dev/x", attestationTag(other)))
		w.wantPolicyResult("dev/x", d, true, trusted+" vex/openvex/tag")
		w.wantPolicyResult("dev/x", other, false, "not_affected (not trusted: it was written for another image) vex/openvex/tag")
	})
}

func TestCopiedStatementsAreTrustedOnlyIfConfigured(t *testing.T) {
	robot := &metav1.Actor{Name: "robot", Method: "robot"}
	for name, envelope := range map[string]*metav1.Envelope{
		"this cluster's mirror":    {Actor: &metav1.Actor{Name: "system:mirror:m", Method: "system"}},
		"another cluster's mirror": {Actor: robot, UserAgent: "pontoon/1.0"},
		"an import":                {Actor: robot, UserAgent: "pontoon-import"},
		"a proxy":                  {Actor: meta.Fetcher()},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, func(w *harness) {
				w.trustVEX("released/**")
				if name == "a proxy" {
					w.do(`put_remote {remote {name: "hub" url: "https://hub.example"}}`)
					w.do(`set_proxy {proxy {repositories: "released/**" remote: "hub" allow: "**"}}`)
				}
				var d meta.Digest
				w.as(envelope, func() {
					d = w.image("released/x", "v")
					w.attach("released/x", d, typeVEX, vexOf("not_affected", "2020"))
				})
				w.wantPolicyResult("released/x", d, false, copied+oneVEX)
				w.cfg.HonourCopiedVEX = []string{"released/x"}
				w.start()
				w.wantPolicyResult("released/x", d, true, trusted+oneVEX)
				if name != "a proxy" {
					w.cfg.HonourCopiedVEX = nil
					w.start()
					w.attach("released/x", d, typeVEX, vexOf("not_affected", "2020"))
					w.wantPolicyResult("released/x", d, true, trusted+oneVEX)
				}
			})
		})
	}
}

func TestARestoreDoesNotMakeAStatementTrusted(t *testing.T) {
	withHarness(t, func(w *harness) {
		settings := meta.DefaultSettings()
		settings.Trash = &metav1.Trash{Keep: int64(day)}
		w.must(w.Configure(t.Context(), settings))
		w.trustVEX("released/**")
		d := w.image("dev/x", "v")
		vex := w.attach("dev/x", d, typeVEX, vexOf("not_affected", "2020"))
		w.must(w.promote("dev/x", d, "released/x", "rc"))
		w.do(`delete_manifest {repository: "released/x" digest: %s}`, digestText(vex))
		w.wantPolicyResult("released/x", d, false, "")
		var life uint64
		w.view(func(v *meta.View) error {
			row, err := v.Repository("released/x")
			life = row.GetCreated().GetIndex()
			return err
		})
		w.do(`restore_content {repository: "released/x" life: %d manifests: %s}`, life, digestText(vex))
		w.wantPolicyResult("released/x", d, false, promoted+oneVEX)
	})
}

func TestStatementsStayInEffectDuringAnUpgrade(t *testing.T) {
	withHarnessOfVersion(t, 9, func(w *harness) {
		w.trustVEX("released/**")
		d := w.image("released/x", "v")
		w.attach("dev/x", w.image("dev/x", "v"), "application/spdx+json", "sbom")
		w.attach("released/x", d, typeVEX, vexOf("not_affected", "2020"))
		w.wantPolicyResult("released/x", d, true, trusted+oneVEX)
		before := w.wantReportIn("dev/x", d, "DONE CVE-1 "+trusted+oneVEX)
		w.do(`raise_version {version: 10}`)
		w.wantPolicyResult("released/x", d, true, trusted+oneVEX)
		w.wantPolicyResult("dev/x", d, false, "sbom/spdx/referrer")
		if after := w.wantReport(d, "DONE CVE-1"); after.GetScanned().GetIndex() != before.GetScanned().GetIndex() || w.countEvents("released/x") > 1 {
			t.Errorf("the report was %v and is %v, with %d events", before, after, w.countEvents("released/x"))
		}
	})
}

func inUTF16(order binary.AppendByteOrder, text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestVEXEncodingsAndTimestampFormats(t *testing.T) {
	plain := vexOf("not_affected", "2020")
	for name, document := range map[string]string{
		"a byte order mark":            byteOrderMark + plain,
		"UTF-16LE":                     inUTF16(binary.LittleEndian, byteOrderMark+plain),
		"UTF-16BE":                     inUTF16(binary.BigEndian, byteOrderMark+plain),
		"UTF-16LE without a mark":      inUTF16(binary.LittleEndian, plain),
		"a zone without a colon":       strings.Replace(plain, "Z", "+0100", 1),
		"no zone, and a space for T":   strings.Replace(plain, "T00:00:00Z", " 00:00:00.123456", 1),
		"a statement's time in a date": strings.Replace(plain, `"status"`, `"timestamp": "2020-01-02", "status"`, 1),
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, func(w *harness) {
				w.trustVEX("a/x")
				d := w.image("a/x", "v")
				w.attach("a/x", d, typeVEX, document)
				w.wantPolicyResult("a/x", d, true, trusted+oneVEX)
			})
		})
	}
}

// wantFailures checks the scanner's row, which `pontoon status` and `pontoon doctor` show, and the metrics.
func (w *harness) wantFailures(scans, vex int, message string) {
	w.t.Helper()
	if got := w.scans.Failures()[0]; got.Scans != scans || got.VEX != vex {
		w.t.Errorf("got %+v, want %d failed scans and %d images with unreadable VEX", got, scans, vex)
	}
	if got := strings.Join(w.scanners()[0].GetFailures(), "; "); got != message {
		w.t.Errorf("the scanner's row has %q, want %q", got, message)
	}
}

func TestUnreadableVEXIsReportedAndOverridesEarlierStatements(t *testing.T) {
	for document, reason := range map[string]string{
		`{"statements": [`:              "read its JSON: unexpected end of JSON input",
		`{"statement": []}`:             `it has no "statements"`,
		vexOf("affected", "x"):          `read its JSON: got the timestamp "x-01-01T00:00:00Z", expected a time such as 2026-01-02T03:04:05Z`,
		vexOf("withdrawn", "2019"):      `statement 1 has the status "withdrawn", expected not_affected, affected, fixed or under_investigation`,
		strings.Repeat(" ", maxVEX+1):   "its layer is not in the repository, or is larger than 1 MiB",
		`{"statements": [{"id": "1"}]}`: "read its JSON: item 1 of a list has no name or id",
	} {
		withHarness(t, func(w *harness) {
			w.trustVEX("a/x")
			d := w.image("a/x", "v")
			w.attach("a/x", d, typeVEX, vexOf("not_affected", "2020"))
			broken := w.attach("a/x", d, typeVEX, document)
			w.wantPolicyResult("a/x", d, false, "not_affected (not trusted: a later VEX document cannot be read)"+oneVEX+" "+reason+oneVEX)
			w.start()
			w.wantFailures(0, 1, fmt.Sprintf("images with a VEX document that cannot be read: 1. `pontoon policy explain a/x@%s` shows why", d))
			w.attach("a/x", d, typeVEX, vexOf("not_affected", "2021"))
			w.wantPolicyResult("a/x", d, true, trusted+twoVEX+" "+reason+oneVEX)
			w.do(`delete_manifest {repository: "a/x" digest: %s}`, digestText(broken))
			w.wait(soon)
			w.wantFailures(0, 0, "")
		})
	}
}

func TestOtherAttachmentsDoNotHideAWithdrawal(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustVEX("a/x")
		d := w.image("a/x", "v")
		w.stop()
		for i := range 4 * maxDocuments {
			w.attach("a/x", d, "application/vnd.cyclonedx+json", fmt.Sprint(i))
			w.attach("a/x", d, typeVEX, vexOf("not_affected", fmt.Sprint(1800+i)))
		}
		w.attach("a/x", d, typeVEX, vexOf("affected", "2020"))
		w.start()
		w.wantPolicyResult("a/x", d, false, strings.Repeat(oneVEX, maxDocuments)[1:])
	})
}

func TestFailedScansAreCountedUntilTheySucceedOrTheirImagesAreDeleted(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.set(func() { w.fails = errors.New("no") })
		first, second := w.image("a/x", "1"), w.image("a/y", "2")
		const message = "images whose last scan failed: %d. `pontoon policy explain %s@%s` shows why"
		w.wait(soon)
		w.wantFailures(2, 0, fmt.Sprintf(message, 2, "a/x", first))
		w.do(`delete_manifest {repository: "a/x" digest: %s}`, digestText(first))
		w.wait(recountInterval + soon)
		w.wantFailures(1, 0, fmt.Sprintf(message, 1, "a/y", second))
		w.set(func() { w.fails = nil })
		w.wait(10 * time.Minute)
		w.wantFailures(0, 0, "")
	})
}
