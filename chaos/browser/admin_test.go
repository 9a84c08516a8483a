package browser

import (
	"errors"
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// administers changes an access rule and a quota, and starts a garbage collection and a backup.
func (s *consoleCluster) administers(u *consoleUser) {
	u.open("/ui/admin/access")
	u.logIn(harness.User("ann"))
	u.follow("#new-rule")
	u.submitForm("#save-rule-preview", "name", "models", "who", "group:reviewers", "repositories", "models/**")
	u.checkPage("admin-access-preview")
	s.expectStatus(u, harness.User("dan"), http.StatusForbidden, http.MethodGet, "models/ranker", "2026-12")
	u.follow("#save-rule")
	s.expectStatus(u, harness.User("dan"), http.StatusOK, http.MethodGet, "models/ranker", "2026-12")

	u.follow("Quotas")
	u.follow("Edit models")
	u.fill("[name=bytes]", "plenty")
	u.follow("#save-quota")
	u.checkPage("admin-quotas-rejected")
	u.allowStatuses(http.StatusBadRequest)
	u.submitForm("#save-quota", "bytes", "5GiB")
	u.expectText("of 5.0 GiB")

	for _, job := range []struct{ tab, button, done string }{{"Garbage collection", "#run-gc", "Completed"}, {"Backups", "#back-up", "Complete"}} {
		u.follow(job.tab)
		finished := strings.Count(u.text(), job.done)
		u.follow(job.button)
		harness.Eventually(u.t, pageTimeout, job.tab+" to list another run", func() error {
			if u.follow("Refresh"); strings.Count(u.text(), job.done) <= finished {
				return errors.New(u.text())
			}
			return nil
		})
	}
}
