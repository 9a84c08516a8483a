package jira

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSummary is the limit of an issue's summary, in bytes. Jira rejects 255 characters or more.
const maxSummary = 254

// Jira automation rules and client.saysGone search comments for these texts, so they must not change.
const textGone, textAgain = " is gone: ", "This vulnerability is reported again."

// label returns the label that identifies a ticket's issue. It is a hash, because labels are short and cannot contain spaces.
// It must not change, or existing issues would be created again.
func (j *Job) label(t *metav1.Ticket) string {
	repository := cmp.Or(t.GetOpenedAs(), t.GetRepository())
	return fmt.Sprintf("%s-%.12x", j.cfg.Label, sha256.Sum256([]byte(repository+"\x00"+t.GetVulnerability())))
}

// describe returns the summary and the description of an issue. The limits of stored vulnerabilities and of an Exposure keep
// the description far below Jira's 32,767 characters.
func describe(repository string, e *meta.Exposure) (summary string, lines []string) {
	summary = fmt.Sprintf("%s (%s) in %s", e.ID, meta.SeverityName(e.Severity), repository)
	lines = []string{summary}
	for _, text := range []string{e.Packages[0].GetTitle(), e.Packages[0].GetLink()} {
		if text != "" {
			lines = append(lines, text)
		}
	}
	for _, f := range e.Packages {
		fix := "no fix yet"
		if f.GetFixed() != "" {
			fix = "fixed in " + f.GetFixed()
		}
		lines = append(lines, fmt.Sprintf("Package: %s %s, %s", f.GetPackage(), f.GetVersion(), fix))
	}
	return meta.Line(summary, maxSummary), append(lines, "Affected images include: "+strings.Join(e.Images, ", "),
		"To list all affected images, run: pontoon vulnerability search "+meta.ExemptionID(e.ID))
}

func describeGone(t task) string {
	id, repository := t.ticket.GetVulnerability(), t.ticket.GetRepository()
	if t.deleted {
		return id + textGone + "the repository " + repository + " was deleted."
	}
	return id + textGone + "the affected images of " + repository + " were fixed or deleted, and no scan of a tagged image reports it."
}
