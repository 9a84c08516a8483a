package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// scanNotices returns the reasons why images are not scanned, or not scanned properly.
func scanNotices(v *meta.View) ([]*adminv1.Notice, error) {
	out, readErr := verdictAdvice(v)
	scanners, err := v.Scanners()
	for _, s := range scanners {
		prefix := "scanner " + s.GetName() + ": "
		if s.GetWarning() != "" {
			out = append(out, newNotice(prefix+s.GetWarning(), "scanner/"+s.GetName(), "scanner-warning"))
		}
		for _, text := range s.GetFailures() {
			out = append(out, newNotice(prefix+text, ""))
		}
	}
	return out, cmp.Or(readErr, err)
}

// scanTrouble describes the problems of one report, which may be nil. The details of a scanner's own problems can name internal
// addresses, so only the status has them.
func scanTrouble(v *meta.View, repository string, platform meta.Digest, scanner string, report *metav1.Report) (string, error) {
	vex, err := unreadVEX(v, repository, platform, report)
	if err != nil {
		return "", err
	}
	all := append([]string{report.GetTrouble()}, vex...)
	const details = " (an administrator sees details in `pontoon status`)"
	scanners, err := v.Scanners()
	for _, s := range scanners {
		switch {
		case s.GetName() != scanner:
		case s.GetTrouble() != "":
			all = append(all, "the scanner is down"+details)
		case meta.OldDatabase(s, time.Now().UnixNano()):
			all = append(all, "the scanner's database is out of date"+details)
		case s.GetWarning() != "":
			all = append(all, "the scanner is too old or has a problem with its database"+details)
		}
	}
	return strings.Join(slices.DeleteFunc(all, func(text string) bool { return text == "" }), "; "), err
}

// unreadVEX describes the VEX documents that a report could not read, and an OpenVEX referrer that is newer than all that it lists.
func unreadVEX(v *meta.View, repository string, platform meta.Digest, report *metav1.Report) (out []string, err error) {
	pushed := func(manifest meta.Digest) uint64 {
		row, _ := v.Manifest(repository, manifest) // it may be deleted, and the View keeps the store's error
		return row.GetPushed().GetIndex()
	}
	var newest uint64
	for _, d := range report.GetDocuments() {
		if d.GetKind() == "vex" {
			newest = max(newest, pushed(meta.Digest(d.GetManifest())))
		}
		if d.GetTrouble() != "" {
			out = append(out, fmt.Sprintf("the VEX document in %s was not read: %s", meta.Digest(d.GetManifest()), d.GetTrouble()))
		}
	}
	referrers, err := v.ReferrerSummaries(repository, platform, "application/vnd.openvex+json", maxNamesPerManifest)
	for _, r := range referrers {
		if report.GetScanned() != nil && pushed(r.Digest) > newest {
			return append(out, fmt.Sprintf("the VEX document in %s is not read yet", r.Digest)), err
		}
	}
	return out, err
}
