package jira

import "testing"

func (w *harness) rename(from, to string) {
	w.do(`start_rename {from: %q repository: %q}`, from, to)
	for range 3 {
		w.do(`continue_rename {from: %q repository: %q limit: 300}`, from, to)
	}
}

// The leader dies at each step of creating the issue, and of moving its ticket.
func TestARenamedRepositoryKeepsItsIssue(t *testing.T) {
	for dieAt := range 16 {
		withHarness(t, func(w *harness) {
			w.dieAt = dieAt
			w.scanned("m/x", "v", "A", "CVE-1/HIGH")
			w.lead(1)
			issue := "CVE-1 (high) in m/x"
			if len(w.jira.Issues()) == 0 {
				issue = "CVE-1 (high) in a/x"
			}
			w.rename("m/x", "a/x")
			w.lead(15)
			w.rename("a/x", "z/x")
			w.lead(2)
			w.lead(15)
			w.want(issue)
			w.wantKeys("m/x", "[]")
			w.scanned("z/x", "v", "B")
			w.lead(15)
			w.want(issue + ", gone")
			w.push("z/x", "v", "A")
			w.lead(15)
			w.lead(15)
			if got := w.jira.Issues(); len(got) != 1 || len(got[0].Comments) < 2 {
				t.Errorf("after a rollback, Jira has %+v", got)
			}
		})
	}
}

// The alias is deleted before or after a comparison has moved the ticket.
func TestAReusedNameGetsItsOwnIssue(t *testing.T) {
	for _, compared := range []bool{false, true} {
		withHarness(t, func(w *harness) {
			const issue = "CVE-1 (high) in m/x"
			w.scanned("m/x", "v", "A", "CVE-1/HIGH")
			w.lead(15)
			w.rename("m/x", "a/x")
			if compared {
				w.lead(15)
			}
			w.do(`remove_alias {name: "m/x"}`)
			w.scanned("m/x", "v", "B", "CVE-1/HIGH")
			w.lead(15)
			w.want(issue, issue)
			w.scanned("m/x", "v", "C")
			w.lead(15)
			w.want(issue, issue+", gone")
		})
	}
}
