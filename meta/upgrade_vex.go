package meta

import (
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// VEXUntilFinalized ends Finding.Vex if a statement applies only under the looser matching of versions below 12.
const VEXUntilFinalized = " (only until the upgrade is finalized)"

// vexConfirmed is the title of a stored statement that will still apply in version 12. Older leaders store no title, so the upgrade
// check also waits for the statements that no upgraded leader has evaluated. A new field would not be stored before finalization.
const vexConfirmed = "confirmed"

// MatchesVEXStrictly reports whether the cluster's version requires that a VEX statement names its image.
func (v *View) MatchesVEXStrictly() bool { return v.system.GetVersion() >= version12 }

func endsAtFinalization(f *metav1.Finding) bool {
	return strings.HasSuffix(f.GetVex(), VEXUntilFinalized)
}

func isUnconfirmed(f *metav1.Finding) bool { return f.GetVexHonoured() && f.GetTitle() != vexConfirmed }

// imagesLosingVEX returns the images that may meet a policy only with statements that version 12 does not apply.
func (v *View) imagesLosingVEX(now int64) []string {
	affected := map[string]bool{}
	v.scan(prefixKey(nil, rangeAttachments), nil, func(k, value []byte) bool {
		if row := (&metav1.AttachmentReport{}); v.decode(k, value, row) && slices.ContainsFunc(row.GetStatements(), isUnconfirmed) {
			repository, _ := cutName(k[1:])
			affected[repository] = true
		}
		return true
	})
	rulesFor := func(repository, tag string) []admissionRule {
		if v.IsolatesAttachments() && !affected[repository] {
			return nil
		}
		return v.rulesForTag(repository, tag)
	}
	return v.findImages(rulesFor, func(rules []admissionRule, repository string, d Digest) bool {
		before, after, losesShared := v.evaluator(repository, now), v.evaluator(repository, now), false
		after.statements = map[vexKey]*imageVEX{}
		for _, s := range v.scanners() {
			for _, platform := range after.tree(d).leaves {
				all := slices.Clone(v.attachments(repository, platform, s.GetName()).GetStatements())
				confirmed := &metav1.AttachmentReport{Statements: slices.DeleteFunc(all, isUnconfirmed)}
				after.statements[vexKey{d, platform, s.GetName()}] = &imageVEX{row: confirmed}
				losesShared = losesShared || v.losesSharedVEX(platform, s.GetName())
			}
		}
		return slices.ContainsFunc(rules, func(rule admissionRule) bool {
			r := before.ruling(rule, d)
			return r.Gate && r.Standing != Unmet && (losesShared || after.ruling(rule, d).Standing == Unmet)
		})
	})
}

// losesSharedVEX reports whether finalization ends a statement that a version below 10 stores in the shared report.
func (v *View) losesSharedVEX(platform Digest, scanner string) bool {
	if v.report(platform, scanner).GetSuppressed() == 0 {
		return false
	}
	findings, _, _ := v.Findings(platform, scanner, nil, MaxFindings) // the error is kept in rows.err
	return slices.ContainsFunc(findings, endsAtFinalization)
}
